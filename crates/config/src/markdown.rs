//! The reference of all settings, as a page of the documentation.

use std::fmt::Write;

use crate::kafka::WITHOUT_EFFECT;
use crate::kafka_names::{DEPARTURES, READ_AT_START, REFUSED, RENAMED};
use crate::node;
use crate::setting::{Change, Chapter, Kind, Unit};
use crate::topic;

/// Topic settings that the metadata quorum uses to elect leaders. Its decisions must be the same on every
/// node.
const DECIDED_BY_QUORUM: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];

/// The page `docs/reference/settings.md`.
pub fn render_markdown() -> String {
    let mut page = String::from(HEAD);
    for chapter in Chapter::ALL.into_iter().filter(|chapter| *chapter != Chapter::Kafka) {
        let _ = write!(page, "\n## {}\n\n", chapter.title());
        page.push_str("| setting | type and range | default | |\n|---|---|---|---|\n");
        for setting in node::settings().iter().filter(|setting| setting.chapter == chapter) {
            let mut doc = setting.doc.trim().to_owned();
            if let Some(topic) = setting.topic_setting {
                doc = format!("Default of the topic setting `{topic}`.");
                if DECIDED_BY_QUORUM.contains(&topic) {
                    doc.push_str(
                        " Elections go by the topic's own setting, or by the default that was altered for all nodes, not by one node's file.",
                    );
                }
            }
            if setting.change == Change::Running && setting.topic_setting.is_none() {
                doc.push_str(" Can be altered while the node runs.");
            }
            let default = setting.default.filter(|text| !text.is_empty());
            let default = default.map_or("none".to_owned(), |text| format!("`{text}`"));
            let _ = writeln!(
                page,
                "| `{}` | {} | {default} | {doc} |",
                setting.name,
                kind(setting.kind, setting.unit)
            );
        }
    }
    page.push_str(TOPICS);
    for setting in topic::topic_settings() {
        let defaults =
            setting.defaults.iter().map(|default| format!("`{}`", default.name)).collect::<Vec<_>>();
        let _ = writeln!(
            page,
            "| `{}` | {} | `{}` | {} | {} |",
            setting.name,
            kind(setting.kind, setting.unit),
            setting.fallback,
            defaults.join(", "),
            setting.doc.trim()
        );
    }
    kafka(&mut page);
    page
}

/// The part for people who know Kafka's settings.
fn kafka(page: &mut String) {
    page.push_str(KAFKA);
    for renamed in RENAMED {
        let _ = writeln!(page, "| `{}` | `{}` | {} |", renamed.kafka, renamed.here, renamed.note);
    }
    page.push_str(DEFAULTS);
    for departure in DEPARTURES {
        let here = node::setting(departure.name).and_then(|setting| setting.default).unwrap_or("none");
        let _ =
            writeln!(page, "| `{}` | {} | `{here}` | {} |", departure.name, departure.kafka, departure.why);
    }
    page.push_str(FIXED);
    for (settings, why) in READ_AT_START {
        let _ = writeln!(page, "| {} | {why} |", names(settings.iter().copied()));
    }
    page.push_str(INERT);
    let defaults = node::settings().iter().filter(|setting| setting.inert && setting.topic_setting.is_some());
    let _ = writeln!(
        page,
        "| Defaults of topic settings that have no effect. | {} |",
        names(defaults.map(|setting| setting.name))
    );
    for ignored in WITHOUT_EFFECT {
        let _ =
            writeln!(page, "| {} | {} |", ignored.why, names(ignored.settings().map(|setting| setting.name)));
    }
    page.push_str(NOT_TAKEN);
    for (beginnings, why) in REFUSED {
        let _ = writeln!(page, "| {} | {why} |", names(beginnings.iter().copied()));
    }
}

fn names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let written = |name: &str| if name.ends_with('.') { format!("`{name}*`") } else { format!("`{name}`") };
    names.map(written).collect::<Vec<_>>().join(", ")
}

fn kind(kind: Kind, unit: Unit) -> String {
    let name = match kind {
        Kind::Bool => return "true or false".to_owned(),
        Kind::Short { .. } | Kind::Int { .. } | Kind::Long { .. } => "whole number",
        Kind::Double { .. } => "number",
        Kind::Text => return "text".to_owned(),
        Kind::Secret => return "secret text".to_owned(),
        Kind::Choice(words) => return format!("`{}`", words.join("`, `")),
        Kind::List([]) => return "list".to_owned(),
        Kind::List(words) => return format!("list of `{}`", words.join("`, `")),
    };
    let unit = match unit.to_string() {
        unit if unit.is_empty() => unit,
        unit => format!(" ({unit})"),
    };
    match kind.range() {
        Some(range) => format!("{name}{unit}, {range}"),
        None => format!("{name}{unit}"),
    }
}

