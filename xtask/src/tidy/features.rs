//! Checks that the tests can reuse the build of `cargo run`, which they cannot if they add a feature to a dependency.

use crate::shell;
use anyhow::Result;
use std::collections::BTreeSet;

/// Returns the dependencies whose features differ.
pub fn check() -> Result<Vec<String>> {
    let tree = |options: &[&str]| {
        shell::output(shell::cargo()?.args(["tree", "--prefix=none", "--format={p} [{f}]"]).args(options))
    };
    Ok(violations(&tree(&["--edges=normal,build"])?, &tree(&["--workspace", "--edges=normal,build,dev"])?))
}

fn violations(of_run: &str, of_tests: &str) -> Vec<String> {
    let builds =
        |tree| str::lines(tree).filter_map(|line| Some(line.split_inclusive(']').next()?.to_owned()));
    let (of_run, of_tests): (BTreeSet<_>, BTreeSet<_>) =
        (builds(of_run).collect(), builds(of_tests).collect());
    let describe = |build: &String| {
        let package = build.split_inclusive('[').next().unwrap_or(build);
        let features = Vec::from_iter(of_tests.iter().filter_map(|other| other.strip_prefix(package)));
        format!(
            "{build} has [{} in tests; add the difference to tools/shared-features",
            features.join(" or [")
        )
    };
    of_run.difference(&of_tests).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_set_of_features_is_a_violation() {
        let of_run = "bytes v1 [std]\nbytes v1 [std] (*)\ntokio v1 [rt]\n";
        assert_eq!(
            violations(of_run, "bytes v1 [std]\nproptest v1 []\ntokio v1 [rt,test-util] (*)\n"),
            ["tokio v1 [rt] has [rt,test-util] in tests; add the difference to tools/shared-features"]
        );
    }
}
