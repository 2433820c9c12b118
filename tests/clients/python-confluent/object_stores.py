"""Object stores for the tiered storage tests: a directory, and S3 servers on loopback with dummy keys."""

import os
import shutil
import socket
import subprocess
import sys
import urllib.request
import uuid

import botocore.config
import botocore.session
import pytest
from chronik_pytest import reserve_address, until

ACCESS_KEY, SECRET_KEY, REGION = "dummy-access-key", "dummy-secret-key", "us-east-1"


def http_get(address, path):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}{path}", timeout=30) as response:
        return response.read().decode()


def responds(address, path):
    try:
        http_get(address, path)
    except OSError:
        return False
    return True


class Directory:
    """A `file://` store."""

    def __init__(self, path):
        self.path = path

    def flags(self):
        return [f"--remote-storage-url=file://{self.path}"]

    def keys(self):
        paths = (os.path.join(folder, name) for folder, _, names in os.walk(self.path) for name in names)
        return [os.path.relpath(path, self.path) for path in paths]

    def delete(self, key):
        (self.path / key).unlink()


class Bucket:
    """A new bucket of an S3 server. Nodes connect to `address`, which a test may point at a proxy."""

    def __init__(self, server, **options):
        self.s3, self.address, self.credentials = server.s3, server.address, server.credentials
        self.name, self.prefix = f"test-{uuid.uuid4().hex}", "some/prefix"
        self.s3.create_bucket(Bucket=self.name, **options)

    def flags(self):
        return [
            f"--remote-storage-url=s3://{self.name}/{self.prefix}",
            f"--remote-storage-endpoint=http://{self.address}",
            f"--remote-storage-region={REGION}",
            f"--remote-storage-credentials-file={self.credentials}",
        ]

    def keys(self):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def read(self, key):
        return self.s3.get_object(Bucket=self.name, Key=key)["Body"].read()


class S3Server:
    """Runs `moto`, `minio` or `rclone` until `stack` closes. Skips the test if the program is missing."""

    def __init__(self, stack, folder, program):
        if program != "moto" and not shutil.which(program):
            pytest.skip(f"needs {program}; install micromamba, and run `sudo .ci/install`")
        self.address, self.credentials = reserve_address(stack), folder / "credentials"
        self.credentials.write_text(f"aws_access_key_id={ACCESS_KEY}\naws_secret_access_key={SECRET_KEY}\n")
        data, log, (host, port) = folder / "data", folder / "server.log", self.address.split(":")
        data.mkdir()
        # The server inherits neither the user's configuration nor any credentials.
        environment = {"PATH": os.environ["PATH"], "HOME": str(folder)}
        if program == "moto":
            command = [sys.executable, "-m", "moto.server", "--host", host, "--port", port]
            environment |= {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        elif program == "minio":
            command = ["minio", "server", "--quiet", "--address", self.address, data]
            environment |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
            environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        else:
            command = ["rclone", "serve", "s3", "--addr", self.address, f"--auth-key={ACCESS_KEY},{SECRET_KEY}", data]
        with open(log, "w") as output:
            process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        stack.callback(process.wait)
        stack.callback(process.kill)

        def is_ready():
            assert process.poll() is None, f"{program} exited: {log.read_text()}"
            if program == "minio":
                return responds(self.address, "/minio/health/cluster")
            with socket.socket() as probe:
                return probe.connect_ex((host, int(port))) == 0

        until(f"{program} is ready", is_ready, 90)
        self.s3 = botocore.session.Session().create_client(
            "s3",
            endpoint_url=f"http://{self.address}",
            region_name=REGION,
            aws_access_key_id=ACCESS_KEY,
            aws_secret_access_key=SECRET_KEY,
            config=botocore.config.Config(proxies={}, defaults_mode="legacy", s3={"addressing_style": "path"}),
        )
        stack.callback(self.s3.close)
