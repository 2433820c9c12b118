//! Checks for the toolchains that the tests need, before anything is built.

use crate::shell::is_installed;

/// A toolchain, the programs that indicate its presence, and how to install it.
struct Toolchain {
    name: &'static str,
    programs: &'static [&'static str],
    comes_with: &'static str,
}

/// The toolchains needed to build the workspace.
const BUILD: &[Toolchain] = &[
    Toolchain { name: "a C compiler", programs: &["cc"], comes_with: "the package gcc or clang" },
    Toolchain {
        name: "make",
        programs: &["make"],
        comes_with: "the package make (needed to build librdkafka)",
    },
    Toolchain { name: "bash", programs: &["bash"], comes_with: "the package bash" },
];

/// The toolchains of the client suites, by the names that `--without` accepts. A suite checks its other tools.
const CLIENTS: &[Toolchain] = &[
    Toolchain { name: "python", programs: &["python3"], comes_with: "Python 3.14 or later" },
    Toolchain {
        name: "java",
        programs: &["java", "javac", "mvn"],
        comes_with: "JDK 25 and Maven 3.10, or later versions",
    },
    Toolchain { name: "node", programs: &["node", "npm"], comes_with: "Node.js 26 or later" },
    Toolchain { name: "go", programs: &["go"], comes_with: "Go 1.27 or later" },
];

/// Returns one message per missing build toolchain.
pub fn missing_for_build() -> Vec<String> {
    BUILD.iter().filter_map(missing).collect()
}

/// Returns a message if a client suite's toolchain is missing. A suite's name starts with its toolchain's name.
pub fn missing_for_suite(suite: &str) -> Option<String> {
    let toolchain = CLIENTS.iter().find(|toolchain| toolchain.name == language(suite))?;
    missing(toolchain).map(|line| format!("{line}; or skip it with --without {}", toolchain.name))
}

/// Returns a suite's language: `python` for `python-confluent`.
pub fn language(suite: &str) -> &str {
    suite.split('-').next().unwrap_or(suite)
}

fn missing(toolchain: &Toolchain) -> Option<String> {
    let programs: Vec<&str> =
        toolchain.programs.iter().filter(|program| !is_installed(program)).copied().collect();
    if programs.is_empty() {
        return None;
    }
    Some(format!("{} is missing ({}): install {}", toolchain.name, programs.join(", "), toolchain.comes_with))
}
