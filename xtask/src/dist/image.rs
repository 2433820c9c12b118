//! The minimal and the compatible container image, built with umoci and without a container engine.
//!
//! Each image is written in two archive formats, which share its configuration and its layer. The health check is
//! Docker's extension of the configuration, and Podman ignores it in an OCI archive. So engines load the Docker archive,
//! and the OCI archive is for tools that copy or unpack images.

use super::{Release, read, write};
use crate::shell;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

const NANOSECONDS_PER_SECOND: u64 = 1_000_000_000;

/// What distinguishes the images.
struct ImageVariant {
    /// Follows the version in the tag, and the architecture in file names.
    suffix: &'static str,
    /// How a container runs. `deploy/image/Dockerfile` states the same.
    config: Value,
    /// The directory with the Debian packages of the additional programs.
    packages: Option<PathBuf>,
}

/// Builds `chronik-VERSION-linux-ARCH.docker.tar` and `chronik-VERSION-linux-ARCH.oci.tar`.
pub fn build(release: &Release) -> Result<Vec<PathBuf>> {
    let mut config = common_config(release, &[]);
    config["Entrypoint"] = json!(["/usr/bin/chronik"]);
    config["Cmd"] = json!(["start"]);
    build_variant(release, &ImageVariant { suffix: "", config, packages: None })
}

/// Builds `chronik-VERSION-linux-ARCH-compat` as `.docker.tar` and `.oci.tar`. `.sources.tar` has the sources of Bash,
/// BusyBox and keyutils, which the GPL and LGPL require of a distributor.
pub fn build_compat(release: &Release) -> Result<Vec<PathBuf>> {
    let downloads = release.scratch("compat-downloads")?;
    let (packages, sources) = (downloads.join("packages"), downloads.join("sources"));
    let mut download = release.command(release.root.join("deploy/image/compat/download.sh"));
    shell::run(download.arg(release.architecture.debian_name()).arg(&packages).arg(&sources))?;
    release.normalize(&sources)?;

    // Without an entrypoint, as in Kafka's images: Testcontainers and Compose files replace only the command.
    let mut config = common_config(release, &["CHRONIK_CONTAINER_COMPAT=true"]);
    config["Cmd"] = json!(["/usr/bin/chronik", "start"]);
    config["WorkingDir"] = json!("/home/appuser");
    let mut files =
        build_variant(release, &ImageVariant { suffix: "-compat", config, packages: Some(packages) })?;
    files.push(archive(release, &downloads, "-compat.sources", &["sources"])?);
    Ok(files)
}

fn build_variant(release: &Release, variant: &ImageVariant) -> Result<Vec<PathBuf>> {
    let ImageVariant { suffix, config, packages } = variant;
    let scratch = release.scratch("image")?;
    let (layer, layout) = (scratch.join("layer.tar"), scratch.join("layout"));
    let mut script = release.command(release.root.join("deploy/image/layer.sh"));
    script.arg(release.tree.join("bin/chronik")).arg(release.tree.join("share/doc/chronik")).arg(&layer);
    shell::run(script.args(packages).env_remove("TAR_OPTIONS"))?;

    // umoci splits `--image` at the first colon, so the layout's path is relative.
    let umoci =
        |arguments: &[&str]| shell::run(release.command("umoci").current_dir(&scratch).args(arguments));
    let tag = format!("chronik:{}{suffix}", release.version);
    let image = format!("--image=layout:{tag}");
    umoci(&["init", "--layout=layout"])?;
    umoci(&["new", &image])?;
    umoci(&["raw", "add-layer", &image, "layer.tar"])?;
    let manifest = configure(release, &layout, config)?;
    umoci(&["gc", "--layout=layout"])?;

    let layers = manifest["layers"].as_array().context("umoci wrote a manifest without layers")?;
    let layers = layers.iter().map(blob_path).collect::<Result<Vec<_>>>()?;
    let config = blob_path(&manifest["config"])?;
    let docker_manifest = json!([{ "Config": config, "RepoTags": [tag], "Layers": layers }]);
    write(&layout.join("manifest.json"), &docker_manifest.to_string())?;
    release.normalize(&layout)?;
    Ok(vec![
        archive(release, &layout, &format!("{suffix}.docker"), &["blobs", "manifest.json"])?,
        archive(release, &layout, &format!("{suffix}.oci"), &["blobs", "index.json", "oci-layout"])?,
    ])
}

