"""A group's Deny holds with Keycloak's tokens, and its valid users get in."""

import base64
import html
import json
import os
import re
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from types import SimpleNamespace

BROKER = os.environ["BROKER"]


class Browser:
    """Keeps cookies, and follows redirects."""

    def __init__(self, site):
        self.site = site
        self.opener = urllib.request.build_opener(
            urllib.request.HTTPSHandler(context=site.tls), urllib.request.HTTPCookieProcessor()
        )

    def open(self, url, form=None, **headers):
        body = None if form is None else urllib.parse.urlencode(form).encode()
        request = urllib.request.Request(urllib.parse.urljoin(self.site.origin, url), body, headers)
        try:
            response = self.opener.open(request, timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        text = html.unescape(response.read().decode())
        return SimpleNamespace(status=response.status, url=response.url, headers=response.headers, text=text)

    def submit(self, page, **form):
        action = re.search(r'<form[^>]* action="([^"]+)"', page.text)
        assert action, page.text
        return self.open(urllib.parse.urljoin(page.url, action[1]), form)

    def log_in(self, url, user):
        return self.submit(self.open(url), username=user, password="secret")

    def reads(self, **headers):
        paths = [f"/v1/topics/{topic}/partitions/0/records" for topic in ["orders", "salaries"]]
        return [self.open(path, **headers).status for path in paths]


def test_the_console_applies_a_deny(site):
    browser = Browser(site)
    browser.log_in("/console/sso", "intern")
    assert browser.reads() == [200, 403]


def test_a_login_without_the_scope_of_the_groups_is_rejected(site):
    browser = Browser(site)
    page = browser.log_in(browser.open("/console/sso").url.replace("+groups", ""), "intern")
    assert browser.reads() == [401, 401]
    assert "sso.allow.missing.groups" in page.text


def test_the_access_token_of_another_application_is_rejected(site):
    browser = Browser(site)
    for scope in ["openid", "openid groups"]:
        form = {"grant_type": "password", "client_id": "wiki", "username": "intern", "password": "secret"}
        response = browser.open(f"{site.issuer}/protocol/openid-connect/token", form | {"scope": scope})
        token = json.loads(response.text)["access_token"]
        assert "cli" in json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["aud"]
        assert browser.reads(Authorization=f"Bearer {token}") == [401, 401]


def test_a_logout_with_many_groups_fits_a_proxy(site):
    browser = Browser(site)
    browser.log_in("/console/sso", "manager")
    assert browser.reads() == [200, 200]
    page = browser.open("/console/sign-out", {}, Origin=site.origin)
    assert len(str(page.headers)) < 4096
    assert browser.open(re.search(r'href="([^"]+)">Continue', page.text)[1]).url.endswith("/console/sign-in")
    assert browser.open("/console/sso").url.startswith(site.issuer), "the provider requests the password again"


def test_the_cli_logs_in_with_pkce_and_without_offline_access(site, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    command = [BROKER, "login", "-b", site.address, "--provider-ca", site.ca]
    login, output = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True), ""
    try:
        for line in login.stdout:
            output += line
            if url := re.search(r"open (\S+) in a browser", line):
                browser = Browser(site)
                browser.submit(browser.log_in(url[1], "intern"), accept="Yes")
    finally:
        login.kill()
    assert "denies you offline_access" in output and "groups in the token: interns" in output, output

    # A renewal keeps the groups.
    profile = tmp_path / "chronik/profiles/default.properties"
    profile.write_text(re.sub(r"\.at\.ms=\d+", ".at.ms=0", profile.read_text()))
    listed = subprocess.run([BROKER, "topic", "list"], capture_output=True, text=True, check=False)
    assert "orders" in listed.stdout and "salaries" not in listed.stdout, listed
