//! The package for Debian and Ubuntu, built with dpkg-deb.

use super::{Release, copy, read, system_root, write};
use crate::shell;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// Builds `chronik_VERSION-1_ARCH.deb`.
pub fn build(release: &Release) -> Result<PathBuf> {
    let (root, sources) = (release.scratch("deb")?, release.root.join("deploy/linux/deb"));
    let version = format!("{}-1", system_root::package_version(release.version));
    let architecture = release.architecture.debian_name();
    system_root::stage(release, &root)?;
    rename(&root.join("usr/share/zsh"), "site-functions", "vendor-completions")?;

    let documents = root.join("usr/share/doc/chronik");
    // Debian's policy is to refer to the system's copy of the licence.
    fs::remove_file(documents.join("LICENSE")).context("removing LICENSE")?;
    copy(&sources.join("copyright"), &documents.join("copyright"))?;
    rename(&documents, "CHANGELOG.md", "changelog")?;
    let changelog = read(&sources.join("changelog.in"))?
        .replace("@VERSION@", &version)
        .replace("@DATE@", &release.date("%a, %d %b %Y %T %z")?);
    write(&documents.join("changelog.Debian"), &changelog)?;
    for name in ["changelog", "changelog.Debian"] {
        system_root::compress(release, &documents.join(name))?;
    }

    let (files, kibibytes) = list_files(release, &root)?;
    let control = read(&sources.join("control.in"))?
        .replace("@VERSION@", &version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@GLIBC@", &format!("{}.{}", release.glibc.0, release.glibc.1))
        .replace("@SIZE@", &kibibytes.to_string());
    let metadata = root.join("DEBIAN");
    write(&metadata.join("control"), &control)?;
    // dpkg keeps the checksums of configuration files elsewhere.
    let mut md5sum = release.command("md5sum");
    md5sum.current_dir(&root).args(files.iter().filter(|file| !file.starts_with("etc/")));
    write(&metadata.join("md5sums"), &shell::output(&mut md5sum)?)?;
    for name in ["conffiles", "postinst", "prerm", "postrm"] {
        copy(&sources.join(name), &metadata.join(name))?;
    }
    release.normalize(&root)?;

    let package = release.out.join(format!("chronik_{version}_{architecture}.deb"));
    // Not zstd, which dpkg reads only since Debian 12.
    let compression: &[&str] = if release.is_quick { &["-Znone"] } else { &["-Zxz", "-z9"] };
    let mut dpkg = release.command("dpkg-deb");
    dpkg.args(compression).args(["--root-owner-group", "--build"]).arg(&root).arg(&package);
    shell::output(&mut dpkg)?;
    Ok(package)
}

/// Returns the sorted paths of the files below `root`, and their installed size in KiB. Unlike the output of `du`, that
/// does not depend on the file system.
fn list_files(release: &Release, root: &Path) -> Result<(Vec<String>, u64)> {
    let listing = shell::output(release.command("find").arg(root).args(["-printf", "%y %s %P\\n"]))?;
    let (mut files, mut kibibytes) = (Vec::new(), 0);
    for line in listing.lines() {
        match line.strip_prefix("f ").and_then(|file| file.split_once(' ')) {
            Some((bytes, path)) => {
                kibibytes += bytes.parse::<u64>()?.div_ceil(1024);
                files.push(path.to_owned());
            }
            None => kibibytes += 1,
        }
    }
    files.sort();
    Ok((files, kibibytes))
}

fn rename(directory: &Path, from: &str, to: &str) -> Result<()> {
    fs::rename(directory.join(from), directory.join(to)).with_context(|| format!("renaming {from} to {to}"))
}
