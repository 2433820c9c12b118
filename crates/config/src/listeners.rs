//! A node's listeners: the single address in `listen`, or several in `listeners`, as in Kafka. Each has its own bind
//! address and advertised address, and may have its own security protocol.

use crate::error::ConfigError;
use crate::listener_config::{ListenerConfig, PLAINTEXT, Protocol};
use crate::listener_text::split_name;
use crate::settings::{Settings, list};
use crate::sources::{Layer, SettingSource};
use crate::value::Value;

impl Settings {
    /// Returns the node's listeners. The first is the main one, which nodes without listener support advertise to
    /// clients.
    pub fn listeners(&self) -> &[ListenerConfig] {
        &self.listeners
    }

    /// Returns the inter-broker listener.
    pub fn listener_of_nodes(&self) -> Option<&ListenerConfig> {
        self.listeners.iter().find(|listener| listener.is_for_nodes)
    }

    /// Returns the names of Kafka controller listeners, which are not opened.
    pub(crate) fn unopened_listeners(&self) -> impl Iterator<Item = String> {
        let names = list(self, "listeners").iter().filter_map(|part| split_name(part).0);
        names.filter(|name| is_closed(self, name))
    }
}

/// Resolves the listeners, and sets `listen` and `advertise` from the main one.
pub(crate) fn settle(settings: &mut Settings) -> Vec<ConfigError> {
    let found = match list(settings, "listeners") {
        [] => alone(settings).map(|listener| vec![listener]),
        _ => several(settings),
    };
    let listeners = match found.and_then(|found| own_settings_fit(settings, &found).map(|()| found)) {
        Ok(listeners) => listeners,
        Err(problem) => return vec![ConfigError::conflict(problem)],
    };
    if let Some(main) = listeners.first() {
        let same = [
            ("listeners", "listen", Some(&main.listen)),
            ("advertised.listeners", "advertise", main.advertise.as_ref()),
        ];
        for (from, to, address) in same {
            let value = address.cloned().map(Value::Text);
            if let Some(value) = value.filter(|value| settings.get(to) != Some(value)) {
                settings.put(to, Layer { source: settings.source(from).clone(), value });
            }
        }
    }
    settings.listeners = listeners;
    Vec::new()
}

/// Returns whether a listener is a Kafka controller listener.
fn is_controllers(settings: &Settings, name: &str) -> bool {
    list(settings, "controller.listener.names").iter().any(|other| other.eq_ignore_ascii_case(name))
}

/// Returns whether a listener stays closed: a controller listener does, unless it is the inter-broker listener.
pub(crate) fn is_closed(settings: &Settings, name: &str) -> bool {
    let chosen = settings.get("inter.broker.listener.name");
    is_controllers(settings, name)
        && !chosen.is_some_and(|chosen| chosen.to_string().eq_ignore_ascii_case(name))
}

/// Formats a setting for messages: its name, value and source.
fn quoted(settings: &Settings, name: &str) -> String {
    let value = settings.get(name).map(ToString::to_string).unwrap_or_default();
    format!("{name} = {value} ({})", settings.source(name))
}

/// Checks that `name` takes precedence over its alternative `other`: `other` must be unset or come from a
/// lower-priority source.
fn goes_before(settings: &Settings, name: &str, other: &str) -> Result<(), String> {
    let rank = |source: &SettingSource| match source {
        SettingSource::DynamicNode | SettingSource::DynamicCluster | SettingSource::Flag => 0,
        SettingSource::Environment => 1,
        SettingSource::KafkaVariable(_) => 2,
        SettingSource::File { .. } => 3,
        SettingSource::MemoryLimit(_) | SettingSource::Default => 4,
    };
    if rank(settings.source(name)) < rank(settings.source(other)) {
        return Ok(());
    }
    Err(format!(
        "{} and {} configure the same thing: remove one of them",
        quoted(settings, other),
        quoted(settings, name)
    ))
}

/// Returns the single listener defined by `listen`.
fn alone(settings: &Settings) -> Result<ListenerConfig, String> {
    if settings.source("listener.security.protocol.map") != &SettingSource::Default {
        return Err(format!(
            "{} requires `listeners`, which is not set: set it, or use security and tls.required instead",
            quoted(settings, "listener.security.protocol.map")
        ));
    }
    let text = |name| settings.get(name).map(ToString::to_string);
    let advertise = match list(settings, "advertised.listeners") {
        [] => text("advertise"),
        [one] if matches!(split_name(one).0.as_deref(), None | Some(PLAINTEXT)) => {
            goes_before(settings, "advertised.listeners", "advertise")?;
            Some(split_name(one).1.to_owned())
        }
        _ => {
            return Err(format!(
                "{} refers to named listeners, but only {} is set: define the same names in `listeners`",
                quoted(settings, "advertised.listeners"),
                quoted(settings, "listen")
            ));
        }
    };
    let listen = text("listen").unwrap_or_default();
    Ok(ListenerConfig { name: None, listen, advertise, protocol: None, is_for_nodes: true })
}

