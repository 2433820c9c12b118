//! What the `.deb` and the `.rpm` have in common.

use super::{Release, copy};
use crate::shell;
use anyhow::Result;
use std::path::Path;

/// Writes the files of a package below `root`: the staged tree with compressed man pages, and the service.
pub fn stage(release: &Release, root: &Path) -> Result<()> {
    copy(&release.tree, &root.join("usr"))?;
    for (name, path) in [
        ("chronik.service", "usr/lib/systemd/system/chronik.service"),
        ("chronik.sysusers", "usr/lib/sysusers.d/chronik.conf"),
        ("chronik.toml", "etc/chronik/chronik.toml"),
    ] {
        copy(&release.root.join("deploy/linux").join(name), &root.join(path))?;
    }
    compress(release, &root.join("usr/share/man"))
}

/// Replaces a file, or each file of a tree, with its `.gz`.
pub fn compress(release: &Release, path: &Path) -> Result<()> {
    shell::run(release.command("gzip").env_remove("GZIP").args(["-9", "--no-name", "--recursive"]).arg(path))
}

/// Returns a version as dpkg and rpm write it. They sort a prerelease before its release only if a tilde separates it.
pub fn package_version(version: &str) -> String {
    version.replace('-', "~")
}
