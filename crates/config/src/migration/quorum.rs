//! Translates Kafka's cluster membership: a KRaft quorum, or ZooKeeper.
//!
//! The voters' addresses are those of their controller listeners. Each voter therefore opens that listener as its
//! inter-broker listener, and `controller.quorum.voters` becomes `peers` unchanged. Other brokers join at these addresses.

use super::entry::KafkaEntry;
use super::translation::Translation;
use crate::address::{HostPort, Peer};
use crate::listener_config::{ListenerOverride, Protocol, key_of};
use crate::listener_text::split_name;
use crate::listeners;
use crate::node::NodeConfig;
use crate::report_entry::ReportOutcome;
use crate::settings::list;
use crate::sources::{Layer, SettingSource};
use crate::value::Value;

const INTER_BROKER: &str = "inter.broker.listener.name";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// Settings that show, if they exceed 1, that a cluster has several brokers.
const REPLICA_COUNTS: [&str; 4] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "min.insync.replicas",
];

/// The ids that the first broker of a cluster usually has. ZooKeeper generates ids from 1001.
const FIRST_IDS: [i32; 3] = [0, 1, 1001];

/// The entries that describe the cluster.
pub(super) struct KafkaQuorum {
    roles: Option<KafkaEntry>,
    /// Lists the voters as ID@HOST:PORT.
    voters: Option<KafkaEntry>,
    /// Lists controllers as HOST:PORT (KIP-853).
    bootstrap: Option<KafkaEntry>,
    zookeeper: Option<KafkaEntry>,
}

