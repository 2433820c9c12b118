//! Keeps Linux-specific calls in chronik-platform, where each has a portable fallback.

use super::sources::File;

/// The paths that may use anything. systemd runs only on Linux, and its socket may have an abstract name.
const EXEMPT: &[&str] = &["crates/platform/", "crates/cli/src/systemd.rs"];

/// Files that may read `/proc` and `/sys`. They work without these directories.
const READS_KERNEL_FILES: &[&str] = &["crates/cli/src/setting_flags.rs"];

const KERNEL_FILES: &[&str] = &["\"/proc", "\"/sys"];

/// Text that indicates code for one system. On macOS, `File::sync_all` fails on some file systems.
const SYSTEM_SPECIFIC: &[&str] =
    &["libc::", "nix::", "socket2::", "os::linux", "target_os", "target_vendor", ".sync_all("];

/// The items of rustix that behave alike on all Unix systems.
const PORTABLE_RUSTIX: &[&str] = &[
    "Errno",
    "FlockOperation",
    "Resource",
    "flock",
    "geteuid",
    "getrlimit",
    "pread",
    "set_ipv6_v6only",
    "statvfs",
];

/// Finds system-specific code in a file of the product.
pub(super) fn system_specific(file: &File) -> Vec<String> {
    let is_in = |paths: &[&str]| paths.iter().any(|path| file.path.starts_with(path));
    if is_in(EXEMPT) {
        return Vec::new();
    }
    let kernel_files = if is_in(READS_KERNEL_FILES) { &[] } else { KERNEL_FILES };
    let mut violations = Vec::new();
    for (number, code) in file.product_lines() {
        let texts = SYSTEM_SPECIFIC.iter().chain(kernel_files).filter(|text| contains_token(code, text));
        let paths = code.split("rustix::").skip(1).filter(|rest| !is_portable(rest));
        for text in
            texts.map(|text| (*text).to_owned()).chain(paths.map(|rest| format!("rustix::{}", path(rest))))
        {
            violations
                .push(format!("{}:{number}: {text} may not be portable; use chronik-platform", file.path));
        }
    }
    violations
}

/// Returns whether `text` occurs in `code`, other than as the end of a longer name: `unix::` is not `nix::`.
fn contains_token(code: &str, text: &str) -> bool {
    code.match_indices(text)
        .any(|(at, _)| !(text.starts_with(is_name_part) && code[..at].ends_with(is_name_part)))
}

fn is_name_part(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns the path at the start of `code`, including a list in braces.
fn path(code: &str) -> &str {
    let end = code.find(|character| !is_name_part(character) && character != ':').unwrap_or(code.len());
    if code[end..].starts_with('{') { code.split(';').next().unwrap_or(code) } else { &code[..end] }
}

/// Returns whether the path at the start of `code` names only portable items. A whole module is not portable.
fn is_portable(code: &str) -> bool {
    path(code).split(',').all(|item| {
        item.split(|character| !is_name_part(character)).any(|name| PORTABLE_RUSTIX.contains(&name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        system_specific(&File { path: path.to_owned(), text: text.to_owned(), is_test: false }).len()
    }

    #[test]
    fn linux_calls_are_allowed_only_in_the_platform_crate() {
        for line in [
            "use rustix::io::{Errno, preadv2};",
            "use rustix::fs;",
            "use rustix::{",
            "rustix::fs::sendfile(socket, file, None, pread)?;",
            "let option = libc::SO_RCVLOWAT;",
            "use nix::sys::socket::setsockopt;",
            "#[cfg(target_os = \"linux\")]",
            "fs::read(\"/proc/self/stat\")",
            "file.sync_all()?;",
        ] {
            assert_eq!(count("crates/log/src/disk.rs", line), 1, "{line}");
            assert_eq!(count("crates/platform/src/linux.rs", line), 0, "{line}");
        }
    }

    #[test]
    fn posix_calls_and_comments_are_allowed_everywhere() {
        for line in [
            "use rustix::fs::{FlockOperation, flock};",
            "match rustix::fs::statvfs(path) {",
            "[rustix::io::Errno::MFILE, rustix::io::Errno::NFILE]",
            "use std::os::unix::fs::FileExt;",
            "chronik_platform::sync_all(&file)",
            "// rustix::fs::sendfile",
        ] {
            assert_eq!(count("crates/log/src/disk.rs", line), 0, "{line}");
        }
    }

    #[test]
    fn the_mount_table_reader_may_read_kernel_files_and_nothing_more() {
        assert_eq!(count("crates/cli/src/setting_flags.rs", "read(\"/proc/self/mounts\")"), 0);
        assert_eq!(count("crates/cli/src/setting_flags.rs", "libc::sysinfo"), 1);
    }
}