/// Returns the configuration that the images share, with additional environment variables.
fn common_config(release: &Release, variables: &[&str]) -> Value {
    let environment = [&["PATH=/usr/bin", "CHRONIK_CONTAINER=true"], variables].concat();
    json!({
        "User": "1000:1000",
        "Env": environment,
        "ExposedPorts": { "9092/tcp": {} },
        // With a read-only root, `--ephemeral` needs /tmp.
        "Volumes": { "/tmp": {}, "/var/lib/chronik": {} },
        "Healthcheck": {
            "Test": ["CMD", "/usr/bin/chronik", "health"],
            "Interval": 5 * NANOSECONDS_PER_SECOND,
            "Timeout": 10 * NANOSECONDS_PER_SECOND,
            "StartPeriod": 60 * NANOSECONDS_PER_SECOND,
            "Retries": 3,
        },
        "Labels": {
            "org.opencontainers.image.title": "Chronik",
            "org.opencontainers.image.description": "A Kafka-compatible streaming broker",
            "org.opencontainers.image.version": release.version,
            "org.opencontainers.image.revision": release.commit,
        },
    })
}

/// Replaces the image's configuration, and returns the new manifest. `umoci config` cannot set a health check.
fn configure(release: &Release, layout: &Path, container_config: &Value) -> Result<Value> {
    let load = |path: &str| -> Result<Value> {
        serde_json::from_str(&read(&layout.join(path))?).with_context(|| format!("parsing umoci's {path}"))
    };
    let mut index = load("index.json")?;
    let entry = index.pointer_mut("/manifests/0").context("umoci wrote an empty index")?;
    let mut manifest = load(&blob_path(entry)?)?;
    let created = release.date("%Y-%m-%dT%H:%M:%SZ")?;
    let architecture = release.architecture.debian_name();
    let config = json!({
        "created": created,
        "os": "linux",
        "architecture": architecture,
        "config": container_config,
        "rootfs": load(&blob_path(&manifest["config"])?)?["rootfs"],
        "history": [{ "created": created, "created_by": "cargo xtask dist" }],
    });
    store(release, layout, &config, &mut manifest["config"])?;
    manifest["mediaType"] = entry["mediaType"].clone();
    store(release, layout, &manifest, entry)?;
    entry["platform"] = json!({ "os": "linux", "architecture": architecture });
    write(&layout.join("index.json"), &index.to_string())?;
    Ok(manifest)
}

/// Adds a blob to the layout, and makes `descriptor` refer to it.
fn store(release: &Release, layout: &Path, blob: &Value, descriptor: &mut Value) -> Result<()> {
    let (text, unnamed) = (blob.to_string(), layout.join("blob"));
    write(&unnamed, &text)?;
    let sum = shell::output(release.command("sha256sum").current_dir(layout).arg("blob"))?;
    let (digest, _) = sum.split_once(' ').context("sha256sum printed no checksum")?;
    descriptor["digest"] = json!(format!("sha256:{digest}"));
    descriptor["size"] = json!(text.len());
    fs::rename(&unnamed, layout.join(blob_path(descriptor)?)).context("naming a blob of the image")
}

/// Returns the path of a descriptor's blob, relative to the layout.
fn blob_path(descriptor: &Value) -> Result<String> {
    let digest = descriptor["digest"].as_str().context("umoci wrote a descriptor without a digest")?;
    Ok(format!("blobs/{}", digest.replace(':', "/")))
}

fn archive(release: &Release, directory: &Path, suffix: &str, members: &[&str]) -> Result<PathBuf> {
    let name = format!("chronik-{}-linux-{}{suffix}.tar", release.version, release.architecture.name());
    let archive = release.out.join(&name);
    let mut tar = release.command("tar");
    tar.env_remove("TAR_OPTIONS").current_dir(directory);
    tar.args(["--create", "--format=ustar", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    shell::run(tar.arg("--file").arg(&archive).args(members))?;
    Ok(archive)
}
