//! The npm package: the binary and `start()` of deploy/npm, packed by `npm pack`.

use super::{Architecture, Release, copy, read, write};
use crate::shell;
use anyhow::{Context, Result};
use serde_json::{Map, Value, json};
use std::fs;
use std::path::PathBuf;

const SOURCES: &[&str] = &["README.md", "index.d.ts", "index.js", "settings.js"];
const DOCUMENTS: &[&str] = &["LICENSE", "THIRD-PARTY-NOTICES.txt", "sbom.cdx.json", "docs"];

/// Builds the package in `release.out`, and returns its path.
pub fn build(release: &Release) -> Result<PathBuf> {
    let (sources, scratch) = (release.root.join("deploy/npm"), release.scratch("npm")?);
    let tree = scratch.join("package");
    for (directory, names) in [(&sources, SOURCES), (&release.tree.join("share/doc/chronik"), DOCUMENTS)] {
        for name in names {
            copy(&directory.join(name), &tree.join(name))?;
        }
    }
    copy(&release.tree.join("bin/chronik"), &tree.join("bin/chronik"))?;

    let cpu = match release.architecture {
        Architecture::X86_64 => "x64",
        Architecture::Aarch64 => "arm64",
    };
    let mut manifest: Map<String, Value> = serde_json::from_str(&read(&sources.join("package.json"))?)
        .context("parsing deploy/npm/package.json")?;
    manifest.insert("version".to_owned(), json!(release.version));
    manifest.insert("cpu".to_owned(), json!([cpu]));
    // The order of keys must not depend on which features of serde_json the build enables.
    manifest.sort_keys();
    write(&tree.join("package.json"), &format!("{:#}\n", Value::Object(manifest)))?;
    release.normalize(&tree)?;

    let mut pack = release.command("npm");
    pack.current_dir(&tree).args(["pack", "--offline", "--no-update-notifier", "--loglevel=error"]);
    // npm would otherwise keep a copy of every build in the user's cache.
    pack.arg("--cache").arg(scratch.join("cache")).arg("--pack-destination").arg(&scratch);
    shell::output(&mut pack)?;
    // npm's file name is the same for every architecture.
    let packed = scratch.join(format!("chronik-{}.tgz", release.version));
    let package = release.out.join(format!("chronik-{}-npm-linux-{cpu}.tgz", release.version));
    fs::rename(&packed, &package).with_context(|| format!("moving {}", packed.display()))?;
    Ok(package)
}
