"""Starts Keycloak with a realm, and a node that uses it."""

import contextlib
import json
import os
import signal
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest
from chronik_pytest import reserve_address

BROKER = os.environ["BROKER"]
HOME = Path(os.environ["KEYCLOAK_HOME"])


def realm(origin):
    """The groups depend on an optional scope, the CLI needs PKCE, and no user has offline access."""

    def scope(name, *mappers):
        tokens = {"id.token.claim": "true", "access.token.claim": "true"}
        protocol = {"protocol": "openid-connect"}
        mappers = [
            {"name": kind, "protocolMapper": f"oidc-{kind}-mapper", "config": tokens | config, **protocol}
            for kind, config in mappers
        ]
        return {"name": name, "protocolMappers": mappers, **protocol}

    def client(name, **more):
        scopes = {"defaultClientScopes": ["basic"], "optionalClientScopes": ["groups", "offline_access"]}
        return {"clientId": name, "publicClient": True, **scopes, **more}

    def user(name, groups):
        return {
            "username": name,
            "enabled": True,
            "groups": groups,
            "clientRoles": {"cli": ["user"]},
            "credentials": [{"type": "password", "value": "secret"}],
            **{"firstName": name, "lastName": name, "email": f"{name}@example.com"},
        }

    many = [f"a-department-with-a-rather-long-name-{number:04}" for number in range(50)]
    device_flow = {"oauth2.device.authorization.grant.enabled": "true", "pkce.code.challenge.method": "S256"}
    return {
        "realm": "main",
        "enabled": True,
        "oauth2DevicePollingInterval": 1,
        "clientScopes": [
            scope("basic", ("sub", {}), ("audience-resolve", {})),
            scope("groups", ("group-membership", {"claim.name": "groups", "full.path": "false"})),
            scope("offline_access"),
        ],
        "clients": [
            client("console", redirectUris=[f"{origin}/console/*"]),
            client("cli", attributes=device_flow),
            client("wiki", directAccessGrantsEnabled=True),
        ],
        "roles": {"client": {"cli": [{"name": "user"}]}},
        "groups": [{"name": name} for name in ["interns", *many]],
        "users": [user("intern", ["interns"]), user("manager", many)],
    }


@contextlib.contextmanager
def running(command, log, url, tls):
    """Runs a server, once it responds at `url`."""
    environment = os.environ | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"}
    with open(log, "w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, env=environment, start_new_session=True)
    try:
        deadline = time.monotonic() + 600
        while True:
            with contextlib.suppress(OSError), urllib.request.urlopen(url, context=tls, timeout=60):
                break
            assert process.poll() is None and time.monotonic() < deadline, Path(log).read_text()
            time.sleep(0.5)
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.fixture(scope="session")
def site(tmp_path_factory, request):
    """Everyone may read the topics `orders` and `salaries`, but the group `interns` is denied the latter."""
    # Keycloak binds further ports of the kernel's choice before the node starts.
    ports = contextlib.ExitStack()
    request.addfinalizer(ports.close)
    folder, port, address = tmp_path_factory.mktemp("site"), reserve_address(ports).split(":")[1], reserve_address(ports)
    issuer, origin, ca = f"https://127.0.0.1:{port}/realms/main", f"http://{address}", folder / "ca.pem"
    subprocess.run([BROKER, "tls", "dev", "--out", folder], check=True)
    tls = ssl.create_default_context(cafile=ca)
    (folder / "password").write_text("secret")
    (HOME / "data/import").mkdir(parents=True, exist_ok=True)
    (HOME / "data/import/main.json").write_text(json.dumps(realm(origin)))
    keycloak = [
        *[HOME / "bin/kc.sh", "start-dev", "--import-realm", "--db=dev-mem", "--cache=local"],
        *["--http-host=127.0.0.1", "--http-port=0", f"--https-port={port}"],
        *[f"--https-certificate-file={folder}/node.pem", f"--https-certificate-key-file={folder}/node.key"],
    ]
    node = [
        *[BROKER, "standalone", f"--data-dir={folder}/data", f"--listen={address}", "--security=required"],
        *[f"--admin-password-file={folder}/password", "--sasl-enabled-mechanisms=SCRAM-SHA-512,OAUTHBEARER"],
        *[f"--sso-issuer-url={issuer}", f"--sso-ca-file={ca}", f"--sso-console-url={origin}"],
        *["--sso-client-id=console", "--sso-cli-client-id=cli", "--sso-scopes=groups"],
    ]
    with (
        running(keycloak, HOME / "keycloak.log", issuer, tls),
        running(node, os.environ["BROKER_LOG"], f"{origin}/health/ready", tls),
    ):
        for words in [
            "topic create orders",
            "topic create salaries",
            "acl allow User:* read --topic *",
            "acl deny Group:interns all --topic salaries",
        ]:
            admin = ["-b", address, "--user", "admin", "--user-password-file", folder / "password"]
            subprocess.run([BROKER, *words.split(), *admin], check=True)
        yield SimpleNamespace(address=address, origin=origin, issuer=issuer, ca=ca, tls=tls)
