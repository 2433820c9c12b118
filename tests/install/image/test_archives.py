"""The archives' contents, their reproducibility, and the Dockerfile."""

import filecmp
import json
import os
import platform
import re
import shlex
import tarfile
from pathlib import Path
from typing import Any

import pytest
from conftest import REPOSITORY, Image, needs
from containers import run

DOCKERFILE = REPOSITORY / "deploy/image/Dockerfile"


def without_labels(config: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in config.items() if key != "Labels"}


def storage(directory: Path) -> list[str]:
    """Returns the options that keep Podman and Buildah out of this machine's image store."""
    return ["--root", f"{directory}/store", "--runroot", f"{directory}/run", "--storage-driver", "vfs"]


def test_two_builds_give_the_same_bytes() -> None:
    first, second = Path(os.environ["FIRST_BUILD"]), Path(os.environ["SECOND_BUILD"])
    names = sorted(path.name for path in first.glob("*.tar"))
    assert len(names) == 5
    assert filecmp.cmpfiles(first, second, names, shallow=False)[0] == names


def test_both_archives_have_the_same_blobs_and_the_version_as_tag(image: Image) -> None:
    def blobs(archive: Path) -> dict[str, int]:
        with tarfile.open(archive) as tar:
            return {member.name: member.size for member in tar if member.name.startswith("blobs/sha256/")}

    assert blobs(image.docker_archive) == blobs(image.oci_archive)
    assert len(blobs(image.oci_archive)) == 3
    assert image.tag == "chronik:" + run(os.environ["BROKER"], "--version").split()[1]


def test_the_only_program_is_chronik_and_every_package_has_its_licence(image: Image) -> None:
    with tarfile.open(image.layer) as tar:
        files = {member.name: member for member in tar if member.isfile()}
    assert [name for name, file in files.items() if file.mode & 0o111 and not name.startswith("lib")] == ["usr/bin/chronik"]
    assert {(file.uid, file.mode) for file in files.values()} == {(0, 0o644), (0, 0o755)}
    packages = {Path(name).name for name in files if name.startswith("var/lib/dpkg/status.d/")}
    assert packages >= {"libc6", "ca-certificates"}
    assert files.keys() >= {f"usr/share/doc/{package}/copyright" for package in packages}
    assert files.keys() >= {f"usr/share/doc/chronik/{name}" for name in ["LICENSE", "THIRD-PARTY-NOTICES.txt", "sbom.cdx.json"]}
    assert "usr/share/doc/chronik/docs/guides/troubleshooting.md" in files
    assert files.keys() >= {"usr/share/common-licenses/LGPL-2.1", "etc/os-release"}


