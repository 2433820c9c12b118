"""The images of this machine's architecture, unpacked outside the checkout, and an engine that runs them."""

import contextlib
import json
import os
import platform
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from containers import Engine, isolate, run

REPOSITORY = Path(__file__).resolve().parents[3]


def needs(*programs: str) -> None:
    """Skips a test that lacks root or one of the programs."""
    if os.geteuid() != 0:
        pytest.skip("needs root; run `cargo xtask test --clients install` as root")
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"needs {program}; run `sudo .ci/install --long`")


@dataclass
class Image:
    docker_archive: Path
    oci_archive: Path
    tag: str
    # The `config` object of the image's configuration.
    config: dict[str, Any]
    layer: Path
    layout: Path


@pytest.fixture(scope="session")
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="chronik-image-") as directory:
        yield Path(directory)


def load(scratch: Path, suffix: str) -> Image:
    (docker,) = Path(os.environ["DIST"]).glob(f"*-{platform.machine()}{suffix}.docker.tar")
    (oci,) = Path(os.environ["DIST"]).glob(f"*-{platform.machine()}{suffix}.oci.tar")
    layout = scratch / f"layout{suffix}"
    layout.mkdir()
    run("tar", "--extract", "--file", oci, "--directory", layout)
    (manifest,) = json.loads(run("tar", "--extract", "--to-stdout", "--file", docker, "manifest.json"))
    (tag,), (layer,) = manifest["RepoTags"], manifest["Layers"]
    config = json.loads((layout / manifest["Config"]).read_text())
    return Image(docker, oci, tag, config["config"], layout / layer, layout)


def unpack(image: Image, bundle: Path) -> Path:
    """umoci verifies every digest while it unpacks."""
    needs()
    run("umoci", "unpack", "--image", f"{image.layout}:{image.tag}", bundle)
    return bundle


@pytest.fixture(scope="session")
def image(scratch: Path) -> Image:
    return load(scratch, "")


@pytest.fixture(scope="session")
def compat_image(scratch: Path) -> Image:
    return load(scratch, "-compat")


@pytest.fixture(scope="session")
def bundle(image: Image, scratch: Path) -> Path:
    return unpack(image, scratch / "bundle")


@pytest.fixture(scope="session")
def compat_bundle(compat_image: Image, scratch: Path) -> Path:
    return unpack(compat_image, scratch / "bundle-compat")


@pytest.fixture(scope="session")
def isolation() -> None:
    needs("runc", "ip")
    if reason := isolate():
        pytest.skip(f"{reason}; run it outside a container, or in a privileged one")


@pytest.fixture
def engine(isolation: None, image: Image, bundle: Path, tmp_path: Path) -> Iterator[Engine]:
    with contextlib.ExitStack() as cleanup:
        yield Engine(bundle, image.config, tmp_path, cleanup)


@pytest.fixture
def compat(isolation: None, compat_image: Image, compat_bundle: Path, tmp_path: Path) -> Iterator[Engine]:
    with contextlib.ExitStack() as cleanup:
        yield Engine(compat_bundle, compat_image.config, tmp_path, cleanup)
