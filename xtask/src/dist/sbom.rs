//! The software bill of materials (SBOM), from cargo-cyclonedx.

use super::{Release, binary, cargo_tool, copy, read};
use crate::crate_graph::{Metadata, Package};
use crate::shell;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Pinned, because the SBOM's bytes depend on it.
const CARGO_CYCLONEDX_VERSION: &str = "0.5.10";

/// The prefix of the references to the workspace's crates. The binary's panic messages have the same path.
const WORKSPACE: &str = "path+file:///chronik";

/// Returns the SBOM of the binary. Of the third-party crates, it lists only those in `linked`.
pub fn generate(
    release: &Release,
    metadata: &Metadata,
    linked: &[&Package],
    standard_library: Value,
) -> Result<String> {
    let mut sbom = without_workspace_path(&run_cargo_cyclonedx(release, metadata)?)?;
    // cargo-cyclonedx also lists procedural macros, and optional dependencies that this build does not enable.
    let is_linked = |reference: &Value| {
        reference
            .as_str()
            .is_some_and(|id| id.starts_with(WORKSPACE) || linked.iter().any(|one| one.id == id))
    };
    let components = array(&mut sbom, "components")?;
    components.retain(|component| is_linked(&component["bom-ref"]));
    let standard_reference = standard_library["bom-ref"].clone();
    components.push(standard_library);
    let application = sbom["metadata"]["component"]["bom-ref"].clone();
    let dependencies = array(&mut sbom, "dependencies")?;
    dependencies.retain(|dependency| is_linked(&dependency["ref"]));
    for dependency in dependencies {
        let is_application = dependency["ref"] == application;
        if let Some(Value::Array(references)) = dependency.get_mut("dependsOn") {
            references.retain(is_linked);
            references.extend(is_application.then(|| standard_reference.clone()));
        }
    }
    sbom["metadata"]["component"]["properties"] =
        json!([{"name": "chronik:commit", "value": release.commit}]);
    // The order of keys must not depend on which features of serde_json the build enables.
    sbom.sort_all_objects();
    Ok(format!("{sbom:#}\n"))
}

fn run_cargo_cyclonedx(release: &Release, metadata: &Metadata) -> Result<String> {
    let mut command = release.command(cargo_tool("cargo-cyclonedx", CARGO_CYCLONEDX_VERSION)?);
    let package = copy_workspace(release, metadata)?.join("crates/cli");
    command
        .current_dir(&release.root)
        .args(["cyclonedx", "--format=json", "--spec-version=1.5", "--describe=binaries", "--no-build-deps"])
        .args(["--features", binary::FEATURES, "--target", &release.architecture.target()])
        .arg("--manifest-path")
        .arg(package.join("Cargo.toml"));
    shell::run(&mut command)?;
    read(&package.join("chronik_bin.cdx.json"))
}

/// cargo-cyclonedx writes a file beside the manifest of every binary in the workspace, so it gets a copy.
fn copy_workspace(release: &Release, metadata: &Metadata) -> Result<PathBuf> {
    let (root, workspace) = (&metadata.workspace_root, release.scratch("sbom")?);
    let mut paths = vec![root.join("Cargo.toml"), root.join("Cargo.lock")];
    paths.extend(metadata.members().filter_map(|member| member.manifest_path.parent().map(Path::to_owned)));
    for path in paths {
        copy(&path, &workspace.join(path.strip_prefix(root)?))?;
    }
    Ok(workspace)
}

/// Parses an SBOM, and replaces the absolute path in its references. The paths in its package URLs are relative.
fn without_workspace_path(text: &str) -> Result<Value> {
    let sbom: Value = serde_json::from_str(text).context("parsing the output of cargo-cyclonedx")?;
    // Cargo percent-encodes the path, so the SBOM itself is the place to find it.
    let application = sbom["metadata"]["component"]["bom-ref"].as_str().unwrap_or_default();
    let (workspace, _) = application
        .rsplit_once("/crates/cli#")
        .with_context(|| format!("the SBOM describes {application:?} instead of crates/cli"))?;
    Ok(serde_json::from_str(&text.replace(workspace, WORKSPACE))?)
}

fn array<'a>(sbom: &'a mut Value, key: &str) -> Result<&'a mut Vec<Value>> {
    sbom[key].as_array_mut().with_context(|| format!("the SBOM has no {key}"))
}
