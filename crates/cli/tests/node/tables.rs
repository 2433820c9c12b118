//! The life of a table, through the commands. `tests/clients/python-tables` reads its rows with real engines.

use serde_json::Value;
use tempfile::TempDir;

use crate::fleet::{Fleet, wait_until};

fn lines(count: usize) -> String {
    (0..count).map(|number| format!("{number:0100}\n")).collect()
}

struct TableFleet {
    fleet: Fleet,
    bucket: TempDir,
}

impl TableFleet {
    fn start(nodes: u16, flags: &[&str]) -> Self {
        let mut started = Self { fleet: Fleet::new(nodes), bucket: tempfile::tempdir().unwrap() };
        (1..=nodes).for_each(|id| started.start_node(id, flags));
        started.fleet.wait_healthy();
        started
    }

    fn start_node(&mut self, id: u16, flags: &[&str]) {
        let url = format!("--remote-storage-url=file://{}", self.bucket.path().display());
        let flags = [&[&*url, "--log-retention-check-interval-ms=100"], flags].concat();
        match self.fleet.layout().arguments(id)[2].contains(',') {
            true => self.fleet.start_with(id, &flags),
            false => self.fleet.launch("standalone", id, &flags),
        }
    }
}

#[cfg(not(feature = "tables"))]
#[test]
fn a_plain_build_names_the_command_that_builds_tables() {
    let TableFleet { fleet, bucket: _bucket } = TableFleet::start(1, &[]);
    fleet.ok("topic create orders");
    fleet.produce("orders", &lines(1));
    for words in ["topic alter orders --set table.enable=true", "table status orders"] {
        assert!(fleet.fails(words).contains("cargo build --release --features tables"), "{words}");
    }
    wait_until("the list is empty", || {
        serde_json::from_str::<Value>(&fleet.ok("table list --json")).unwrap()["tables"][0].is_null()
    });
}

#[cfg(feature = "tables")]
mod with_the_feature {
    use std::io::{BufRead, BufReader, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::common::{run, stderr, stdout};

    fn table(fleet: &Fleet, command: &str) -> Value {
        let output = fleet.attempt(&format!("table {command} orders --json"));
        let list: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", stderr(&output)));
        list["tables"][0].clone()
    }

    fn files(directory: &std::path::Path) -> usize {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| if entry.path().is_dir() { files(&entry.path()) } else { 1 }).sum()
    }

    #[test]
    fn a_table_pauses_is_rebuilt_and_goes_with_its_topic() {
        let TableFleet { fleet, bucket } = TableFleet::start(1, &[]);
        fleet.ok("topic create orders --partitions 3");
        assert!(
            fleet.fails("table sync orders").contains("chronik topic alter orders --set table.enable=true")
        );
        fleet.produce("orders", &lines(10));
        fleet.ok("topic alter orders --set table.enable=true");
        assert_eq!(table(&fleet, "sync")["rows"], 10);
        let export = fleet.attempt("export");
        assert!(stderr(&export).contains("omitted the tables (orders)"), "{}", stderr(&export));

        let file = tempfile::NamedTempFile::with_suffix(".yaml").unwrap();
        std::fs::write(&file, stdout(&export).replace("true", "false")).unwrap();
        let diff = stdout(&fleet.attempt(&format!("diff {}", file.path().display())));
        assert!(diff.contains("can lose records: retention no longer waits"), "{diff}");
        fleet.ok("topic alter orders --set table.enable=false");
        fleet.produce("orders", &lines(5));
        let paused = table(&fleet, "status");
        assert_eq!(
            (&paused["state"], &paused["rows"], &paused["lag"]),
            (&"paused".into(), &10.into(), &5.into())
        );
        assert!(fleet.fails("table sync orders").contains("is paused"));
        fleet.ok("topic alter orders --set table.enable=true");
        let resumed = table(&fleet, "sync");
        assert_eq!(
            (&resumed["state"], &resumed["rows"], &resumed["lag"]),
            (&"active".into(), &15.into(), &0.into())
        );

        assert!(fleet.ok("table drop orders").contains("a new one starts"));
        let rebuilt = table(&fleet, "sync");
        assert_eq!(rebuilt["rows"], 15);
        assert_ne!(rebuilt["metadata_location"], resumed["metadata_location"]);
        let location =
            |table: &Value| table["metadata_location"].as_str().unwrap()["file://".len()..].to_owned();
        assert!(std::fs::exists(location(&resumed)).unwrap());
        fleet.ok("storage purge");
        assert!(
            !std::fs::exists(location(&resumed)).unwrap() && std::fs::exists(location(&rebuilt)).unwrap()
        );

        fleet.ok("topic delete orders");
        fleet.ok("storage purge");
        assert_eq!(files(&bucket.path().join("tables")), 0);
        fleet.ok("topic create orders --config table.enable=true");
        assert_eq!(table(&fleet, "sync")["rows"], 0);
    }

