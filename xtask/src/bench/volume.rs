//! Imitates a cloud volume with a cgroup that limits the writes of the processes in it.

use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The budgets of a default gp3 volume.
pub const BYTES_PER_SECOND: u32 = 125 << 20;
pub const WRITES_PER_SECOND: u32 = 3_000;

/// Waits for the end of its input, moves the processes of cgroup `$1` back to `$2`, and removes `$1`. It retries,
/// because an exiting process cannot be moved.
const CLEANUP: &str = r#"read -r _
for _ in 1 2 3 4 5 6 7 8 9 10; do
    for pid in $(cat "$1/cgroup.procs"); do echo "$pid" > "$2/cgroup.procs"; done
    rmdir "$1" && exit
    sleep 1
done"#;

/// A cgroup that is removed on drop, and also if this process is killed.
pub struct Volume {
    /// The cgroup version: 1 or 2.
    pub version: u8,
    directory: PathBuf,
    cleanup: Child,
}

impl Volume {
    /// Limits writes to the disk that holds `data`.
    pub fn create(data: &Path) -> Result<Self> {
        let disk = disk_number(data)?;
        let (version, own) = own_cgroup(&fs::read_to_string("/proc/self/cgroup")?)
            .context("the kernel has no blkio or io controller")?;
        // In version 2, a cgroup with processes cannot pass controllers on, so the parent is further up.
        let parent = own.ancestors().find(|cgroup| version == 1 || delegates_io(cgroup));
        let parent =
            parent.context("no cgroup delegates the io controller; add it to cgroup.subtree_control")?;
        let directory = parent.join(format!("chronik-bench-{}", std::process::id()));
        fs::create_dir(&directory)
            .with_context(|| format!("cannot create a cgroup in {} (needs root)", parent.display()))?;
        let mut shell = Command::new("sh");
        // Its own process group keeps Ctrl-C from it.
        shell.args(["-c", CLEANUP, "sh"]).args([&directory, &own]).process_group(0);
        let cleanup = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let cleanup = cleanup.inspect_err(|_| drop(fs::remove_dir(&directory))).context("starting sh")?;
        let volume = Self { version, directory, cleanup };
        if version == 1 {
            volume.set("blkio.throttle.write_bps_device", &format!("{disk} {BYTES_PER_SECOND}"))?;
            volume.set("blkio.throttle.write_iops_device", &format!("{disk} {WRITES_PER_SECOND}"))?;
        } else {
            volume.set("io.max", &format!("{disk} wbps={BYTES_PER_SECOND} wiops={WRITES_PER_SECOND}"))?;
        }
        Ok(volume)
    }

    /// Moves a process, with all its threads, into the cgroup.
    pub fn add(&self, pid: u32) -> Result<()> {
        self.set("cgroup.procs", &pid.to_string())
    }

    fn set(&self, file: &str, value: &str) -> Result<()> {
        fs::write(self.directory.join(file), value)
            .with_context(|| format!("cannot set the cgroup's {file} to {value}"))
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.cleanup.wait();
    }
}

/// Returns the version and directory of the cgroup that controls this process's I/O.
fn own_cgroup(memberships: &str) -> Option<(u8, PathBuf)> {
    let path =
        |controller| memberships.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(controller));
    let root = Path::new("/sys/fs/cgroup");
    path("blkio:/").map(|own| (1, root.join("blkio").join(own))).or_else(|| Some((2, root.join(path(":/")?))))
}

fn delegates_io(cgroup: &Path) -> bool {
    let controllers = fs::read_to_string(cgroup.join("cgroup.subtree_control")).unwrap_or_default();
    controllers.split_whitespace().any(|controller| controller == "io")
}

/// Returns MAJOR:MINOR of the whole disk under a directory, because limits do not apply to partitions.
pub fn disk_number(directory: &Path) -> Result<String> {
    let device = directory.metadata()?.dev();
    let (major, minor) = ((device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00));
    let block = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
    let number =
        fs::read_to_string(block.join(if block.join("partition").exists() { "../dev" } else { "dev" }));
    Ok(number
        .context("the data is not on a block device; choose another directory with --results")?
        .trim()
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hybrid_hierarchy_uses_version_1() {
        assert_eq!(own_cgroup("7:blkio:/a\n0::/b\n"), Some((1, "/sys/fs/cgroup/blkio/a".into())));
        assert_eq!(own_cgroup("0::/b\n"), Some((2, "/sys/fs/cgroup/b".into())));
        assert_eq!(own_cgroup("1:cpu:/\n"), None);
    }
}
