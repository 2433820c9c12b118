"""The wheel as a file, and what pip made of it."""

import filecmp
import importlib.metadata
import json
import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support import REPOSITORY, python

import chronik


def test_the_command_is_on_the_path() -> None:
    assert shutil.which("chronik") == f"{sys.prefix}/bin/chronik"
    assert chronik.BINARY.startswith(sys.prefix)
    installed, built = (subprocess.check_output([binary, "--version"]) for binary in ("chronik", os.environ["BROKER"]))
    assert installed == built
    assert subprocess.run(["chronik", "--no-such-flag"], capture_output=True, check=False).returncode == 2


def test_the_tag_names_the_glibc_that_the_binary_needs() -> None:
    versions = subprocess.check_output(["readelf", "--version-info", chronik.BINARY], text=True)
    minor = max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", versions))
    names = ["manylinux2014", "manylinux_2_17"] if minor <= 17 else [f"manylinux_2_{minor}"]
    platforms = [f"{name}_{platform.machine()}" for name in names]
    assert os.environ["PACKAGE"].endswith(f"-py3-none-{'.'.join(platforms)}.whl")
    description = importlib.metadata.distribution("chronik").read_text("WHEEL") or ""
    assert re.findall(r"Tag: py3-none-(\w+)", description) == platforms


def test_it_is_private_and_has_its_documents_and_no_dependencies() -> None:
    package = importlib.metadata.distribution("chronik")
    assert package.requires is None
    assert "Private :: Do Not Upload" in package.metadata.get_all("Classifier", [])
    assert package.read_text("licenses/LICENSE") == (REPOSITORY / "LICENSE").read_text()
    assert "tokio" in (package.read_text("licenses/THIRD-PARTY-NOTICES.txt") or "")
    sbom = package.read_text("sboms/sbom.cdx.json") or ""
    assert json.loads(sbom)["bomFormat"] == "CycloneDX" and ".staging" not in sbom
    components = {component["name"]: component for component in json.loads(sbom)["components"]}
    assert components["tokio"]["hashes"] and components["tokio"]["licenses"]
    assert "rust-std" in components and "serde_derive" not in components
    assert (Path(chronik.__file__).parent / "docs/guides/troubleshooting.md").is_file()


def test_two_builds_give_the_same_bytes() -> None:
    first, second = (next(Path(os.environ[name]).glob("*.whl")) for name in ("FIRST_BUILD", "SECOND_BUILD"))
    assert filecmp.cmp(first, second, shallow=False)


@pytest.mark.parametrize("check", ["ruff check", "ruff format --diff", "mypy --strict"])
def test_the_sources_pass(check: str) -> None:
    sources = ["chronik", Path(__file__).parent] if check.startswith("ruff") else ["chronik"]
    options = ["--config", "ruff.toml"] if check.startswith("ruff") else []
    result = python(REPOSITORY / "deploy/python", "-m", *check.split(), *options, *sources)
    assert result.returncode == 0, result.stdout


def test_a_type_checker_sees_the_installed_annotations(tmp_path: Path) -> None:
    (tmp_path / "user.py").write_text('import chronik\nwith chronik.start({"a": 1}) as b:\n    port: int = b.url\n')
    output = python(tmp_path, "-m", "mypy", "--strict", "user.py").stdout
    assert "user.py:3: error: Incompatible types" in output
    assert "Found 1 error" in output
