//! The Python wheel: the binary, `chronik.start()` and the pytest plugin of deploy/python, packed by `wheel pack`.

use super::{Release, copy, python_tools, read, write};
use crate::shell;
use anyhow::{Result, ensure};
use std::fs;
use std::path::PathBuf;

const TOOLS: &[&str] = &["wheel==0.48.0", "packaging==26.4"];

/// Builds the wheel in `release.out`, and returns its path.
pub fn build(release: &Release) -> Result<PathBuf> {
    let (sources, documents) = (release.root.join("deploy/python"), release.tree.join("share/doc/chronik"));
    let tree = release.scratch("wheel")?;
    copy(&sources.join("chronik"), &tree.join("chronik"))?;
    shell::remove_directory(&tree.join("chronik/__pycache__"))?;
    copy(&release.tree.join("bin/chronik"), &tree.join("chronik/bin/chronik"))?;
    copy(&documents.join("docs"), &tree.join("chronik/docs"))?;

    let name = format!("chronik-{}", release.version);
    let platforms = platforms(release.glibc, release.architecture.name());
    let tags: String = platforms.iter().map(|platform| format!("Tag: py3-none-{platform}\n")).collect();
    let info = tree.join(format!("{name}.dist-info"));
    write(&info.join("METADATA"), &metadata(release.version, &read(&sources.join("README.md"))?))?;
    write(
        &info.join("WHEEL"),
        &format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\n{tags}"),
    )?;
    copy(&sources.join("entry_points.txt"), &info.join("entry_points.txt"))?;
    // PEP 639 and PEP 770 name these directories.
    for (directory, file) in
        [("licenses", "LICENSE"), ("licenses", "THIRD-PARTY-NOTICES.txt"), ("sboms", "sbom.cdx.json")]
    {
        copy(&documents.join(file), &info.join(directory).join(file))?;
    }
    release.normalize(&tree)?;

    let wheel = release.out.join(format!("{name}-py3-none-{}.whl", platforms.join(".")));
    // A wheel of an earlier run must not pass the check below.
    let _ = fs::remove_file(&wheel);
    let mut pack = release.command(python_tools("wheel", TOOLS)?.join("python"));
    shell::output(pack.args(["-I", "-m", "wheel", "pack", "--dest-dir"]).arg(&release.out).arg(&tree))?;
    ensure!(wheel.is_file(), "wheel pack did not write {}", wheel.display());
    Ok(wheel)
}

/// Returns the platform tags for at least this glibc (PEP 600), sorted as in the wheel's name.
fn platforms(glibc: (u32, u32), architecture: &str) -> Vec<String> {
    // pip knows no older tag for aarch64.
    let (major, minor) = glibc.max((2, 17));
    // Only this alias matches in pip before 20.3, and with `--platform manylinux2014_…`.
    let alias = (glibc <= (2, 17)).then(|| format!("manylinux2014_{architecture}"));
    alias.into_iter().chain([format!("manylinux_{major}_{minor}_{architecture}")]).collect()
}

/// Returns the core metadata. PyPI rejects a package with a `Private ::` classifier.
fn metadata(version: &str, readme: &str) -> String {
    format!(
        "Metadata-Version: 2.4
Name: chronik
Version: {version}
Summary: A Kafka-compatible broker for tests
Author: The Chronik developers
License-Expression: Apache-2.0
License-File: LICENSE
License-File: THIRD-PARTY-NOTICES.txt
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Classifier: Private :: Do Not Upload
Classifier: Typing :: Typed
Requires-Python: >=3.9
Description-Content-Type: text/markdown

{readme}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_names_the_oldest_glibc_that_pip_knows() {
        assert_eq!(platforms((2, 28), "x86_64"), ["manylinux_2_28_x86_64"]);
        assert_eq!(platforms((2, 9), "aarch64"), ["manylinux2014_aarch64", "manylinux_2_17_aarch64"]);
    }
}
