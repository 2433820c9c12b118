"""Tiered storage on Azurite, the emulator of Azure Blob Storage. `cargo xtask test --long azurite` runs this file."""

import base64
import hmac
import os
import subprocess
import urllib.parse
import urllib.request

import pytest
from chronik_pytest import reserve_address
from tiered_cluster import TieredCluster, eventually

pytest_plugins = ["tiered_fixtures"]

ACCOUNT, KEY = "dummyaccount", b"dummy-account-key"


def account_sas():
    fields = {"sp": "rwdlac", "ss": "b", "srt": "sco", "st": "", "se": "2099-01-01", "sip": "", "spr": "", "sv": "2019-12-12"}
    signature = hmac.digest(KEY, "\n".join([ACCOUNT, *fields.values(), ""]).encode(), "sha256")
    return urllib.parse.urlencode({name: value for name, value in fields.items() if value} | {"sig": base64.b64encode(signature)})


class Container:
    """Runs Azurite on loopback until `stack` closes."""

    def __init__(self, stack, folder, secret):
        host, port = reserve_address(stack).split(":")
        self.endpoint, self.credentials = f"http://{host}:{port}/{ACCOUNT}", folder / "credentials"
        self.credentials.write_text(f"azure_storage_account_name={ACCOUNT}\n{secret}\n")
        command = ["azurite-blob", "--blobHost", host, "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry"]
        environment = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{ACCOUNT}:{base64.b64encode(KEY).decode()}"}
        process = subprocess.Popen([*command, "--silent"], env=environment, cwd=folder, stdout=subprocess.DEVNULL)
        stack.callback(process.wait)
        stack.callback(process.kill)
        eventually("a container", self.create)

    def create(self):
        request = urllib.request.Request(f"{self.endpoint}/records?restype=container&{account_sas()}", method="PUT")
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30).status == 201
        except OSError:
            return False

    def flags(self):
        return [
            "--remote-storage-url=az://records/prefix",
            f"--remote-storage-endpoint={self.endpoint}",
            f"--remote-storage-credentials-file={self.credentials}",
        ]


@pytest.mark.parametrize("name", ["account_key", "sas_token"])
def test_a_topic_is_uploaded_restored_and_purged(stack, tmp_path, name):
    secret = base64.b64encode(KEY).decode() if name == "account_key" else f"?{account_sas()}"
    container = Container(stack, tmp_path, f"azure_storage_{name}={secret}")
    TieredCluster(stack, tmp_path, container, remote_deletion_delay_ms="1h").check_topic_restore()
