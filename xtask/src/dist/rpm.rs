//! The package for RHEL, Fedora and SUSE, built with rpmbuild.

use super::{Release, copy, system_root};
use crate::shell;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::PathBuf;

/// Builds `chronik-VERSION-1.ARCH.rpm`.
pub fn build(release: &Release) -> Result<PathBuf> {
    let top = release.scratch("rpm")?;
    let (version, architecture) =
        (system_root::package_version(release.version), release.architecture.name());
    let root = top.join("SOURCES/root");
    system_root::stage(release, &root)?;
    release.normalize(&root)?;
    copy(&release.root.join("deploy/linux/chronik.spec"), &top.join("chronik.spec"))?;

    let mut rpmbuild = release.command("rpmbuild");
    // Another home directory, so that the user's macros do not apply.
    rpmbuild.current_dir(&top).env("HOME", &top).env_remove("XDG_CONFIG_HOME");
    rpmbuild.args(["-bb", "--quiet", "--nodeps", "--target", &format!("{architecture}-linux")]);
    for (name, value) in [
        ("_topdir", top.display().to_string()),
        ("_dbpath", top.join("database").display().to_string()),
        ("chronik_version", version.clone()),
        ("chronik_date", release.date("%a %b %d %Y")?),
        ("_binary_payload", if release.is_quick { "w0.gzdio" } else { "w9.xzdio" }.to_owned()),
    ] {
        rpmbuild.arg("--define").arg(format!("{name} {value}"));
    }
    // Even with --quiet, rpmbuild reports its progress.
    let mut log = String::new();
    let status = shell::lines(rpmbuild.arg("chronik.spec"), |line| log.extend([line, "\n"]))?;
    ensure!(status.success(), "rpmbuild exited with {status}:\n{log}");

    let name = format!("chronik-{version}-1.{architecture}.rpm");
    let package = release.out.join(&name);
    fs::rename(top.join("RPMS").join(architecture).join(&name), &package)
        .with_context(|| format!("moving {name}"))?;
    Ok(package)
}
