//! The tarball and the Helm chart, which are both compressed tar archives.

use super::{Release, copy};
use crate::shell;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};

/// Builds `chronik-VERSION-linux-ARCH.tar.gz`: the staged tree, with the packages' service files as examples.
pub fn build(release: &Release) -> Result<PathBuf> {
    let name = format!("chronik-{}-linux-{}", release.version, release.architecture.name());
    let top = release.scratch("tarball")?.join(&name);
    copy(&release.tree, &top)?;
    for name in ["chronik.service", "chronik.sysusers", "chronik.toml"] {
        copy(&release.root.join("deploy/linux").join(name), &top.join("share/chronik").join(name))?;
    }
    archive(release, &top, &format!("{name}.tar.gz"))
}

/// Builds `chronik-VERSION-chart.tgz`. It is what `helm package` would write, without the time of the build.
pub fn chart(release: &Release) -> Result<PathBuf> {
    let top = release.scratch("chart")?.join("chronik");
    copy(&release.root.join("deploy/helm/chronik"), &top)?;
    copy(&release.root.join("LICENSE"), &top.join("LICENSE"))?;
    copy(&release.root.join("docs/guides/kubernetes.md"), &top.join("README.md"))?;
    archive(release, &top, &format!("chronik-{}-chart.tgz", release.version))
}

fn archive(release: &Release, top: &Path, name: &str) -> Result<PathBuf> {
    release.normalize(top)?;
    let archive = release.out.join(name);
    let mut tar = release.command("tar");
    tar.env_remove("TAR_OPTIONS")
        .env_remove("GZIP")
        .current_dir(top.parent().context("no parent directory")?);
    tar.args(["--create", "--format=ustar", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--use-compress-program=gzip --no-name -{}", if release.is_quick { 1 } else { 9 }));
    shell::run(tar.arg("--file").arg(&archive).args(top.file_name()))?;
    Ok(archive)
}