    #[test]
    fn retention_waits_for_a_failing_table_and_what_it_misses_is_reported() {
        let TableFleet { fleet, bucket } = TableFleet::start(1, &[]);
        fleet.ok("topic create orders --config table.enable=true --config retention.ms=1 --config segment.bytes=1000");
        fleet.ok("topic create plain --config retention.ms=1");
        let location =
            table(&fleet, "sync")["metadata_location"].as_str().unwrap()["file://".len()..].to_owned();
        let aside = bucket.path().join("aside");
        std::fs::rename(&location, &aside).unwrap();
        for topic in ["orders", "plain"] {
            fleet.produce(topic, &lines(5));
        }
        assert!(
            fleet
                .fails("table sync orders")
                .contains("is missing; undo that, or run `chronik table drop orders`")
        );
        assert!(fleet.fails("table status orders").contains("failing"));
        wait_until("the status names the table", || {
            fleet.status().to_string().contains("the table of orders is failing")
        });
        wait_until("the other topic's records expire", || fleet.ok("consume plain").is_empty());
        assert_eq!(fleet.ok("consume orders"), lines(5));

        std::fs::rename(&aside, &location).unwrap();
        assert_eq!(table(&fleet, "sync")["rows"], 5);
        wait_until("the table's records expire", || fleet.ok("consume orders").is_empty());

        fleet.ok("topic alter orders --set table.enable=false");
        fleet.produce("orders", &lines(3));
        wait_until("a paused table holds nothing", || fleet.ok("consume orders").is_empty());
        assert_eq!(table(&fleet, "status")["skipped_offsets"], 3);
        fleet.ok("topic alter orders --set table.enable=true");
        let synced = table(&fleet, "sync");
        assert_eq!((&synced["rows"], &synced["skipped_offsets"]), (&5.into(), &3.into()));
        wait_until("the status names the gap", || fleet.status().to_string().contains("lacks 3 offsets"));
    }

    #[test]
    fn what_compaction_removes_first_is_reported_unless_the_table_started_later() {
        let TableFleet { fleet, bucket: _bucket } = TableFleet::start(1, &["--log-cleaner-backoff-ms=100"]);
        fleet.ok("topic create orders --partitions 1 --config cleanup.policy=compact --config max.compaction.lag.ms=1");
        let replace_twice = || {
            fleet.produce("orders --key k", "a\nb\nc\n");
            wait_until("the topic is compacted", || fleet.ok("consume orders") == "c\n");
            fleet.ok("topic alter orders --set table.enable=true");
            let synced = table(&fleet, "sync");
            fleet.ok("topic alter orders --set table.enable=false");
            ["rows", "skipped_offsets"].map(|name| synced[name].as_u64().unwrap())
        };
        assert_eq!([replace_twice(), replace_twice()], [[1, 0], [2, 2]]);
    }

