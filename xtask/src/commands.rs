//! The `docs` and `fuzz` commands.

use crate::shell;
use anyhow::{Context, Result, bail};
use std::process::Command;

#[derive(clap::Args)]
pub struct FuzzArgs {
    /// Duration of each target's run, in seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Runs only this target.
    #[arg(long)]
    target: Option<String>,
}

/// Coverage instrumentation for the fuzzer. Its targets have no `unsafe` and every invariant is an assertion, so no
/// sanitizer is needed and the project's own toolchain is enough.
const FUZZ_FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
                          -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
                          -Cllvm-args=-sanitizer-coverage-pc-table \
                          -Cllvm-args=-sanitizer-coverage-trace-compares";

/// Builds the documentation of the crates in `crates/`, the workspace's default members, with warnings as errors.
pub fn docs() -> Result<()> {
    shell::step("documenting the broker's crates");
    let mut flags = std::env::var("RUSTDOCFLAGS").unwrap_or_default();
    flags.push_str(" -D warnings");
    let mut command = shell::cargo()?;
    // With --examples, the dependencies have the same features as for `cargo clippy --all-targets`, and are not checked
    // a second time.
    command.args(["doc", "--quiet", "--no-deps", "--keep-going", "--lib", "--bins", "--examples"]);
    shell::run(command.env("RUSTDOCFLAGS", flags.trim()))
}

/// Runs each fuzz target for a fixed time. A failure stops the run, and its input is saved in fuzz/artifacts.
pub fn fuzz(args: &FuzzArgs) -> Result<()> {
    let fuzz = shell::root()?.join("fuzz");
    let targets = fuzz_targets(&fuzz)?;
    let selected: Vec<&String> =
        targets.iter().filter(|name| args.target.as_ref().is_none_or(|only| only == *name)).collect();
    if selected.is_empty() {
        bail!("unknown fuzz target; the targets are {}", targets.join(", "));
    }
    if !shell::is_installed("c++") {
        bail!("cannot build the fuzzer: c++ is missing; install a C++ compiler (the package g++ or clang)");
    }
    let host = shell::host()?;
    let built = shell::target_dir()?.join("fuzz");
    shell::step("building the fuzz targets");
    // An explicit --target keeps the flags from applying to build scripts and proc macros.
    shell::run(
        shell::cargo()?
            .args(["build", "--quiet", "--release", "--target", &host, "--manifest-path"])
            .arg(fuzz.join("Cargo.toml"))
            .arg("--target-dir")
            .arg(&built)
            .env("RUSTFLAGS", FUZZ_FLAGS),
    )?;
    for target in selected {
        shell::step(&format!("fuzzing {target} for {} s", args.seconds));
        // New corpus entries go to the target directory. The checked-in inputs are read-only.
        let found = built.join("corpus").join(target);
        let artifacts = fuzz.join("artifacts").join(target);
        for directory in [&found, &artifacts] {
            std::fs::create_dir_all(directory)
                .with_context(|| format!("creating {}", directory.display()))?;
        }
        let mut command = Command::new(built.join(&host).join("release").join(target));
        command.arg(&found).args(
            [fuzz.join("corpus").join(target), fuzz.join("findings").join(target)]
                .iter()
                .filter(|stored| stored.is_dir()),
        );
        command.arg(format!("-max_total_time={}", args.seconds));
        command.arg(format!("-artifact_prefix={}/", artifacts.display()));
        shell::run(&mut command).with_context(|| {
            format!("{target} failed; the input is in {}; add it as a regression test", artifacts.display())
        })?;
    }
    shell::line("no findings");
    Ok(())
}

/// Returns the names of the binaries in fuzz/fuzz_targets.
fn fuzz_targets(fuzz: &std::path::Path) -> Result<Vec<String>> {
    let directory = fuzz.join("fuzz_targets");
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&directory).with_context(|| format!("listing {}", directory.display()))? {
        if let Some(name) = entry?.path().file_stem().and_then(|stem| stem.to_str()) {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}