/// Returns the listeners in `listeners`, except those that stay closed.
fn several(settings: &Settings) -> Result<Vec<ListenerConfig>, String> {
    goes_before(settings, "listeners", "listen")?;
    let listeners = quoted(settings, "listeners");
    let mut found: Vec<ListenerConfig> = Vec::new();
    for part in list(settings, "listeners") {
        let (name, listen) = split_name(part);
        if name.as_deref().is_some_and(|name| is_closed(settings, name)) {
            continue;
        }
        let protocol = name.as_deref().map_or(Ok(None), |name| protocol_of(settings, name))?;
        let listener = ListenerConfig {
            name,
            listen: listen.to_owned(),
            advertise: None,
            protocol,
            is_for_nodes: false,
        };
        if let Some(other) = found.iter().find(|other| other.name == listener.name) {
            return Err(match &listener.name {
                Some(name) => format!(
                    "listeners has two entries named {name}, at {} and {}: rename one of them",
                    other.listen, listener.listen
                ),
                None => {
                    format!("{listeners}: with multiple listeners, each needs a name, as in INNER://{listen}")
                }
            });
        }
        if let Some(other) = found.iter().find(|other| overlap(other, &listener)) {
            return Err(format!(
                "the listeners {} ({}) and {} ({}) have the same address: give one of them another port",
                other.title(),
                other.listen,
                listener.title(),
                listener.listen
            ));
        }
        found.push(listener);
    }
    if found.len() > 1 && found.iter().any(|listener| listener.name.is_none()) {
        return Err(format!("{listeners}: with multiple listeners, each needs a name, as in INNER://:9092"));
    }
    // A controller listener is not meant for clients, so it is the main one only if there is no other.
    found.sort_by_key(|listener| listener.name.as_deref().is_some_and(|name| is_controllers(settings, name)));
    advertise(settings, &mut found)?;
    choose_for_nodes(settings, &mut found)?;
    Ok(found)
}

/// Returns the security protocol of the listener with this name.
pub(crate) fn protocol_of(settings: &Settings, name: &str) -> Result<Option<Protocol>, String> {
    let mut map =
        list(settings, "listener.security.protocol.map").iter().filter_map(|one| one.split_once(':'));
    match (map.find(|(named, _)| *named == name), Protocol::parse(name)) {
        (Some((_, protocol)), _) => Ok(Protocol::parse(protocol)),
        // This name was accepted before multiple listeners existed, and followed `security`: it must not open a port
        // that was secured.
        (None, Some(Protocol::Plaintext)) => Ok(None),
        (None, Some(protocol)) => Ok(Some(protocol)),
        (None, None) if settings.source("listener.security.protocol.map") == &SettingSource::Default => {
            Ok(None)
        }
        (None, None) => Err(format!(
            "the listener {name} has no protocol in {}: add {name}:SASL_SSL, or another protocol",
            quoted(settings, "listener.security.protocol.map")
        )),
    }
}

/// Returns whether two listeners certainly bind the same address and port. Names are not resolved.
fn overlap(one: &ListenerConfig, other: &ListenerConfig) -> bool {
    let host =
        |listener: &ListenerConfig| listener.listen.rsplit_once(':').map(|(host, _)| host.to_lowercase());
    let (Some(a), Some(b)) = (host(one), host(other)) else { return false };
    let is_ipv4 = |host: &str| host.parse::<core::net::Ipv4Addr>().is_ok();
    let covers = |all: &str, host: &str| all == "[::]" || (all == "0.0.0.0" && is_ipv4(host));
    one.port() == other.port() && one.port() != Some(0) && (a == b || covers(&a, &b) || covers(&b, &a))
}

fn names(listeners: &[ListenerConfig]) -> String {
    listeners.iter().map(ListenerConfig::title).collect::<Vec<_>>().join(", ")
}

