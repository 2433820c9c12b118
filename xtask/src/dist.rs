//! `cargo xtask dist`: builds the release artifacts from one commit.
//!
//! The binary, its man pages and its documents are staged once per architecture. Each kind of artifact packs that tree
//! with a standard tool, and gives the same bytes for the same commit.

mod binary;
mod deb;
mod image;
mod manual;
mod npm;
mod rpm;
mod sbom;
mod system_root;
mod tarball;
mod third_party;
mod wheel;

use crate::shell;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files and directories that go to `share/doc/chronik`. They keep their paths, because messages and alerts cite
/// pages by path, and the guides link to the files in `deploy`.
const DOCUMENTS: &[&str] =
    &["LICENSE", "CHANGELOG.md", "docs", "deploy/compose", "deploy/grafana", "deploy/prometheus/alerts.yml"];

#[derive(clap::Args)]
pub struct Args {
    /// Builds only these artifacts.
    #[arg(long, value_delimiter = ',', value_name = "KIND")]
    only: Vec<Artifact>,
    /// Builds only for this architecture [default: all; with --binary, this machine's].
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    arch: Vec<Architecture>,
    /// Packages this binary instead of building one, with the fastest compression. For tests.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Where the artifacts go [default: target/packages].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// The kinds of artifacts.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Artifact {
    Tarball,
    Deb,
    Rpm,
    Image,
    /// The image with a shell and Kafka's scripts.
    CompatImage,
    Wheel,
    Npm,
    /// The Helm chart.
    Chart,
}

impl Artifact {
    /// The programs that build it, each with its Debian package.
    fn tools(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Tarball | Self::Chart => &[("tar", "tar"), ("gzip", "gzip")],
            Self::Deb => &[("dpkg-deb", "dpkg")],
            Self::Rpm => &[("rpmbuild", "rpm")],
            Self::Image => &[("umoci", "umoci")],
            Self::CompatImage => &[("umoci", "umoci"), ("apt-get", "apt")],
            Self::Wheel => &[("python3", "python3-venv")],
            Self::Npm => &[("npm", "npm")],
        }
    }

    fn build(self, release: &Release) -> Result<Vec<PathBuf>> {
        let file = match self {
            Self::Tarball => tarball::build(release),
            Self::Deb => deb::build(release),
            Self::Rpm => rpm::build(release),
            Self::Image => return image::build(release),
            Self::CompatImage => return image::build_compat(release),
            Self::Wheel => wheel::build(release),
            Self::Npm => npm::build(release),
            Self::Chart => tarball::chart(release),
        };
        Ok(vec![file?])
    }
}

/// A processor architecture of the distributed binaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Architecture {
    #[value(name = "x86_64", aliases = ["amd64", "x86-64", "x64"])]
    X86_64,
    #[value(alias = "arm64")]
    Aarch64,
}

impl Architecture {
    /// The name that `uname -m`, Rust, RPM and Python use.
    pub fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    /// The name that Debian and OCI use.
    pub fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    /// Rust's target triple.
    pub fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.name())
    }

    /// Whether this machine runs its binaries without emulation.
    pub fn is_native(self) -> bool {
        self.name() == std::env::consts::ARCH
    }
}

/// What the artifacts of one architecture are made of.
pub struct Release {
    pub version: &'static str,
    pub commit: String,
    /// The commit's time in seconds since 1970. Artifacts contain no other time.
    pub timestamp: u64,
    pub architecture: Architecture,
    /// The oldest glibc that runs the binary, as major and minor version.
    pub glibc: (u32, u32),
    /// Whether the artifacts are for tests, so that their size does not matter.
    pub is_quick: bool,
    /// The repository.
    pub root: PathBuf,
    /// The files to install under a prefix such as `/usr`: `bin/chronik`, `share/man/man1/*.1`, completions for bash, zsh
    /// and fish, and in `share/doc/chronik` the `DOCUMENTS`, `THIRD-PARTY-NOTICES.txt` and `sbom.cdx.json`.
    pub tree: PathBuf,
    /// The directory of the artifacts.
    pub out: PathBuf,
}

