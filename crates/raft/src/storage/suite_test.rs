//! openraft's storage test suite.

use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::directory::StorageOptions;
use super::{LogStore, open};
use crate::machine::Machine;
use crate::types::TypeConfig;

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), openraft::StorageError<TypeConfig>> {
        let directory = TempDir::new().expect("a temporary directory");
        let options = StorageOptions::for_test(&directory.path().join("raft"), 256);
        let opened = open(&options).expect("an empty directory opens");
        // The suite purges without a snapshot. Appends behind such a gap would wait for one.
        opened.log.covered(Some(crate::types::log_id(u64::MAX, 0, u64::MAX)));
        let (machine, _) =
            Machine::start(opened.snapshot_file, opened.log.clone(), Box::new(|_| {})).expect("a thread");
        Ok((directory, opened.log, machine))
    }
}

#[tokio::test]
async fn the_librarys_suite_passes() {
    Suite::test_all(OnDisk).await.expect("every test of the suite passes");
}
