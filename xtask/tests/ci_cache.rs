//! `.ci/cache`, with small stand-ins for the target directory.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test's helpers fail the test")]

use std::fs;
use std::path::Path;
use std::process::Command;

const DEPENDENCY: &str = "debug/build/tokio/1/out/libtokio-1.rlib";
const OWN_CRATE: &str = "debug/build/chronik-log/1/out/libchronik_log-1.rlib";

/// Runs the script in `directory`, where its cache is `cache`.
fn cache(directory: &Path, action: &str, target: &str) {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/cache"));
    script.arg(action).current_dir(directory).env("CI_CACHE_DIR", directory.join("cache"));
    let output = script.env("CARGO_TARGET_DIR", directory.join(target)).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn create(path: &Path) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "").unwrap();
}

fn save_a_build(directory: &Path) {
    for file in [DEPENDENCY, OWN_CRATE] {
        create(&directory.join("built").join(file));
    }
    cache(directory, "save", "built");
}

#[test]
fn a_fresh_clone_gets_the_dependencies_even_after_a_run_that_built_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    save_a_build(directory);
    fs::create_dir(directory.join("empty")).unwrap();
    cache(directory, "save", "empty");
    cache(directory, "save", "missing");
    cache(directory, "restore", "fresh");
    assert!(directory.join("fresh").join(DEPENDENCY).exists());
    assert!(!directory.join("fresh").join(OWN_CRATE).exists());
}

#[test]
fn saving_removes_only_earlier_builds() {
    let temporary = tempfile::tempdir().unwrap();
    let [earlier, foreign] =
        ["0123456789abcdef/a", "bin/a"].map(|file| temporary.path().join("cache/cargo").join(file));
    create(&earlier);
    create(&foreign);
    save_a_build(temporary.path());
    assert!(!earlier.exists() && foreign.exists());
}

#[test]
fn a_clone_survives_the_deletion_of_the_cache() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    cache(directory, "restore", "target");
    fs::remove_dir_all(directory.join("cache")).unwrap();
    cache(directory, "restore", "target");
    assert!(directory.join("target/clients").is_dir());
}