impl Release {
    /// Returns an empty directory for intermediate files. It is deleted at the end of the run.
    pub fn scratch(&self, name: &str) -> Result<PathBuf> {
        let directory = self.tree.with_file_name(name);
        shell::remove_directory(&directory)?;
        fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
        Ok(directory)
    }

    /// Returns a command whose output does not depend on the time, the time zone or the locale.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .env("SOURCE_DATE_EPOCH", self.timestamp.to_string())
            .env("TZ", "UTC")
            .env("LC_ALL", "C.UTF-8");
        command
    }

    /// Gives a tree the commit's time, and the modes 755 and 644 whatever the umask.
    pub fn normalize(&self, tree: &Path) -> Result<()> {
        shell::run(self.command("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(tree))?;
        let time = format!("--date=@{}", self.timestamp);
        shell::run(self.command("find").arg(tree).args([
            "-exec",
            "touch",
            "--no-dereference",
            &time,
            "{}",
            "+",
        ]))
    }

    /// Formats the commit's time, with a format of `date`.
    pub fn date(&self, format: &str) -> Result<String> {
        let mut date = self.command("date");
        date.arg(format!("--date=@{}", self.timestamp)).arg(format!("+{format}"));
        Ok(shell::output(&mut date)?.trim_end().to_owned())
    }
}

/// Builds the artifacts and their checksums.
pub fn run(args: &Args) -> Result<()> {
    let is_selected = |artifact: &Artifact| args.only.is_empty() || args.only.contains(artifact);
    let artifacts: Vec<Artifact> = Artifact::value_variants().iter().copied().filter(is_selected).collect();
    let is_selected = |architecture: &Architecture| match args.arch.is_empty() {
        true => args.binary.is_none() || architecture.is_native(),
        false => args.arch.contains(architecture),
    };
    let architectures: Vec<_> = Architecture::value_variants().iter().copied().filter(is_selected).collect();
    ensure!(
        args.binary.is_none() || architectures.len() == 1,
        "--binary is for one architecture: pass --arch x86_64 or --arch aarch64"
    );
    check_tools(&artifacts, &architectures)?;
    let out = std::path::absolute(args.out.clone().unwrap_or(shell::target_dir()?.join("packages")))?;
    let scratch = out.join(".staging");
    shell::remove_directory(&scratch)?;
    let mut files = Vec::new();
    for architecture in architectures {
        let release = stage(args.binary.as_deref(), architecture, &scratch, &out)?;
        for artifact in &artifacts {
            files.extend(artifact.build(&release)?);
        }
        let sbom = out.join(format!("chronik-{}-linux-{}.cdx.json", release.version, architecture.name()));
        copy(&release.tree.join("share/doc/chronik/sbom.cdx.json"), &sbom)?;
        files.push(sbom);
    }
    shell::remove_directory(&scratch)?;
    files.sort();
    files.dedup();
    let mut sums = Command::new("sha256sum");
    sums.current_dir(&out).args(files.iter().filter_map(|file| file.file_name()));
    write(&out.join("SHA256SUMS"), &shell::output(&mut sums)?)?;
    for file in &files {
        shell::line(format_args!("{:>10} {}", fs::metadata(file)?.len(), file.display()));
    }
    Ok(())
}

/// Names every missing program before the long build starts.
fn check_tools(artifacts: &[Artifact], architectures: &[Architecture]) -> Result<()> {
    let mut tools = vec![("git", "git"), ("readelf", "binutils"), ("lowdown", "lowdown")];
    tools.extend(artifacts.iter().flat_map(|artifact| artifact.tools()));
    tools.retain(|(program, _)| !shell::is_installed(program));
    let mut packages: Vec<String> = tools.iter().map(|(_, package)| (*package).to_owned()).collect();
    packages.extend(architectures.iter().flat_map(|architecture| binary::missing_emulator(*architecture)));
    packages.sort();
    packages.dedup();
    ensure!(
        packages.is_empty(),
        "tools are missing; on Debian or Ubuntu: apt-get install {}",
        packages.join(" ")
    );
    Ok(())
}

/// Builds or takes the binary, and stages it with the files that accompany it.
fn stage(given: Option<&Path>, architecture: Architecture, scratch: &Path, out: &Path) -> Result<Release> {
    let root = shell::root()?;
    let git = |arguments: &[&str]| shell::output(Command::new("git").current_dir(&root).args(arguments));
    let head = git(&["log", "-1", "--no-show-signature", "--format=%H %ct"])?;
    let (commit, timestamp) = head.trim().split_once(' ').context("git log printed no commit")?;
    let tree = scratch.join(architecture.name()).join("tree");
    let staged = tree.join("bin/chronik");
    create_parent(&staged)?;
    if let Some(given) = given {
        binary::strip(given, architecture, &staged)?;
    } else {
        let changes = git(&["status", "--porcelain"])?;
        ensure!(changes.is_empty(), "a release is built from a commit; commit or stash these:\n{changes}");
        copy(&binary::build(architecture, commit)?, &staged)?;
        binary::check(&staged, architecture, commit)?;
    }
    let release = Release {
        version: env!("CARGO_PKG_VERSION"),
        commit: commit.to_owned(),
        timestamp: timestamp.parse().context("parsing the commit's time")?,
        architecture,
        glibc: binary::oldest_glibc(&staged)?,
        is_quick: given.is_some(),
        root,
        tree,
        out: out.to_owned(),
    };
    shell::step(&format!("packaging for {}", architecture.name()));
    for (shell, path) in [
        ("bash", "share/bash-completion/completions/chronik"),
        ("zsh", "share/zsh/site-functions/_chronik"),
        ("fish", "share/fish/vendor_completions.d/chronik.fish"),
    ] {
        let script = shell::output(binary::command(&staged, architecture).args(["completions", shell]))?;
        write(&release.tree.join(path), &script)?;
    }
    manual::write_pages(&release)?;
    let documents = release.tree.join("share/doc/chronik");
    for name in DOCUMENTS {
        copy(&release.root.join(name), &documents.join(name))?;
    }
    third_party::write_documents(&release, &documents)?;
    release.normalize(&release.tree)?;
    Ok(release)
}

/// Installs pinned packages from PyPI into the target directory once, and returns the directory of their programs.
pub fn python_tools(name: &str, requirements: &[&str]) -> Result<PathBuf> {
    let environment = shell::target_dir()?.join("dist-tools").join(name);
    let (stamp, expected) = (environment.join("installed"), requirements.join(" "));
    if fs::read_to_string(&stamp).ok().as_ref() != Some(&expected) {
        shell::step(&format!("installing {expected} into {}", environment.display()));
        shell::run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&environment))?;
        let mut pip = Command::new(environment.join("bin/pip"));
        shell::run(pip.args(["install", "--quiet", "--disable-pip-version-check"]).args(requirements))?;
        write(&stamp, &expected)?;
    }
    Ok(environment.join("bin"))
}

