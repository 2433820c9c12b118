//! Downloads Java libraries with Maven.

use crate::shell;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Maven coordinates: group, artifact and version.
pub type Artifact<'a> = (&'a str, &'a str, &'a str);

/// Downloads the jars of `artifacts` and their runtime dependencies into the new directory `destination`.
/// The directory appears only when the download is complete.
pub fn download(artifacts: &[Artifact], destination: &Path) -> Result<()> {
    ensure!(shell::is_installed("mvn"), "cannot download jars: mvn is not on PATH; install Maven");
    shell::create_atomically(destination, |staging| {
        let project = staging.join("pom.xml");
        fs::write(&project, pom(artifacts)).with_context(|| format!("writing {}", project.display()))?;
        let mut maven = Command::new("mvn");
        maven.current_dir(staging).args(["-B", "-ntp", "-q", "dependency:copy-dependencies"]);
        maven.args(["-DincludeScope=runtime", "-DoutputDirectory=libs"]);
        // Standard output is reserved for the caller's report, which may be JSON.
        shell::run(maven.stdout(std::io::stderr()))?;
        Ok(staging.join("libs"))
    })
}

/// Unpacks an artifact's archive, given as `TYPE:CLASSIFIER`, into the new directory `destination`.
pub fn unpack((group, artifact, version): Artifact, archive: &str, destination: &Path) -> Result<()> {
    ensure!(shell::is_installed("mvn"), "cannot download {artifact}: mvn is not on PATH; install Maven");
    shell::create_atomically(destination, |staging| {
        let unpacked = staging.join("unpacked");
        let mut maven = Command::new("mvn");
        maven.current_dir(staging).args(["-B", "-ntp", "-q", "dependency:unpack"]);
        maven.arg(format!("-Dartifact={group}:{artifact}:{version}:{archive}"));
        maven.arg(format!("-DoutputDirectory={}", unpacked.display()));
        shell::run(maven.stdout(std::io::stderr()))?;
        Ok(unpacked)
    })
}

fn pom(artifacts: &[Artifact]) -> String {
    let dependencies = artifacts.iter().map(|(group, artifact, version)| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>"
        )
    });
    format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>local.chronik</groupId>\
         <artifactId>download</artifactId><version>1</version><packaging>pom</packaging>\
         <dependencies>{}</dependencies></project>\n",
        dependencies.collect::<String>()
    )
}
