//! Generates the settings reference page.

use std::fmt::Write;

use crate::group::{GroupDefault, group_settings};
use crate::kafka::WITHOUT_EFFECT;
use crate::kafka_names::{KAFKA_DIFFERENCES, READ_AT_START, REFUSED, RENAMED};
use crate::node;
use crate::setting::{Chapter, Unit, UpdateMode, ValueType};
use crate::topic;

/// Topic settings that the metadata quorum uses to elect leaders, and what it uses without a topic's override or a
/// dynamic cluster-wide default. Its decisions must be the same on every node.
const DECIDED_BY_QUORUM: [(&str, &str); 2] = [
    ("min.insync.replicas", "or else the lowest value of all brokers"),
    ("unclean.leader.election.enable", "not a single node's file"),
];

/// Renders `docs/reference/settings.md`.
pub fn render_markdown() -> String {
    let mut page = String::from(HEAD);
    for chapter in Chapter::ALL.into_iter().filter(|chapter| *chapter != Chapter::Kafka) {
        let _ = write!(page, "\n## {}\n\n", chapter.title());
        page.push_str("| setting | type and range | default | description |\n|---|---|---|---|\n");
        for setting in node::settings().iter().filter(|setting| setting.chapter == chapter) {
            let mut doc = setting.doc.trim().to_owned();
            if let Some(topic) = setting.topic_setting {
                doc = format!("Default for the topic setting `{topic}`.");
                if let Some((_, otherwise)) = DECIDED_BY_QUORUM.iter().find(|(name, _)| *name == topic) {
                    let _ = write!(
                        doc,
                        " Leader elections use the topic's override or the dynamic cluster-wide default, {otherwise}."
                    );
                }
            }
            if setting.change == UpdateMode::Running && setting.topic_setting.is_none() {
                doc.push_str(" Dynamic.");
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
    page.push_str(GROUPS);
    for setting in group_settings() {
        let default = match setting.default {
            GroupDefault::Fixed("") => "none".to_owned(),
            GroupDefault::Fixed(text) | GroupDefault::Node(text) => format!("`{text}`"),
        };
        let kind = kind(setting.kind, setting.unit);
        let _ = writeln!(page, "| `{}` | {kind} | {default} | {} |", setting.name, setting.doc.trim());
    }
    kafka(&mut page);
    page
}

/// Renders the section on differences from Kafka's settings.
fn kafka(page: &mut String) {
    page.push_str(KAFKA);
    for renamed in RENAMED {
        let _ = writeln!(page, "| `{}` | `{}` | {} |", renamed.kafka, renamed.here, renamed.note);
    }
    page.push_str(DEFAULTS);
    for departure in KAFKA_DIFFERENCES {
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
        "| Defaults for topic settings that have no effect. | {} |",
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

fn kind(kind: ValueType, unit: Unit) -> String {
    let name = match kind {
        ValueType::Bool => return "true or false".to_owned(),
        ValueType::Short { .. } | ValueType::Int { .. } | ValueType::Long { .. } => "integer",
        ValueType::Double { .. } => "number",
        ValueType::Text => return "text".to_owned(),
        ValueType::Secret => return "secret text".to_owned(),
        ValueType::Choice(words) => return format!("`{}`", words.join("`, `")),
        ValueType::List([]) => return "list".to_owned(),
        ValueType::List(words) => return format!("list of `{}`", words.join("`, `")),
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

const HEAD: &str = "# Settings

This page is generated from the settings table in `crates/config`; do not edit it.

Every setting has three forms: `message.max.bytes` is the flag `--message-max-bytes`, the environment variable
`CHRONIK_MESSAGE_MAX_BYTES`, and the key `message.max.bytes` in the TOML file given by `--config` (or `CHRONIK_CONFIG`). In the file, names may be dotted,
quoted, or written as nested tables. Flags override the environment, which overrides the file, which overrides the default. `chronik config`
shows each value and its source. Settings marked *Dynamic* can be changed at runtime with an admin client; the other node settings require a restart.

**Unknown names** are errors in flags and in the file. So is an environment variable that resembles a setting. Any other variable that begins with `CHRONIK_` is
ignored with a warning, in the log and in `chronik config`, because it may belong to another program: Kubernetes sets such variables for a service of that name.
An empty variable is treated as unset.

**Units.** Plain numbers are in the unit shown in the table, as in Kafka. Sizes may be written as `64MiB`, `64Mi` or `64M` (powers of 1024), `64MB` (powers of 1000) or
`1.5GiB`, and durations as `500ms`, `5s`, `10min`, `2h`, `7d`, `2 weeks`, `6mo` or `1y`. A month has 30 days, and a year 365.
`6M` is ambiguous: it is rejected in retention times, and elsewhere means minutes, with a warning. The file may be UTF-8 or UTF-16, with Unix or Windows line endings.

## Listen addresses

| address | accepts connections |
|---|---|
| `127.0.0.1:9092` | from this machine only |
| `0.0.0.0:9092` | on all IPv4 addresses |
| `[::]:9092` | on all IPv6 and IPv4 addresses |
| `kafka.example.com:9092` | on every local address that the name resolves to |

`advertise` is the address that clients connect to, so it cannot be `0.0.0.0`. Both settings accept a `PLAINTEXT://` prefix. For multiple addresses with their own security
protocols, use [`listeners`](#listeners).
";

const KAFKA: &str = "
## Coming from Kafka

Settings that also exist in Kafka keep their name and meaning. `--config` also accepts Kafka's `server.properties`: a file that is named `*.properties` or sets
`process.roles` or `zookeeper.connect`, and has no quoted values, is read as Java properties. [Kafka's configuration](kafka-configuration.md) describes how such a
file, and the `KAFKA_*` variables of a container, are translated.

In TOML, flags and environment variables, these settings have a different name:

| Kafka | Chronik | notes |
|---|---|---|
";

const DEFAULTS: &str = "
These have a different default or range than in Kafka:

| setting | Kafka | Chronik default | reason |
|---|---|---|---|
";

const FIXED: &str = "
These are dynamic in Kafka, but read only at startup in Chronik:

| settings | reason |
|---|---|
";

const INERT: &str = "
These have no effect. They are accepted in the file, in the environment and from admin clients, which can also describe them. A node logs a warning at startup for each
one in its file or environment.

| reason | settings |
|---|---|
";

const NOT_TAKEN: &str = "
These are rejected, because they imply a feature that Chronik lacks:

| settings | reason |
|---|---|
";

const TOPICS: &str = "
## Topic settings

Set them with `chronik topic create --config NAME=VALUE`, `chronik topic alter`, or any Kafka admin client. Otherwise a topic uses the node's default, which comes from
the first setting in that column that is set.

| setting | type and range | default | node default | description |
|---|---|---|---|---|
";

const GROUPS: &str = "
## Group configs

Set them with `kafka-configs.sh --entity-type groups` or any Kafka admin client, also before the group exists. They do not apply to the classic protocol.
The node settings `group.*.min.*` and `group.*.max.*` bound them. At most 50,000 groups can have configs.

| config | type and range | default | description |
|---|---|---|---|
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
            let departs =
                usize::from(KAFKA_DIFFERENCES.iter().any(|departure| departure.name == setting.name));
            let own = usize::from(!setting.inert);
            assert_eq!(rows, own + same_name + departs, "{}", setting.name);
            assert!(page.contains(&format!("`{}`", setting.name)), "{}", setting.name);
        }
        assert!(page.lines().all(|line| !line.ends_with(' ')));
    }
}
