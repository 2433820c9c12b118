//! The table of a mirror topic.

use serde_json::Value;
use tempfile::TempDir;

use super::{Clusters, json, orders_by_offset, standalone};
use crate::fleet::{Fleet, wait_until};

/// Mirrors `orders` with a table that commits only when it is synced.
fn mirrored(link_flags: impl Fn(&Clusters, &TempDir) -> String) -> (Clusters, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let bucket = format!("--remote-storage-url=file://{}/bucket", folder.path().display());
    let clusters = Clusters::with_target(standalone(&[&bucket]));
    let (from, flags) = (clusters.source.address(1), link_flags(&clusters, &folder));
    clusters.target.ok(&format!("link create old --from {from} --topics orders {flags}"));
    clusters.wait_mirrored("orders");
    clusters.target.ok("topic alter orders --set table.enable=true --set table.commit.interval.ms=3600000");
    assert_eq!(synced(&clusters.target), [3, 0, 0]);
    (clusters, folder)
}

/// Returns the table's rows, dead letters and skipped offsets.
fn synced(fleet: &Fleet) -> [u64; 3] {
    let list: Value = json(fleet, "table sync orders");
    ["rows", "dead_letters", "skipped_offsets"].map(|name| list["tables"][0][name].as_u64().unwrap())
}

#[test]
fn a_mirror_keeps_what_its_table_lacks_and_the_table_continues_after_the_promotion() {
    let (Clusters { source, target }, folder) = mirrored(|_, _| "--sync-interval 200ms".to_owned());
    let trim_and_write = |offset: u32, value: &str| {
        source.ok(&format!("topic trim orders --to-offset {offset}"));
        source.produce("orders", value);
        wait_until("the mirror has the record", || orders_by_offset(&target).contains(&format!(":{value},")));
    };
    source.produce("orders", "d\n");
    wait_until("the mirror has the record", || orders_by_offset(&target).contains('d'));
    trim_and_write(4, "e");
    assert_eq!(synced(&target), [5, 0, 0]);
    wait_until("the mirror follows the source's start", || orders_by_offset(&target) == "4:e,");

    // Without a hold, and while the table cannot commit.
    target.ok("topic alter orders --set table.retention.hold.ms=0");
    let list: Value = json(&target, "table status orders");
    let file = &list["tables"][0]["metadata_location"].as_str().unwrap()["file://".len()..];
    std::fs::rename(file, folder.path().join("aside")).unwrap();
    trim_and_write(5, "f");
    trim_and_write(6, "g");
    wait_until("the hold ends", || orders_by_offset(&target) == "6:g,");
    std::fs::rename(folder.path().join("aside"), file).unwrap();
    assert_eq!(synced(&target), [6, 0, 1]);

    assert!(target.ok("link recopy old --topics orders").contains("deletes the table of orders"));
    target.ok("link promote old --topics orders --allow-active-producers");
    target.produce("orders", "h\n");
    assert_eq!(synced(&target), [7, 0, 1]);
}

fn syncing_schemas(clusters: &Clusters, folder: &TempDir) -> String {
    let path = folder.path().join("source.properties");
    std::fs::write(&path, format!("schema.registry.url=http://{}\n", clusters.source.address(1))).unwrap();
    format!("--sync-interval 1h --sync-schemas --source-config {}", path.display())
}

/// Produces the number 7 as a value of an Avro type.
fn produce_as(fleet: &Fleet, topic: &str, avro_type: &str) {
    let file = tempfile::NamedTempFile::with_suffix(".avsc").unwrap();
    std::fs::write(&file, format!("\"{avro_type}\"")).unwrap();
    fleet.produce(&format!("{topic} --value-schema-file {}", file.path().display()), "7\n");
}

fn wait_for_offset(mirror: &Fleet, offset: u64) {
    wait_until("the mirror has the record", || {
        mirror.ok("consume orders --format %o,").contains(&format!("{offset},"))
    });
}

#[test]
fn a_record_waits_for_its_schema() {
    let (Clusters { source, target }, _folder) = mirrored(syncing_schemas);
    produce_as(&source, "orders", "int");
    wait_for_offset(&target, 3);
    assert_eq!(synced(&target), [4, 0, 0]);
    produce_as(&source, "orders", "long");
    wait_for_offset(&target, 4);
    target.ok("link pause old");
    assert!(target.fails("table sync orders").contains("which its link has not copied: link old is paused"));
    target.ok("link resume old");
    assert_eq!(synced(&target), [5, 0, 0]);
}

#[test]
fn a_record_waits_while_its_own_schema_conflicts() {
    let (Clusters { source, target }, _folder) = mirrored(|clusters, folder| {
        clusters.target.ok("topic create first second");
        produce_as(&clusters.target, "first", "float");
        produce_as(&clusters.target, "second", "double");
        syncing_schemas(clusters, folder)
    });
    source.ok("topic create conflicting copied");
    for (topic, avro_type) in [("orders", "int"), ("conflicting", "long"), ("copied", "float")] {
        produce_as(&source, topic, avro_type);
    }
    wait_for_offset(&target, 3);
    assert!(target.fails("table sync orders").contains("2 of 3 schema versions cannot be copied"));
    target.ok("schema delete first-value");
    target.ok("schema delete first-value --permanent");
    assert_eq!(synced(&target), [4, 0, 0]);
}