const HEAD: &str = "# Configuration

This page is generated from the table of settings in `crates/config`; do not edit it.

Every setting has one name in three forms: `message.max.bytes` is the flag `--message-max-bytes`, the environment variable
`CHRONIK_MESSAGE_MAX_BYTES`, and the key `message.max.bytes` in the TOML file of `--config` (or `CHRONIK_CONFIG`). In the file, names may have dots or
quotes, or be nested tables. Flags have priority over the environment, the environment over the file, and the file over the default. `chronik config`
shows each value and its source.

**Unknown names** of flags and in the file are errors. So is a variable that resembles a setting. Any other variable that begins with `CHRONIK_` is ignored
with a warning, in the log and in `chronik config`, because it may belong to another program: Kubernetes sets such variables for a service of that name.
An empty variable counts as not set.

**Units.** Plain numbers are in the unit of the table, as in Kafka. Sizes may be written as `64MiB`, `64Mi` or `64M` (1024 each), `64MB` (1000 each) or
`1.5GiB`, times as `500ms`, `5s`, `10min`, `2h`, `7d` or `2 weeks`. The file may be in UTF-8 or UTF-16, with line ends of Unix or Windows.

## Where to listen

| address | who can connect |
|---|---|
| `127.0.0.1:9092` | this machine |
| `0.0.0.0:9092` | every machine that reaches this one, by IPv4 |
| `[::]:9092` | the same, by IPv6 and IPv4 |
| `kafka.example.com:9092` | by every address that the name has on this machine |

`advertise` is the address that clients are told to connect to, so it can't be `0.0.0.0`. Both may have `PLAINTEXT://` in front. Several addresses with rules of their own are in
`listeners`: see [operations](operations.md#an-inner-and-an-outer-network).
";

const KAFKA: &str = "
## Coming from Kafka

Settings that Kafka also has keep their name and their meaning. `--config` also accepts Kafka's `server.properties`: a file that is named `*.properties` or sets
`process.roles`, and has no quoted values, is read as Java properties.

| the file is of | result |
|---|---|
| a single KRaft node | `chronik standalone --config server.properties` runs it. `log.dirs` must not hold Kafka's data. Controller listeners are not opened |
| a node of a KRaft cluster | the start is refused with the `peers` line to add. With that line, `chronik raft-cluster` runs it |
| a dedicated controller | the start is refused: the brokers are the voters here |

In TOML, flags and variables, these settings have another name:

| Kafka | here | |
|---|---|---|
";

const DEFAULTS: &str = "
These have another default or range than in Kafka:

| setting | Kafka | default here | why |
|---|---|---|---|
";

const FIXED: &str = "
Kafka can alter these while a node runs. Here they are read when it starts:

| settings | why |
|---|---|
";

const INERT: &str = "
These have no effect. They are accepted in the file, in the environment and from admin clients, which also see them. A node that has one in its file or environment
logs that at the start.

| why | settings |
|---|---|
";

const NOT_TAKEN: &str = "
These are refused, because they would promise something that is missing here:

| settings | why |
|---|---|
";

const TOPICS: &str = "
## Topic settings

Set them with `chronik topic create --config NAME=VALUE`, `chronik topic alter`, or any Kafka admin client. Otherwise a topic has the node's default. It comes from
the first of the settings in the column that is set.

| setting | type and range | default | the node's default | |
|---|---|---|---|---|
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_on_the_page_once() {
        let page = render_markdown();
        for setting in node::settings() {
            let row = format!("\n| `{}` |", setting.name);
            let rows = page.matches(&row).count();
            let same_name = usize::from(topic::topic_setting(setting.name).is_some());
            let departs = usize::from(DEPARTURES.iter().any(|departure| departure.name == setting.name));
            let own = usize::from(!setting.inert);
            assert_eq!(rows, own + same_name + departs, "{}", setting.name);
            assert!(page.contains(&format!("`{}`", setting.name)), "{}", setting.name);
        }
        assert!(page.lines().all(|line| !line.ends_with(' ')));
    }
}