    #[test]
    fn what_a_failing_table_misses_in_a_new_partition_is_reported_at_once() {
        let TableFleet { fleet, bucket } = TableFleet::start(1, &[]);
        fleet.ok("topic create orders --partitions 1 --config table.enable=true");
        let location =
            table(&fleet, "sync")["metadata_location"].as_str().unwrap()["file://".len()..].to_owned();
        let aside = bucket.path().join("aside");
        std::fs::rename(&location, &aside).unwrap();
        fleet.ok("topic alter orders --partitions 2");
        fleet.produce("orders --partition 1", &lines(5));
        fleet.ok("topic trim orders --partition 1 --to-offset 4");
        assert_eq!(table(&fleet, "status")["skipped_offsets"], 4);
        assert!(post(&fleet.address(1), "orders").is_ok_and(|line| line.contains(" 409 ")));
        wait_until("the status names the gap", || fleet.status().to_string().contains("lacks 4 offsets"));
        std::fs::rename(&aside, &location).unwrap();
        let synced = table(&fleet, "sync");
        assert_eq!((&synced["rows"], &synced["skipped_offsets"]), (&1.into(), &4.into()));
    }

    /// Requests a sync, and returns the response's first line.
    fn post(address: &str, topic: &str) -> std::io::Result<String> {
        let mut line = String::new();
        BufReader::new(start_post(address, topic)?).read_line(&mut line)?;
        Ok(line)
    }

    fn start_post(address: &str, topic: &str) -> std::io::Result<TcpStream> {
        let mut stream = TcpStream::connect(address)?;
        let headers = "Content-Type: application/json\r\nContent-Length: 2";
        write!(stream, "POST /v1/tables/{topic}/sync HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n\r\n{{}}")?;
        Ok(stream)
    }