/// Assigns each listener its advertised address.
fn advertise(settings: &Settings, listeners: &mut [ListenerConfig]) -> Result<(), String> {
    let known = names(listeners);
    for part in list(settings, "advertised.listeners") {
        let (name, address) = split_name(part);
        let is_alone = listeners.len() == 1;
        if name.as_deref().is_some_and(|name| is_closed(settings, name)) {
            continue;
        }
        let found = listeners.iter_mut().find(|listener| listener.name == name || is_alone && name.is_none());
        let Some(listener) = found else {
            return Err(format!(
                "advertised.listeners has {part} ({}), but `listeners` has only {known}: use one of \
                 these names, or add the listener",
                settings.source("advertised.listeners")
            ));
        };
        if let Some(other) = &listener.advertise {
            return Err(format!(
                "advertised.listeners has two addresses for {}: {other} and {address}",
                listener.title()
            ));
        }
        listener.advertise = Some(address.to_owned());
    }
    let Some(main) = listeners.first_mut() else { return Ok(()) };
    match (&main.advertise, settings.get("advertise")) {
        (Some(_), Some(_)) => goes_before(settings, "advertised.listeners", "advertise")?,
        (None, Some(address)) => main.advertise = Some(address.to_string()),
        _ => {}
    }
    Ok(())
}

/// Marks the inter-broker listener.
fn choose_for_nodes(settings: &Settings, listeners: &mut [ListenerConfig]) -> Result<(), String> {
    let known = names(listeners);
    let wanted = settings.get("inter.broker.listener.name").map(|name| name.to_string().to_uppercase());
    let found = match &wanted {
        Some(_) => listeners.iter_mut().find(|listener| listener.name == wanted),
        None => listeners.first_mut(),
    };
    match found {
        Some(listener) => listener.is_for_nodes = true,
        None if known.is_empty() => {
            return Err(format!(
                "{} has only listeners named in {}, which are not opened: add one for clients and \
                 inter-broker traffic",
                quoted(settings, "listeners"),
                quoted(settings, "controller.listener.names")
            ));
        }
        None => {
            return Err(format!(
                "{} is not one of the listeners {known}: use one of these names, or add it to `listeners`",
                quoted(settings, "inter.broker.listener.name")
            ));
        }
    }
    Ok(())
}

