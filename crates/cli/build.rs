//! Describes the build for `chronik version`. The commit is the variable `SOURCE_COMMIT`, or else the checkout's `HEAD`.
//! Also selects how a debug build is linked.

use std::path::PathBuf;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = std::env::var_os("SOURCE_COMMIT").unwrap_or_default();
    let commit = match given.to_string_lossy().trim() {
        "" => head().unwrap_or_default(),
        given if (7..=64).contains(&given.len()) && given.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            given.to_ascii_lowercase()
        }
        given => {
            println!(
                "cargo::error=SOURCE_COMMIT={given:?} is not 7 to 64 hexadecimal digits: correct it or unset it"
            );
            return;
        }
    };
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_TARGET={}", std::env::var("TARGET").unwrap_or_default());
    println!("cargo::rustc-env=BUILD_PROFILE={}", profile());
    // Unoptimised code has 650,000 relocations. They would take half of a command's startup, and tests run thousands.
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

fn is(variable: &str, value: &str) -> bool {
    std::env::var(variable).is_ok_and(|given| given == value)
}

/// Returns `debug` for any build that is not fit for measurements, and otherwise the name of cargo's profile.
fn profile() -> String {
    if is("PROFILE", "debug") || is("OPT_LEVEL", "0") {
        return "debug".to_owned();
    }
    // Cargo reveals the name only as the directory that contains `build`.
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    let name = out.iter().rev().skip_while(|part| *part != "build").nth(1);
    name.map_or("release".into(), |name| name.to_string_lossy()).into_owned()
}

/// Returns the commit that is checked out, and has cargo watch the files that determine it.
fn head() -> Option<String> {
    // A source archive may have been unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let path = |name: &str| git(&["rev-parse", "--git-path", name]).map(PathBuf::from);
    let mut watched = vec![path("HEAD")?, path("reftable")?];
    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed branch has no file until its next commit creates one.
        watched.extend(path(&branch)?.ancestors().find(|path| path.exists()).map(PathBuf::from));
        watched.push(path("packed-refs")?);
    }
    // A missing file would count as changed in every build.
    for path in watched.iter().filter(|path| path.exists()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    git(&["rev-parse", "--verify", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