/// What the quorum makes of this node.
enum NodeRole<'a> {
    /// `peers` or `join` is set, so the quorum's addresses are not needed.
    Configured,
    /// The only node, as far as its settings show.
    Alone,
    /// The only voter, which other brokers may join.
    OnlyVoter(&'a KafkaEntry),
    Voter(&'a KafkaEntry, Vec<Peer>),
    Observer(&'a KafkaEntry, Vec<HostPort>),
}

impl KafkaQuorum {
    fn has_role(&self, role: &str) -> bool {
        self.roles.as_ref().is_some_and(|entry| entry.list().contains(&role))
    }

    fn is_controller_only(&self) -> bool {
        self.has_role("controller") && !self.has_role("broker")
    }

    fn is_broker_only(&self) -> bool {
        self.has_role("broker") && !self.has_role("controller")
    }

    /// Returns the entry that shows that other machines connect to this node even if `listeners` is not set.
    pub(super) fn needs_default_listener(&self) -> Option<&KafkaEntry> {
        self.zookeeper.as_ref().or(self.roles.as_ref().filter(|_| self.is_broker_only()))
    }
}

impl Translation<'_> {
    pub(super) fn take_quorum(&mut self) -> KafkaQuorum {
        let mut take = |name| {
            let entry = self.take(name)?;
            if entry.list().is_empty() {
                self.no_effect(&entry, "It is empty.");
                return None;
            }
            Some(entry)
        };
        let mut quorum = KafkaQuorum {
            roles: take("process.roles"),
            voters: take("controller.quorum.voters"),
            bootstrap: take("controller.quorum.bootstrap.servers"),
            zookeeper: take("zookeeper.connect"),
        };
        // Bitnami's variable for a dynamic quorum: ID@HOST:PORT:DIRECTORY for each voter.
        match take("initial.controllers") {
            Some(entry) if quorum.voters.is_some() => {
                self.no_effect(&entry, "Overridden by controller.quorum.voters.")
            }
            Some(entry) => {
                let voters = entry
                    .list()
                    .into_iter()
                    .map(|part| part.rsplit_once(':').map_or(part, |(voter, _)| voter));
                let value = voters.collect::<Vec<_>>().join(",");
                quorum.voters = Some(KafkaEntry { value, ..entry });
            }
            None => {}
        }
        quorum
    }

    fn role_in<'q>(&self, quorum: &'q KafkaQuorum) -> Result<NodeRole<'q>, (&'q KafkaEntry, String)> {
        let config = NodeConfig::from_settings(self.settings);
        if !config.peers.is_empty() || !config.join.is_empty() {
            return Ok(NodeRole::Configured);
        }
        if let Some(entry) = &quorum.voters {
            let voters: Result<Vec<Peer>, _> = entry.list().into_iter().map(Peer::parse).collect();
            let voters = voters.map_err(|problem| (entry, problem))?;
            let is_voter = voters.iter().any(|voter| voter.id == config.node_id);
            let id = config.node_id;
            return match (is_voter, quorum.is_broker_only()) {
                (false, true) => {
                    Ok(NodeRole::Observer(entry, voters.into_iter().map(|voter| voter.address).collect()))
                }
                (true, true) => Err((
                    entry,
                    format!(
                        "it lists this node ({id}), which is not a controller: give the broker another node.id"
                    ),
                )),
                (false, false) => Err((
                    entry,
                    format!(
                        "it does not list this node ({id}): add it as {id}@HOST:PORT, or set process.roles=broker"
                    ),
                )),
                (true, false) if voters.len() > 1 || quorum.is_controller_only() => {
                    Ok(NodeRole::Voter(entry, voters))
                }
                // A single node's file has always left the controller's port closed.
                (true, false) if entry.is_variable() && self.controller_listener().is_some() => {
                    Ok(NodeRole::OnlyVoter(entry))
                }
                (true, false) => Ok(NodeRole::Alone),
            };
        }
        if let Some(entry) = &quorum.bootstrap {
            let addresses: Result<Vec<HostPort>, _> = entry.list().into_iter().map(HostPort::parse).collect();
            let addresses = addresses.map_err(|problem| (entry, problem))?;
            return match addresses.as_slice() {
                _ if quorum.is_broker_only() => Ok(NodeRole::Observer(entry, addresses)),
                [own] if is_own_address(&config, own) && quorum.is_controller_only() => {
                    Ok(NodeRole::Voter(entry, vec![Peer { id: config.node_id, address: own.clone() }]))
                }
                [own] if is_own_address(&config, own) => Ok(NodeRole::Alone),
                _ => {
                    let voters: Vec<String> =
                        addresses.iter().map(|address| format!("ID@{address}")).collect();
                    let advice = format!(
                        "a new cluster needs the ids of its voters: on every node, set controller.quorum.voters={}, \
                         with each controller's node.id",
                        voters.join(",")
                    );
                    Err((entry, advice))
                }
            };
        }
        match &quorum.roles {
            Some(entry) if quorum.is_broker_only() || quorum.is_controller_only() => Err((
                entry,
                "the controllers are not listed: set controller.quorum.voters=ID@HOST:PORT,…".to_owned(),
            )),
            _ => Ok(NodeRole::Alone),
        }
    }

    /// Returns the controller listener that the other nodes connect to, if `listeners` has it.
    fn controller_listener(&self) -> Option<String> {
        let name = list(self.settings, "controller.listener.names").first()?.to_uppercase();
        self.protocols().iter().any(|(other, _)| *other == name).then_some(name)
    }

    /// Returns whether the node will open one of `listeners`.
    pub(super) fn is_opened(&self, listener: &str, quorum: &KafkaQuorum) -> bool {
        let is_voter = || matches!(self.role_in(quorum), Ok(NodeRole::Voter(..) | NodeRole::OnlyVoter(_)));
        !listeners::is_closed(self.settings, listener)
            || self.controller_listener().as_deref() == Some(listener) && is_voter()
    }

    pub(super) fn apply_quorum(&mut self, quorum: &KafkaQuorum) {
        if let Some(entry) = &quorum.roles {
            match entry.list().into_iter().find(|role| !["broker", "controller"].contains(role)) {
                Some(role) => {
                    self.reject(entry, &format!("unknown role {role:?}: expected broker, controller or both"))
                }
                None if quorum.is_controller_only() => self.apply(entry, "controller.only", "true"),
                None => self.report(entry, ReportOutcome::Applied, None, "The node hosts partitions."),
            }
        }
        let role = self.role_in(quorum);
        let used = match &role {
            Ok(NodeRole::Configured | NodeRole::Alone) => None,
            Ok(NodeRole::OnlyVoter(entry) | NodeRole::Voter(entry, _) | NodeRole::Observer(entry, _))
            | Err((entry, _)) => Some(&entry.source),
        };
        for entry in quorum.voters.iter().chain(&quorum.bootstrap).filter(|entry| Some(&entry.source) != used)
        {
            match role {
                Ok(NodeRole::Alone) => {
                    self.report(entry, ReportOutcome::Applied, None, "The node runs standalone.")
                }
                _ => self.no_effect(entry, "Another setting lists the nodes."),
            }
        }
        let join = |parts: Vec<String>| parts.join(",");
        match &role {
            Ok(NodeRole::Configured | NodeRole::Alone) => {}
            Ok(NodeRole::OnlyVoter(entry)) => self.serve_controller_listener(entry),
            Ok(NodeRole::Voter(entry, voters)) => {
                self.apply(entry, "peers", &join(voters.iter().map(ToString::to_string).collect()));
                self.serve_controller_listener(entry);
            }
            Ok(NodeRole::Observer(entry, addresses)) => {
                self.apply(entry, "join", &join(addresses.iter().map(ToString::to_string).collect()));
                if !self.is_set(INTER_BROKER) && self.protocols().iter().any(|(name, _)| name == "PLAINTEXT")
                {
                    self.apply(entry, INTER_BROKER, "PLAINTEXT");
                }
            }
            Err((entry, problem)) => self.reject(entry, problem),
        }
        if let Some(entry) = &quorum.zookeeper {
            match role {
                Ok(NodeRole::Alone) if quorum.roles.is_none() => self.check_zookeeper(entry),
                _ => self.no_effect(entry, "ZooKeeper is not used."),
            }
        }
        if matches!(role, Ok(NodeRole::Alone | NodeRole::OnlyVoter(_))) && quorum.zookeeper.is_none() {
            self.check_replica_counts();
        }
        if let (Ok(NodeRole::Configured), Some(entry)) =
            (&role, quorum.roles.as_ref().filter(|_| quorum.is_controller_only()))
        {
            self.serve_controller_listener(entry);
        }
        if let Ok(NodeRole::Voter(entry, _) | NodeRole::Observer(entry, _)) = role {
            self.check_cluster_secret(entry);
        }
        self.drop_unused_overrides();
    }

    /// Makes the controller listener the inter-broker listener.
    fn serve_controller_listener(&mut self, entry: &KafkaEntry) {
        let Some(controller) = self.controller_listener() else {
            return self.reject(entry, "this node is a controller, but `listeners` has no listener that is named first in controller.listener.names: add it");
        };
        let source = self.settings.source(INTER_BROKER).clone();
        let chosen = self.text(INTER_BROKER).map(|name| name.to_uppercase());
        if matches!(source, SettingSource::Flag | SettingSource::Environment) {
            if chosen.as_ref() != Some(&controller) {
                self.reject(entry, &format!("it has the addresses of the listener {controller}, but {INTER_BROKER} ({source}) names another: remove that setting, or set peers to that listener's addresses"));
            }
            return;
        }
        // Records now travel over this listener, and clients can connect to it. It must be as secure as the one that
        // Kafka uses for them.
        let others: Vec<_> = self.protocols().into_iter().filter(|(name, _)| *name != controller).collect();
        let default = others.iter().find(|(name, _)| name == "PLAINTEXT").or(others.first());
        let former = chosen.or(default.map(|(name, _)| name.clone())).unwrap_or(controller.clone());
        let protocol = self.protocol_of(&former);
        if self.protocol_of(&controller) == Protocol::Plaintext && protocol != Protocol::Plaintext {
            self.inherit_security(entry, &controller, &former, protocol);
        }
        self.settings
            .put_first(INTER_BROKER, Layer { source: entry.source.clone(), value: Value::Text(controller) });
        self.report(entry, ReportOutcome::Applied, Some(INTER_BROKER), "");
    }

    /// Gives the controller listener the protocol and the overrides of the listener `former`.
    fn inherit_security(&mut self, entry: &KafkaEntry, controller: &str, former: &str, protocol: Protocol) {
        let mut map: Vec<String> = list(self.settings, PROTOCOLS).to_vec();
        if map.is_empty() {
            map = self
                .protocols()
                .iter()
                .map(|(name, protocol)| format!("{name}:{}", protocol.name()))
                .collect();
        }
        map.retain(|part| part.split(':').next() != Some(controller));
        map.push(format!("{controller}:{}", protocol.name()));
        let source = if self.is_set(PROTOCOLS) { self.settings.source(PROTOCOLS) } else { &entry.source };
        self.settings.put_first(PROTOCOLS, Layer { source: source.clone(), value: Value::List(map) });
        let overrides = self.settings.of_listeners.iter().filter(|own| own.listener == key_of(former));
        let copies: Vec<_> =
            overrides.map(|own| ListenerOverride { listener: key_of(controller), ..own.clone() }).collect();
        self.settings.of_listeners.extend(copies);
        let note = format!(
            "The listener {controller} replaces {former} for replication, so it uses {} too.",
            protocol.name()
        );
        self.report(entry, ReportOutcome::Applied, None, &note);
    }

    /// Announces what the node reports at startup: a restricted inter-broker listener needs Chronik's own credentials.
    fn check_cluster_secret(&mut self, entry: &KafkaEntry) {
        let config = NodeConfig::from_settings(self.settings);
        let listener = config.inter_broker_listener_name.unwrap_or_default().to_uppercase();
        let has_acls = config.authorizer_class_name.is_some()
            && !config.super_users.0.contains(&chronik_access::Principal::anonymous());
        let has_credentials = config.cluster_secret_file.is_some() || !config.cluster_principals.0.is_empty();
        if !has_credentials && (has_acls || self.protocol_of(&listener) != Protocol::Plaintext) {
            self.review(entry, "the cluster restricts clients, so its nodes must authenticate, and do not start until they can: write the same random secret into a file on each node, and set cluster.secret.file to it");
        }
    }

    /// Warns about the replica counts that a single node cannot meet.
    fn check_replica_counts(&mut self) {
        if self.is_set("replication.followers") {
            return;
        }
        for name in REPLICA_COUNTS {
            let source = self.settings.source(name).clone();
            if let Some(&Value::Int(count @ 2..)) = self.settings.get(name)
                && matches!(source, SettingSource::File { .. } | SettingSource::KafkaVariable(_))
            {
                let entry = KafkaEntry { name: name.to_owned(), value: String::new(), source };
                let note = format!(
                    "it needs {count} brokers, but only this one is listed: unless others join, set it to 1"
                );
                self.review(&entry, &note);
            }
        }
    }

    /// ZooKeeper's clients do not know each other, so each broker would form a cluster of its own.
    fn check_zookeeper(&mut self, entry: &KafkaEntry) {
        let config = NodeConfig::from_settings(self.settings);
        let replicas = REPLICA_COUNTS.iter().find_map(|name| match self.settings.get(name) {
            Some(Value::Int(count @ 2..)) if self.is_set(name) => Some(format!("{name} is {count}")),
            _ => None,
        });
        let id =
            (!FIRST_IDS.contains(&config.node_id)).then(|| format!("the broker's id is {}", config.node_id));
        let first = self.protocols().into_iter().next().map(|(name, _)| name);
        let listener = config.inter_broker_listener_name.or(first).unwrap_or("listen".to_owned());
        let peers = if entry.is_variable() { "CHRONIK_PEERS" } else { "peers" };
        let remedy = format!(
            "set {peers}=ID@HOST:PORT,… on every broker, with each one's id and the address of its listener {listener}"
        );
        match replicas.or(id).filter(|_| config.replication_followers.is_empty()) {
            Some(evidence) => self.reject(entry, &format!(
                "ZooKeeper is not used, so this broker cannot find the others that it seems to have ({evidence}): \
                 {remedy}. If it is the only broker, remove this setting instead"
            )),
            None => self.review(entry, &format!(
                "ZooKeeper is not used, so this broker forms a cluster by itself. If there are other brokers, {remedy}"
            )),
        }
    }

    /// Nodes with different roles share settings, so a listener may be configured that this node does not open. The
    /// override of a listener that no setting names remains an error.
    fn drop_unused_overrides(&mut self) {
        let mapped = list(self.settings, PROTOCOLS).iter().filter_map(|part| part.split(':').next());
        let controllers = list(self.settings, "controller.listener.names").iter().map(String::as_str);
        let opened =
            self.protocols().into_iter().filter(|(name, _)| !listeners::is_closed(self.settings, name));
        let opened: Vec<String> = opened.map(|(name, _)| key_of(&name)).collect();
        let unused: Vec<String> =
            mapped.chain(controllers).map(key_of).filter(|key| !opened.contains(key)).collect();
        self.settings
            .of_listeners
            .retain(|own| own.layer.source <= SettingSource::Environment || !unused.contains(&own.listener));
    }
}

/// Whether `address` is that of one of this node's listeners. Names are not resolved.
fn is_own_address(config: &NodeConfig, address: &HostPort) -> bool {
    let own = || {
        let all = config.listeners.iter().chain(&config.advertised_listeners);
        all.filter_map(|part| split_name(part).1.rsplit_once(':'))
    };
    let is_host = |host: &str| host.trim_matches(['[', ']']).eq_ignore_ascii_case(&address.host);
    let is_loopback = matches!(address.host.as_str(), "localhost" | "127.0.0.1" | "::1");
    own().any(|(_, port)| port.parse() == Ok(address.port))
        && (is_loopback || own().any(|(host, _)| is_host(host)))
}