    #[test]
    fn waiting_syncs_leave_room_for_the_other_calls_between_nodes() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let catalog = format!("--table-catalog-url=http://{}", silent.local_addr().unwrap());
        let TableFleet { fleet, bucket: _bucket } = TableFleet::start(3, &[&catalog]);
        fleet.topic_on("orders", "1");
        fleet.ok("topic alter orders --set table.enable=true");
        let waiting = Vec::from_iter((0..257).map(|_| start_post(&fleet.address(2), "orders").unwrap()));
        waiting.iter().for_each(|stream| stream.set_nonblocking(true).unwrap());
        wait_until("a sync is rejected", || {
            waiting.iter().any(|stream| {
                let mut response = [0; 2_000];
                stream.peek(&mut response).is_ok()
                    && String::from_utf8_lossy(&response).contains("256 syncs are already waiting")
            })
        });
    }

    #[test]
    fn another_node_continues_the_table_and_a_partition_without_a_leader_fails_only_the_sync() {
        let mut started = TableFleet::start(3, &[]);
        let fleet = &mut started.fleet;
        fleet.ok("topic create orders --partitions 3 --replication-factor 1 --config table.enable=true");
        (0..3).for_each(|partition| fleet.produce(&format!("orders --partition {partition}"), &lines(10)));
        let first = table(fleet, "sync");
        assert_eq!(first["rows"], 30);
        let committer = first["committer"].as_u64().unwrap() as u16;
        fleet.crash(committer);
        fleet.produce("orders --partition 2", &lines(4));
        assert!(fleet.fails("table sync orders").contains("cannot read partition 0"));
        let second = table(fleet, "status");
        assert_eq!((&second["state"], &second["rows"]), (&"failing".into(), &34.into()));
        started.start_node(committer, &[]);
        started.fleet.wait_healthy();
        assert_eq!(table(&started.fleet, "sync")["rows"], 34);
    }

    #[test]
    fn a_node_without_a_bucket_leaves_the_table_alone() {
        let mut started = TableFleet::start(1, &[]);
        started.fleet.ok("topic create orders --config table.enable=true --config retention.ms=1");
        started.fleet.ok("topic create plain --config retention.ms=1");
        started.fleet.ok("table sync orders");
        started.fleet.stop(1);
        started.fleet.launch("standalone", 1, &["--log-retention-check-interval-ms=100"]);
        let fleet = &started.fleet;
        ["orders", "plain"].into_iter().for_each(|topic| fleet.produce(topic, &lines(5)));
        assert!(fleet.fails("table status orders").contains("node 1 has no bucket"));
        assert!(fleet.fails("topic alter plain --set table.enable=true").contains("a table needs a bucket"));
        wait_until("the status names the table", || {
            fleet.status().to_string().contains("tables of orders are not written")
        });
        wait_until("the other topic's records expire", || fleet.ok("consume plain").is_empty());
        started.fleet.stop(1);
        started.start_node(1, &[]);
        assert_eq!(table(&started.fleet, "sync")["rows"], 5);
    }

    fn back_up(started: &mut TableFleet) -> TempDir {
        let backup = tempfile::tempdir().unwrap();
        started.fleet.stop(1);
        crate::stored_formats::copy(&started.fleet.data_dir(1), backup.path());
        started.start_node(1, &[]);
        backup
    }

    fn restore(started: &mut TableFleet, backup: &TempDir) {
        started.fleet.stop(1);
        std::fs::remove_dir_all(started.fleet.data_dir(1)).unwrap();
        crate::stored_formats::copy(backup.path(), &started.fleet.data_dir(1));
        started.start_node(1, &[]);
    }

    /// A restored node waits before it writes to the bucket.
    fn synced_after_a_restore(fleet: &Fleet) -> Value {
        wait_until("the table is written", || fleet.attempt("table sync orders").status.success());
        table(fleet, "status")
    }

    #[test]
    fn a_data_directory_from_a_backup_continues_the_later_table() {
        let mut started = TableFleet::start(1, &[]);
        let configs = "--config table.snapshot.retention.ms=0 --config table.orphan.grace.ms=1000";
        started.fleet.ok(&format!("topic create orders --config table.enable=true {configs}"));
        started.fleet.produce("orders", &lines(5));
        started.fleet.ok("table sync orders");
        // The backup has records of a leader epoch that its table does not have yet.
        started.fleet.stop(1);
        started.start_node(1, &[]);
        started.fleet.ok("table sync orders");
        started.fleet.produce("orders", &lines(4));
        let backup = back_up(&mut started);
        for _ in 0..3 {
            started.fleet.produce("orders", &lines(10));
            started.fleet.ok("table sync orders");
        }
        restore(&mut started, &backup);
        started.fleet.produce("orders", &lines(2));
        assert_eq!(synced_after_a_restore(&started.fleet)["rows"], 5 + 4 + 30 + 2);
    }

    /// Returns a node with a table of five rows.
    fn with_a_table() -> TableFleet {
        let started = TableFleet::start(1, &[]);
        started.fleet.ok("topic create orders --partitions 1 --config table.enable=true");
        started.fleet.produce("orders", &lines(5));
        assert_eq!(table(&started.fleet, "sync")["rows"], 5);
        started
    }

    #[test]
    fn a_restore_keeps_the_only_later_commit() {
        let mut started = with_a_table();
        let backup = back_up(&mut started);
        started.fleet.produce("orders", &lines(10));
        started.fleet.ok("table sync orders");
        restore(&mut started, &backup);
        started.fleet.produce("orders", "new\n");
        assert_eq!(synced_after_a_restore(&started.fleet)["rows"], 5 + 10 + 1);
    }

    #[test]
    fn a_restore_keeps_the_first_dead_letter() {
        let mut started = with_a_table();
        started.fleet.ok("topic alter orders --set message.timestamp.after.max.ms=9223372036854775807");
        let backup = back_up(&mut started);
        // The first is after the year 9999.
        for time in ["300000000000000", "now"] {
            started.fleet.produce(&format!("orders --timestamp {time}"), "later\n");
            started.fleet.ok("table sync orders");
        }
        restore(&mut started, &backup);
        let synced = synced_after_a_restore(&started.fleet);
        assert_eq!((&synced["rows"], &synced["dead_letters"]), (&6.into(), &1.into()));
    }

    #[test]
    fn records_after_a_restore_are_new_even_if_their_first_batch_is_the_same() {
        let mut started = with_a_table();
        let backup = back_up(&mut started);
        let replay = |fleet: &Fleet, next: &str| {
            fleet.produce("orders --timestamp 1700000000000", "first\n");
            synced_after_a_restore(fleet);
            fleet.produce("orders", next);
            table(fleet, "sync")["rows"].clone()
        };
        assert_eq!(replay(&started.fleet, "old\n"), 7);
        restore(&mut started, &backup);
        assert_eq!(replay(&started.fleet, "new\n"), 9);
    }

    #[test]
    fn a_table_that_is_paused_in_a_backup_has_its_later_state() {
        let mut started = with_a_table();
        started.fleet.ok("topic alter orders --set table.enable=false");
        let backup = back_up(&mut started);
        started.fleet.ok("topic alter orders --set table.enable=true");
        started.fleet.produce("orders", &lines(1));
        let later = table(&started.fleet, "sync")["metadata_location"].clone();
        restore(&mut started, &backup);
        wait_until("the catalog has it", || table(&started.fleet, "status")["metadata_location"] == later);
    }

    #[test]
    fn a_missing_data_file_is_reported_until_the_table_is_dropped() {
        let TableFleet { fleet, bucket: _bucket } = TableFleet::start(1, &[]);
        fleet.ok("topic create orders --config table.enable=true --config table.orphan.grace.ms=1000");
        fleet.produce("orders", &lines(5));
        let location = table(&fleet, "sync")["metadata_location"].as_str().unwrap().to_owned();
        let (directory, _) = location["file://".len()..].rsplit_once("/metadata/").unwrap();
        std::fs::remove_dir_all(format!("{directory}/data")).unwrap();
        wait_until("the status names the file", || {
            table(&fleet, "status")["problem"].to_string().contains(".parquet is missing")
        });
        fleet.ok("topic alter orders --unset table.orphan.grace.ms");
        fleet.ok("table drop orders");
        let rebuilt = table(&fleet, "sync");
        assert_eq!((&rebuilt["state"], &rebuilt["rows"]), (&"active".into(), &5.into()));
    }

    #[test]
    fn a_restored_topic_gets_a_new_table() {
        let TableFleet { fleet, bucket: _bucket } = TableFleet::start(1, &[]);
        fleet.ok("topic create orders --config table.enable=true --config remote.storage.enable=true");
        fleet.produce("orders", &lines(7));
        let before = table(&fleet, "sync");
        fleet.ok("storage sync");
        fleet.ok("topic delete orders");
        assert!(
            fleet.fails("topic restore orders --config table.enable=TRUE").contains("chronik topic alter")
        );
        let restored = fleet.attempt("topic restore orders");
        assert!(stderr(&restored).contains("the table of orders is not restored"), "{}", stderr(&restored));
        let after = table(&fleet, "sync");
        assert_eq!(after["rows"], 7);
        assert_ne!(after["metadata_location"], before["metadata_location"]);
    }

    #[test]
    fn tables_wait_for_the_upgrade_to_be_finalized() {
        let TableFleet { fleet, bucket: _bucket } = TableFleet::start(1, &["--features-upgrade=manual"]);
        fleet.ok("topic create orders");
        for words in [
            "topic alter orders --set table.enable=true",
            "topic create other --config table.partitioning=hour",
        ] {
            assert!(fleet.fails(words).contains("chronik cluster upgrade finalize"), "{words}");
        }
        fleet.ok("cluster upgrade finalize");
        fleet.ok("topic alter orders --set table.enable=true");
        assert_eq!(table(&fleet, "sync")["state"], "active");
    }

    #[test]
    fn invalid_catalog_settings_stop_the_start_without_showing_credentials() {
        for (flag, expected) in [
            ("--table-catalog-url=https://user:hunter2@127.0.0.1", "table.catalog.url is not an HTTP URL"),
            ("--table-catalog-client-id=chronik", "set table.catalog.url too"),
            ("--table-namespace=a/b", "table.namespace \"a/b\" is invalid"),
        ] {
            let output = run(&["standalone", "--ephemeral", "--listen=127.0.0.1:0", flag]);
            let errors = stderr(&output);
            assert!(
                !output.status.success() && errors.contains(expected) && !errors.contains("hunter2"),
                "{errors}"
            );
        }
    }
}