/// Installs a pinned program from crates.io into the target directory once, and returns its path.
pub fn cargo_tool(name: &str, version: &str) -> Result<PathBuf> {
    let root = shell::target_dir()?.join("dist-tools").join(format!("{name}-{version}"));
    let program = root.join("bin").join(name);
    if !program.is_file() {
        shell::step(&format!("installing {name} {version} into {}", root.display()));
        let mut cargo = shell::cargo()?;
        // It runs for seconds, so optimising it would cost more than it saves.
        cargo.args(["install", "--quiet", "--locked", "--debug", "--config=profile.dev.debug=false"]);
        shell::run(cargo.arg("--root").arg(&root).arg(format!("{name}@{version}")))?;
    }
    Ok(program)
}

/// Reads a text file.
pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
}

/// Writes a text file, and creates its directory.
pub fn write(path: &Path, text: &str) -> Result<()> {
    create_parent(path)?;
    fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

/// Copies a file or a tree, following symbolic links, and creates the destination's directory.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let context = || format!("copying {} to {}", from.display(), to.display());
    if from.is_dir() {
        for entry in fs::read_dir(from).with_context(context)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
        return Ok(());
    }
    create_parent(to)?;
    fs::copy(from, to).with_context(context)?;
    let is_executable = fs::metadata(to)?.permissions().mode() & 0o100 != 0;
    Ok(fs::set_permissions(to, fs::Permissions::from_mode(if is_executable { 0o755 } else { 0o644 }))?)
}

fn create_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).with_context(|| format!("creating {}", parent.display()))
}