def test_the_image_trusts_only_mozillas_authorities(bundle: Path) -> None:
    def certificates(text: str) -> set[str]:
        return set(re.findall(r"(?ms)^-----BEGIN CERTIFICATE-----$(.*?)^-----END CERTIFICATE-----$", text))

    mozilla = "\n".join(path.read_text() for path in Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    trusted = certificates((bundle / "rootfs/etc/ssl/certs/ca-certificates.crt").read_text())
    assert trusted and trusted == certificates(mozilla)


@pytest.mark.long
@pytest.mark.parametrize(("suffix", "commands"), [("", ["chronik version"]), ("-compat", ["bash -c :", "busybox true", "nc -h"])])
def test_the_other_architectures_programs_run_with_its_images_libraries(scratch: Path, suffix: str, commands: list[str]) -> None:
    other, name = ("aarch64", "arm64") if platform.machine() == "x86_64" else ("x86_64", "amd64")
    archives = list(Path(os.environ["DIST"]).glob(f"*-{other}{suffix}.docker.tar"))
    if not archives:
        pytest.skip(f"DIST has no image for {other}; run `cargo xtask test --long packages`")
    needs(f"qemu-{other}")
    root = scratch / f"{other}{suffix}"
    root.mkdir()
    run("tar", "--extract", "--file", archives[0], "--directory", root)
    (manifest,) = json.loads((root / "manifest.json").read_text())
    assert json.loads((root / manifest["Config"]).read_text())["architecture"] == name
    run("tar", "--extract", "--file", root / manifest["Layers"][0], "--directory", root)
    for program, *arguments in map(str.split, commands):
        run(f"qemu-{other}", "-L", root, root / "usr/bin" / program, *arguments)


@pytest.mark.long
def test_podman_loads_the_tag_and_the_health_check(isolation: None, image: Image, scratch: Path) -> None:
    needs("podman")
    podman = ["podman", *storage(scratch / "podman"), "--tmpdir", f"{scratch}/podman/tmp", "--events-backend", "none"]
    run(*podman, "load", "--input", image.docker_archive)
    (loaded,) = json.loads(run(*podman, "image", "inspect", image.tag))
    assert loaded["Healthcheck"] == image.config["Healthcheck"]


@pytest.mark.parametrize("stage", ["minimal", "compat"])
def test_the_dockerfile_states_the_images_configuration(stage: str, image: Image, compat_image: Image) -> None:
    stated: dict[str, Any] = {}
    for line in DOCKERFILE.read_text().split(f"FROM scratch AS {stage}\n")[1].split("\n\n")[0].splitlines()[1:]:
        match line.split(" ", 1):
            case ["USER", user]:
                stated["User"] = user
            case ["WORKDIR", directory]:
                stated["WorkingDir"] = directory
            case ["ENV", variables]:
                stated["Env"] = shlex.split(variables)
            case ["EXPOSE", port]:
                stated["ExposedPorts"] = {f"{port}/tcp": {}}
            case ["VOLUME", paths]:
                stated["Volumes"] = {path: {} for path in json.loads(paths)}
            case ["ENTRYPOINT" | "CMD" as name, command]:
                stated[name.title()] = json.loads(command)
            case ["HEALTHCHECK", check]:
                options, command = check.split(" CMD ")
                stated["Healthcheck"] = {"Test": ["CMD", *json.loads(command)]} | {
                    name.title().replace("-", ""): int(number) * (10**9 if unit else 1)
                    for name, number, unit in re.findall(r"--([a-z-]+)=(\d+)(s?)(?: |$)", options)
                }
            case _:
                pytest.fail(f"the image has no equivalent of: {line}")
    assert stated == without_labels((compat_image if stage == "compat" else image).config)


def test_the_dockerfile_builds_the_features_of_the_packages() -> None:
    (features,) = re.findall(r'const FEATURES: &str = "(.*)"', (REPOSITORY / "xtask/src/dist/binary.rs").read_text())
    assert f" --features {features}\n" in DOCKERFILE.read_text()


def test_the_dockerfile_and_the_guide_name_current_versions(image: Image) -> None:
    (channel,) = re.findall(r'channel = "(.*)"', (REPOSITORY / "rust-toolchain.toml").read_text())
    assert f"BUILDER=rust:{channel}-" in DOCKERFILE.read_text()
    for path in [DOCKERFILE, REPOSITORY / "docs/guides/containers.md", REPOSITORY / "docs/reference/images.md"]:
        assert set(re.findall(r"chronik[:-](\d+\.\d+\.\d+)", path.read_text())) == {image.tag.split(":")[1]}


@pytest.mark.long
def test_buildah_builds_the_same_image_from_the_dockerfile(isolation: None, image: Image, bundle: Path, scratch: Path) -> None:
    """No image can be pulled, so the builder is this machine's /usr, with a `cargo` that copies the packaged binary."""
    needs("buildah")
    builder, buildah = scratch / "builder", ["buildah", *storage(scratch / "buildah")]
    for directory in ["etc", "tmp", "cargo"]:
        (builder / directory).mkdir(parents=True)
    for name in ["bin", "lib", "lib64"]:
        (builder / name).symlink_to(f"usr/{name}")
    run("cp", "-L", "/etc/os-release", "/etc/debian_version", builder / "etc")
    (builder / "cargo/cargo").write_text("#!/bin/sh -e\ntest ! -e .git\ninstall -D /packaged/chronik target/dist/chronik\n")
    (builder / "cargo/cargo").chmod(0o755)
    working = run(*buildah, "from", "scratch").strip()
    run(*buildah, "copy", working, builder, "/")
    run(*buildah, "config", "--env", "PATH=/cargo:/usr/bin", working)
    run(*buildah, "commit", "--rm", working, "builder")
    mounts = [f"--volume={path}:{path}:ro" for path in ["/usr", "/etc/alternatives", "/var/lib/dpkg"]]
    mounts.append(f"--volume={bundle}/rootfs/usr/bin:/packaged:ro")
    options = ["--isolation=chroot", "--format=docker", "--pull-never", "--build-arg=BUILDER=localhost/builder"]
    run(*buildah, "build", *options, *mounts, "--file", DOCKERFILE, "--tag", "built", REPOSITORY)

    built = json.loads(run(*buildah, "inspect", "--type=image", "built"))["Docker"]["config"]
    assert {key: built[key] for key in without_labels(image.config)} == without_labels(image.config)
    root = Path(run(*buildah, "mount", run(*buildah, "from", "--pull-never", "built").strip()).strip())
    with tarfile.open(image.layer) as tar:
        # The Dockerfile adds only the licence and the docs to this directory.
        expected = {m.name: (m.uid, m.gid, m.mode) for m in tar if not re.match("usr/share/doc/chronik/(?!LICENSE|docs)", m.name)}
    found = {str(path.relative_to(root)): path.stat() for path in root.rglob("*")}
    assert {name: (file.st_uid, file.st_gid, file.st_mode & 0o7777) for name, file in found.items()} == expected