/// Checks that per-listener settings refer to existing listeners.
fn own_settings_fit(settings: &Settings, listeners: &[ListenerConfig]) -> Result<(), String> {
    let is_known = |key: &str| {
        listeners
            .iter()
            .filter_map(|listener| listener.name.as_deref())
            .any(|name| crate::listener_config::key_of(name) == key)
    };
    match settings.of_listeners.iter().find(|own| !is_known(&own.listener)) {
        Some(own) => Err(format!(
            "{} ({}) refers to an unknown listener: `listeners` has {}",
            own.title(),
            own.layer.source,
            if list(settings, "listeners").is_empty() { "none".to_owned() } else { names(listeners) }
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigErrors, Mode, Sources};

    fn load(pairs: &[(&str, &str)]) -> Result<Settings, ConfigErrors> {
        Settings::from_pairs(pairs)
    }

    fn refused(pairs: &[(&str, &str)], parts: &[&str]) {
        let error = load(pairs).unwrap_err().to_string();
        assert!(parts.iter().all(|part| error.contains(part)) && !error.contains('\n'), "{pairs:?}: {error}");
    }

    /// Formats each listener as NAME LISTEN ADVERTISE PROTOCOL, with a star for the inter-broker listener.
    fn found(pairs: &[(&str, &str)]) -> Vec<String> {
        let settings = load(pairs).unwrap();
        let shown = settings.listeners().iter().map(|listener| {
            let advertise = listener.advertise.as_deref().unwrap_or("-");
            let protocol = listener.protocol.map_or("-", Protocol::name);
            let star = if listener.is_for_nodes { "*" } else { "" };
            format!("{}{star} {} {advertise} {protocol}", listener.title(), listener.listen)
        });
        shown.collect()
    }

    #[test]
    fn listeners_are_read_as_people_type_them() {
        assert_eq!(found(&[]), ["listen* 127.0.0.1:9092 - -"]);
        assert_eq!(found(&[("listeners", "0.0.0.0:9092")]), ["listen* 0.0.0.0:9092 - -"]);
        assert_eq!(found(&[("listeners", "PLAINTEXT://:9092")]), ["PLAINTEXT* [::]:9092 - -"]);
        assert_eq!(
            found(&[
                ("listeners", " inner://10.0.0.1:9092 , OUTER://*:9094/"),
                ("advertised.listeners", "outer://Kafka.example.com:9094"),
                ("listener.security.protocol.map", "INNER:plaintext, outer:SASL_SSL,OTHER:SSL"),
            ]),
            ["INNER* 10.0.0.1:9092 - PLAINTEXT", "OUTER [::]:9094 Kafka.example.com:9094 SASL_SSL"]
        );
        assert_eq!(
            found(&[
                ("listeners", "PLAINTEXT://[::1]:0,SASL_SSL://a:0,MINE://a:0"),
                ("security", "required")
            ]),
            ["PLAINTEXT* [::1]:0 - -", "SASL_SSL a:0 - SASL_SSL", "MINE a:0 - -"]
        );
    }

    #[test]
    fn the_file_of_a_kraft_node_has_listeners_of_controllers() {
        let kraft = [
            ("listeners", "CONTROLLER://:9093,BROKER://:9092,CLIENT://:9094"),
            ("advertised.listeners", "BROKER://a:9092,CONTROLLER://a:9093,CLIENT://b:9094"),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "Broker"),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,BROKER:PLAINTEXT,CLIENT:SSL"),
        ];
        let warnings = load(&kraft).unwrap().warnings();
        assert!(warnings.len() == 1 && warnings[0].contains("CONTROLLER is not opened"), "{warnings:?}");
        assert_eq!(found(&kraft), ["BROKER* [::]:9092 a:9092 PLAINTEXT", "CLIENT [::]:9094 b:9094 SSL"]);
        refused(
            &kraft[..1]
                .iter()
                .chain(&[("controller.listener.names", "controller,broker,client")])
                .copied()
                .collect::<Vec<_>>(),
            &["not opened"],
        );
    }

    #[test]
    fn the_main_listener_is_also_known_by_the_names_for_one() {
        let settings =
            load(&[("listeners", "A://a:1,B://b:2"), ("advertised.listeners", "A://c:3")]).unwrap();
        let text = |name| settings.get(name).unwrap().to_string();
        assert_eq!((text("listen"), text("advertise")), ("a:1".to_owned(), "c:3".to_owned()));
        assert_eq!(found(&[("advertised.listeners", "PLAINTEXT://a:1")]), ["listen* 127.0.0.1:9092 a:1 -"]);
        assert_eq!(found(&[("listeners", "A://a:1"), ("advertise", "b:2")]), ["A* a:1 b:2 -"]);
        // A flag overrides the file.
        let with_file = |flag: (&str, &str), file: &str| {
            let flags = vec![(flag.0.to_owned(), flag.1.to_owned())];
            let file = Some(("f".to_owned(), file.to_owned()));
            Settings::load(&Sources { flags, file, mode: Some(Mode::Standalone), ..Sources::default() })
        };
        let over = with_file(("listeners", "a:1"), "listen = \"b:2\"").unwrap();
        assert_eq!(over.listeners()[0].listen, "a:1");
        let both = with_file(("listen", "a:1"), "\nlisteners = \"B://b:2\"").unwrap_err().to_string();
        assert_eq!(
            both,
            "listen = a:1 (flag) and listeners = B://b:2 (f:2) configure the same thing: remove one of them"
        );
    }

    #[test]
    fn conflicts_name_both_settings() {
        let two = ("listeners", "INNER://0.0.0.0:9092,OUTER://0.0.0.0:9094");
        refused(&[("listeners", "A://a:1,a://b:2")], &["two entries named A", "a:1 and b:2"]);
        refused(
            &[("listeners", "A://0.0.0.0:1,B://10.0.0.1:1")],
            &["A (0.0.0.0:1)", "B (10.0.0.1:1)", "another port"],
        );
        refused(&[("listeners", "A://:1,B://b:1")], &["A ([::]:1)", "B (b:1)"]);
        refused(&[("listeners", "a:1,b:2")], &["needs a name"]);
        refused(&[("listeners", "A://a")], &["\"A://a\" is not NAME://HOST:PORT", "use a:9092"]);
        refused(&[("listeners", "://a:1")], &["the name is missing"]);
        refused(&[two, ("advertised.listeners", "OTHER://a:1")], &["OTHER://a:1 (flag)", "INNER, OUTER"]);
        refused(
            &[two, ("advertised.listeners", "OUTER://0.0.0.0:1")],
            &["at which this machine is reachable"],
        );
        refused(&[two, ("inter.broker.listener.name", "OTHER")], &["= OTHER (flag)", "INNER, OUTER"]);
        refused(
            &[two, ("listener.security.protocol.map", "INNER:PLAINTEXT")],
            &["OUTER has no protocol", "add OUTER:SASL_SSL"],
        );
        refused(&[two, ("listener.security.protocol.map", "INNER")], &["the protocol is missing"]);
        refused(
            &[two, ("listener.security.protocol.map", "INNER:TLS")],
            &["PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"],
        );
        refused(
            &[two, ("listener.security.protocol.map", "A:SSL,a:PLAINTEXT")],
            &["A has two protocols, SSL and PLAINTEXT"],
        );
        refused(&[("listener.security.protocol.map", "A:SSL")], &["`listeners`, which is not set"]);
        refused(&[("advertised.listeners", "OUTER://a:1")], &["OUTER://a:1", "listen = 127.0.0.1:9092"]);
    }
}
