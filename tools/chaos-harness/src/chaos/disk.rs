//! A file system for one node, which can be filled to the last block.

use super::network::run;
use anyhow::{Context, Result};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file that fills it.
const BALLAST: &str = "ballast";
/// The bytes by which it grows at first.
const STEP: u64 = 4 << 30;

/// A file system of its own, mounted while this value is there.
pub struct Disk(PathBuf);

impl Disk {
    /// Mounts one of so many MiB on a folder.
    pub fn mount(folder: &Path, megabytes: u64) -> Result<Self> {
        let image = folder.with_extension("img");
        let file = File::create(&image).with_context(|| format!("making {}", image.display()))?;
        file.set_len(megabytes << 20).context("sizing a disk image")?;
        let image = image.display().to_string();
        run("mkfs.ext4", &["-q", "-m", "0", &image])?;
        run("mount", &["-o", "loop", &image, &folder.display().to_string()])?;
        Ok(Self(folder.to_owned()))
    }

    /// Bytes that are in use.
    pub fn used_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.0)
            .map_or(0, |disk| disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize))
    }

    /// Takes all space, to the last block.
    pub fn fill(&self) -> Result<()> {
        let name = self.0.join(BALLAST).display().to_string();
        // Space that is only taken, not written: filling must not keep the machine's disk busy for the
        // others.
        let (mut taken, mut step) = (0u64, STEP);
        while step >= 4096 {
            let (offset, length) = (taken.to_string(), step.to_string());
            if run("fallocate", &["--offset", &offset, "--length", &length, &name]).is_ok() {
                taken += step;
            } else {
                step /= 2;
            }
        }
        Ok(())
    }

    /// Undoes [`Disk::fill`].
    pub fn free(&self) -> Result<()> {
        std::fs::remove_file(self.0.join(BALLAST)).context("removing the ballast")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // An error has nowhere to go; the mount goes with our namespace.
        let _ = run("umount", &[&self.0.display().to_string()]);
    }
}
