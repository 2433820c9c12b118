//! A per-node file system that can be filled to the last block.

use super::network::run;
use anyhow::{Context, Result};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file that fills the disk.
const BALLAST: &str = "ballast";
/// The initial growth step of the ballast, in bytes.
const STEP: u64 = 4 << 30;

/// A dedicated file system, unmounted on drop.
pub struct Disk(PathBuf);

impl Disk {
    /// Mounts a file system of `megabytes` MiB on a directory.
    pub fn mount(folder: &Path, megabytes: u64) -> Result<Self> {
        let image = folder.with_extension("img");
        let file = File::create(&image).with_context(|| format!("creating {}", image.display()))?;
        file.set_len(megabytes << 20).context("sizing a disk image")?;
        let image = image.display().to_string();
        run("mkfs.ext4", &["-q", "-m", "0", &image])?;
        run("mount", &["-o", "loop", &image, &folder.display().to_string()])?;
        Ok(Self(folder.to_owned()))
    }

    /// Returns the bytes in use.
    pub fn used_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.0)
            .map_or(0, |disk| disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize))
    }

    /// Allocates all free space.
    pub fn fill(&self) -> Result<()> {
        let name = self.0.join(BALLAST).display().to_string();
        // Allocate without writing, so that filling does not keep the host's disk busy for the other nodes.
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
        // Ignore errors: the mount disappears with our namespace.
        let _ = run("umount", &[&self.0.display().to_string()]);
    }
}
