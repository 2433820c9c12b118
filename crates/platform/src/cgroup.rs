//! Finds the memory limit of the process's control group, version 1 or 2. Other systems have none of these files.

use std::path::{Component, Path, PathBuf};

/// Version 1 shows no limit as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// The lowest memory limit of the process's control group and its ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit.
    pub bytes: u64,
    /// The file that has it.
    pub file: PathBuf,
}

impl MemoryLimit {
    /// Returns the limit, or `None` if there is none or it cannot be read.
    pub fn of_this_process() -> Option<Self> {
        // An unrelated mount point need not be UTF-8.
        find(|path| std::fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }
}

fn find(read: impl Fn(&Path) -> Option<String>) -> Option<MemoryLimit> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &groups)).flatten();
    let limits = files.filter_map(|file| {
        let text = read(&file)?;
        let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
        let bytes =
            inherited.unwrap_or(&text).trim().parse().ok().filter(|bytes| *bytes < UNLIMITED_BYTES)?;
        Some(MemoryLimit { bytes, file })
    });
    limits.min_by_key(|limit| limit.bytes)
}

/// Returns the files that may have a limit, under the mount that a line of `mountinfo` describes.
fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let (paths, file_system) = mount.split_once(" - ")?;
    let is_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let is_version_2 = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options] if is_memory(options) => false,
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        (if is_version_2 { controllers.is_empty() } else { is_memory(controllers) }).then_some(path)
    })?;
    // A container's mount shows only a subtree, which begins at `root`.
    let mut paths = paths.split(' ').skip(3).map(unescape);
    let (root, mount_point) = (paths.next()?, paths.next()?);
    let group = Path::new(group).strip_prefix(root).ok()?;
    if group.components().any(|part| part == Component::ParentDir) {
        return None;
    }
    let file = |group: &Path, name| Path::new(&mount_point).join(group).join(name);
    Some(if is_version_2 {
        group
            .ancestors()
            .flat_map(|group| ["memory.max", "memory.high"].map(|name| file(group, name)))
            .collect()
    } else {
        // The statistics include the limits of ancestors that the mount does not show.
        let limits = group.ancestors().map(|group| file(group, "memory.limit_in_bytes"));
        limits.chain([file(group, "memory.stat")]).collect()
    })
}

/// Decodes a path of `mountinfo`.
fn unescape(path: &str) -> String {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                             30 22 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<String> {
        let all = [&[("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)], files].concat();
        let read = |path: &Path| {
            all.iter().find(|(name, _)| path == Path::new(name)).map(|(_, text)| format!("{text}\n"))
        };
        find(read).map(|limit| format!("{} {}", limit.bytes, limit.file.display()))
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_all_ancestors() {
        let mut files =
            vec![("/cg/a/b/memory.max", "max"), ("/cg/other/memory.max", "1"), ("/memory.max", "1")];
        assert_eq!(limit("0::/a/b", VERSION_2, &files), None);
        files.push(("/cg/a/memory.max", "500"));
        assert_eq!(limit("0::/a/b", VERSION_2, &files).unwrap(), "500 /cg/a/memory.max");
        files.push(("/cg/a/b/memory.high", "400"));
        assert_eq!(limit("0::/a/b", VERSION_2, &files).unwrap(), "400 /cg/a/b/memory.high");
    }

    #[test]
    fn a_namespace_has_its_limit_at_the_mount_point() {
        let files = [("/cg/memory.max", "500")];
        assert_eq!(limit("0::/", VERSION_2, &files).unwrap(), "500 /cg/memory.max");
        // A process outside the namespace's group is not subject to that limit.
        assert_eq!(limit("0::/../other", VERSION_2, &files), None);
    }

    #[test]
    fn version_1_is_found_in_a_mounted_subtree() {
        let groups = "5:cpu,cpuacct:/x\n4:memory:/pod\\x2d1/c:d\n0::/";
        let mounts = "1 0 0:1 /x /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                      2 0 0:2 /pod\\134x2d1/c:d /cg/my\\040memory ro - cgroup cgroup rw,memory\n";
        let (own, statistics) = ("/cg/my memory/memory.limit_in_bytes", "/cg/my memory/memory.stat");
        assert_eq!(limit(groups, mounts, &[(own, "500")]).unwrap(), format!("500 {own}"));
        let mut files = vec![(own, "9223372036854771712"), ("/cg/cpu/memory.limit_in_bytes", "1")];
        assert_eq!(limit(groups, mounts, &files), None);
        files.push((statistics, "cache 1\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 2"));
        assert_eq!(limit(groups, mounts, &files).unwrap(), format!("300 {statistics}"));
    }

    #[test]
    fn missing_or_malformed_files_mean_no_limit() {
        assert_eq!(find(|_| None), None);
        assert_eq!(limit("", VERSION_2, &[("/cg/memory.max", "500")]), None);
        assert_eq!(limit("0::/", " - cgroup2\n - \n", &[]), None);
        assert_eq!(limit("0::/", VERSION_2, &[("/cg/memory.max", "-1"), ("/cg/memory.high", "")]), None);
    }
}
