//! The flags and the text output of `chronik link`.

use chronik_status::{LinkChanges, LinkStatus};
use clap::{Command, Parser, Subcommand};
use serde_json::{from_value, json};

use super::render;
use super::settings::LinkSettingArgs;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    settings: LinkSettingArgs,
}

fn command() -> Command {
    crate::AdminCommand::augment_subcommands(Command::new("chronik"))
}

fn changes(flags: &[&str]) -> anyhow::Result<LinkChanges> {
    Flags::try_parse_from([&["chronik"], flags].concat())?.settings.changes(None)
}

#[test]
fn the_examples_are_valid_commands() {
    for example in super::EXAMPLES.lines().filter_map(|line| line.split("  ").nth(1)) {
        let parsed = command().try_get_matches_from(example.replace('\'', "").split(' '));
        assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
    }
}

#[test]
fn mistakes_in_flags_are_explained() {
    for (words, expected) in [
        ("create old --topics *", "--from"),
        ("create old --from a:1 --topics orders|logs", "regular expressions are not supported"),
        ("promote old", "--topics"),
        ("promote old --topics=", "is a shell variable unset"),
        ("alter old --throttle fast", "such as 50MiB"),
        ("pause old/sync", "invalid link name"),
    ] {
        let parsed = command().try_get_matches_from(format!("chronik link {words}").split(' '));
        let error = parsed.unwrap_err().to_string();
        assert!(error.contains(expected), "{words}: {error}");
    }
}

#[test]
fn only_the_given_settings_change() {
    assert_eq!(changes(&[]).unwrap(), LinkChanges::default());
    let flags =
        ["--sync-acls", "--sync-offsets=false", "--groups=a, b*", "--exclude-topics=", "--throttle=1KiB/s"];
    let expected = json!({
        "sync_acls": true, "sync_offsets": false, "groups": ["a", "b*"], "exclude_topics": [],
        "throttle_bytes_per_second": 1024,
    });
    assert_eq!(changes(&flags).unwrap(), from_value::<LinkChanges>(expected).unwrap());
}

#[test]
fn the_address_comes_from_the_flag_or_the_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}bootstrap.servers=PLAINTEXT://a:1, b\r\n").unwrap();
    let config = format!("--source-config={}", file.path().display());
    assert_eq!(changes(&[&config]).unwrap().bootstrap_servers.unwrap(), "a:1,b:9092");
    assert_eq!(changes(&[&config, "--from=c:3"]).unwrap().bootstrap_servers.unwrap(), "c:3");
    for flag in ["--from=user:marked-secret@a:1", "--from=SASL_SSL://a:1"] {
        let error = changes(&[flag]).unwrap_err().to_string();
        assert!(error.contains("--source-config") && !error.contains("marked-secret"), "{error}");
    }
}

fn lagging() -> LinkStatus {
    let lag = json!({"records": 1200, "ms": 3000, "stale": true});
    let blocker = json!({"what": "group billing consumes orders at the source", "action": "move it"});
    let late = json!({"records": 2, "first_offsets": {"0": 7}, "producer_ids": [4]});
    let link = json!({
        "name": "old", "source_cluster_id": "abc", "bootstrap_servers": "kafka1:9092", "topics": ["*"],
        "groups": ["*"], "sync_offsets": true,
    });
    let status = json!({
        "link": link,
        "lag": lag,
        "topics": [
            {"topic": "logs", "state": "promoted", "partition_count": 1, "late_writes": late},
            {"topic": "orders", "partition_count": 6, "lag": lag, "source_write_age_ms": 2000, "blockers": [blocker]},
        ],
        "source_groups": [{"group": "billing", "members": 3, "clients": ["app@host"], "topics": ["orders"]}],
        "syncs": [{"kind": "offsets", "count": 4, "success_age_ms": 9000, "error": "timed out"}],
        "incomplete": ["node 2 did not respond"],
    });
    from_value(status).unwrap()
}

#[test]
fn the_status_shows_lag_clients_and_the_verdict() {
    let expected = "\
link old from cluster abc at kafka1:9092
topics *; groups *; mirrors are read-only

TOPIC   STATE      PARTITIONS  LAG     LAG-TIME  WRITTEN-AT-SOURCE  SAFE
logs    promoted   1           -       -         -                  -
orders  mirroring  6           >=1200  >=3 s     2 s ago            no

GROUP-AT-SOURCE  MEMBERS  TOPICS  CLIENTS
billing          3        orders  app@host and 2 more

SYNC     COUNT  LAST-SUCCESS
offsets  4      9 s ago

PARTIAL  node 2 did not respond
UNSAFE   group billing consumes orders at the source
         -> move it
MISSING  2 offsets are only at the source: logs-0 from offset 7 (producer ids: 4)
         -> unless they are only transaction markers, move the remaining producers, and copy the records with `chronik consume` and `chronik produce`

FAILING  offsets: timed out

lag at least 1,200 records, 3 s; NOT safe to promote
";
    assert_eq!(render::status(&lagging()), expected);
}

#[test]
fn text_of_a_source_cannot_control_the_terminal() {
    let (mut status, hostile) = (lagging(), "\x1b[2J\r".repeat(50));
    status.link.source_cluster_id = hostile.clone();
    status.source_groups[0].group = hostile.clone();
    status.topics[1].blockers[0].what = hostile;
    assert!(!(render::status(&status) + &render::progress(&status)).contains(['\x1b', '\r']));
    assert!(render::progress(&status).len() < 80);
}

#[test]
fn a_failover_never_claims_that_nothing_is_missing() {
    let partitions = json!([
        {"partition": 0, "end_offset": 9, "source_end_offset": 9, "missing_records": 0},
        {"partition": 1, "end_offset": 5, "aborted_transactions": [{"producer_id": 7, "first_offset": 3}]},
    ]);
    let response = json!({"topics": [{"topic": "orders", "state": "failed_over", "partitions": partitions}]});
    let expected = "\
PARTITION  END  SOURCE-END  MISSING
orders-0   9    9           >=0
orders-1   5    -           unknown

ABORTED  the transaction of producer 7 in orders-1, from offset 3

failed over orders
";
    assert_eq!(render::cutover(&from_value(response).unwrap()), expected);
}
