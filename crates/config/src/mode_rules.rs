//! Derives a node's mode, and checks the settings that are valid in each mode.

use crate::address::{HostPort, Peer};
use crate::error::{ConfigError, ConfigErrors};
use crate::listener_config::ListenerConfig;
use crate::mode::Mode;
use crate::node::NodeConfig;
use crate::settings::Settings;
use crate::sources::SettingSource;

/// More voters than this slow down every metadata change without making the cluster safer.
const VOTERS_SENSIBLE_MAX: usize = 7;

/// The maximum automatic replication factor in a Raft cluster: any one node may fail while another is being repaired.
const AUTO_REPLICAS_MAX: usize = 3;

/// Validates the settings for this mode.
pub(crate) fn check(mode: Mode, settings: &Settings) -> Vec<ConfigError> {
    let config = NodeConfig::from_settings(settings);
    let mut errors = Vec::new();
    let mut error = |message: String| errors.push(ConfigError::conflict(message));
    let own_port = settings.listener_of_nodes().and_then(ListenerConfig::port);
    match mode {
        Mode::Standalone => {
            if !config.peers.is_empty() {
                error(format!(
                    "peers ({}) is for `chronik raft-cluster` or `chronik start`; list the followers of a \
                     standalone node in replication.followers",
                    settings.source("peers")
                ));
            }
            if !config.join.is_empty() && !config.replication_followers.is_empty() {
                error(
                    "join and replication.followers are both set: a follower cannot have followers; \
                     list all of them on the leader"
                        .to_owned(),
                );
            }
        }
        Mode::RaftCluster => {
            if !config.replication_followers.is_empty() {
                error(format!(
                    "replication.followers ({}) is for `chronik standalone`; in a raft cluster every \
                     node hosts replicas, according to default.replication.factor",
                    settings.source("replication.followers")
                ));
            }
            match (config.peers.is_empty(), config.join.is_empty()) {
                (true, true) => error(
                    "a raft cluster needs peers or join: --peers 1@HOST:PORT,2@HOST:PORT,3@HOST:PORT \
                     lists the voters, including this node; --join HOST:PORT joins that node's cluster \
                     as an observer"
                        .to_owned(),
                ),
                (false, false) => error(
                    "peers and join are both set: set peers on a voter, and join on an observer".to_owned(),
                ),
                (false, true) => check_peers_hold_node(settings, &config, own_port, &mut error),
                (true, false) => {}
            }
            if settings.source("node.id") == &SettingSource::Default
                && !(config.peers.len() == 1 && config.peers.iter().all(|peer| peer.id == config.node_id))
            {
                error(
                    "node.id is not set: give each node of the cluster a unique id, for example \
                     --node-id 1"
                        .to_owned(),
                );
            }
        }
    }
    let is_this_node = |address: &&HostPort| {
        settings.listeners().iter().any(|listener| {
            listener.port() == Some(address.port) && is_host_of_listen(&listener.listen, &address.host)
        })
    };
    for name in ["join", "replication.followers"] {
        let addresses = if name == "join" { &config.join } else { &config.replication_followers };
        if let Some(address) = addresses.iter().find(is_this_node) {
            errors.push(ConfigError::conflict(format!(
                "{name} lists {address}, which is this node (listen = {}): list other nodes only",
                config.listen
            )));
        }
    }
    errors
}

fn check_peers_hold_node(
    settings: &Settings,
    config: &NodeConfig,
    own_port: Option<u16>,
    error: &mut impl FnMut(String),
) {
    let listed = || config.peers.iter().map(Peer::to_string).collect::<Vec<_>>().join(",");
    // A missing node.id is reported separately.
    let has_id = settings.source("node.id") != &SettingSource::Default || config.peers.len() == 1;
    if has_id && !config.peers.iter().any(|peer| peer.id == config.node_id) {
        error(format!(
            "node.id = {} is not in peers = {}: list this node as {}@HOST:PORT; to add it to a running \
             cluster, start it with --join HOST:PORT instead, then run `chronik cluster add-voter`",
            config.node_id,
            listed(),
            config.node_id
        ));
    }
    if own_port == Some(0) && config.peers.len() > 1 {
        error(format!(
            "listen = {} binds a random port, so the other peers cannot find this node: listen on the \
             port given in peers = {}",
            config.listen,
            listed()
        ));
    }
}

/// Returns true if `listen` is certainly at `host`. Names are not resolved.
fn is_host_of_listen(listen: &str, host: &str) -> bool {
    let Some((own, _)) = listen.rsplit_once(':') else { return false };
    let own = own.trim_start_matches('[').trim_end_matches(']').to_lowercase();
    let is_here = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
    own == host || (is_here(host) && (is_here(&own) || matches!(own.as_str(), "" | "0.0.0.0" | "::")))
}

impl Settings {
    /// Returns the node's mode.
    pub fn mode(&self) -> Mode {
        self.mode.unwrap_or_default()
    }

    /// Derives the mode of `chronik start` from the final settings: a Raft cluster if `peers` or `join` is set.
    ///
    /// # Errors
    /// The settings are invalid for that mode.
    pub fn with_derived_mode(mut self) -> Result<Self, ConfigErrors> {
        let config = NodeConfig::from_settings(&self);
        let lists = [("peers", config.peers.is_empty()), ("join", config.join.is_empty())];
        let cause = lists.iter().find(|(_, is_empty)| !is_empty).map(|(name, _)| *name);
        if let Some(name) = cause.filter(|_| !config.replication_followers.is_empty()) {
            return Err(ConfigErrors(vec![ConfigError::conflict(format!(
                "{name} ({}) and replication.followers ({}) are both set: keep {name} for a raft cluster, or \
                 replication.followers for a standalone node with followers",
                self.source(name),
                self.source("replication.followers")
            ))]));
        }
        let mode = if cause.is_some() { Mode::RaftCluster } else { Mode::Standalone };
        self.mode = Some(mode);
        let errors = check(mode, &self);
        if errors.is_empty() { Ok(self) } else { Err(ConfigErrors(errors)) }
    }

    /// Returns the startup warnings, one line each, for settings that are allowed but probably unintended.
    pub fn warnings(&self) -> Vec<String> {
        let config = NodeConfig::from_settings(self);
        let mut warnings = self.file_warnings.clone();
        warnings.extend_from_slice(&self.value_warnings);
        if !self.ignored_variables().is_empty() {
            let names: Vec<String> = self.ignored_variables().iter().map(ToString::to_string).collect();
            warnings
                .push(format!("ignoring environment variables that are not settings: {}", names.join(", ")));
        }
        for (setting, _, source) in self.effective().filter(|(setting, ..)| setting.inert) {
            // The report of a properties file has one warning for all of them.
            if matches!(source, SettingSource::Flag | SettingSource::Environment | SettingSource::File { .. })
                && self.report.iter().all(|entry| entry.source != *source)
            {
                let why = setting.doc.trim().trim_start_matches("Accepted but has no effect: ");
                warnings.push(format!("{} ({source}) has no effect: {why}", setting.name));
            }
        }
        if let Some(first) = config.log_dirs.first() {
            let mut layers =
                self.layers("data.dir").iter().filter(|layer| layer.source != SettingSource::Default);
            if let Some(other) = layers.find(|layer| layer.value.to_string() != *first) {
                warnings.push(format!(
                    "data.dir ({}) is not the first of log.dirs ({}), and the node uses {}: remove one of the two",
                    other.source,
                    self.source("log.dirs"),
                    self.log_dirs().join(", ")
                ));
            }
        }
        if config.data_dir.is_empty() {
            warnings.push(format!(
                "data.dir ({}) is empty, so the data is in the working directory: name a directory",
                self.source("data.dir")
            ));
        }
        if config.proxy_protocol_trusted_addresses.iter().any(crate::ip_range::IpRange::is_everything) {
            warnings.push(
                "proxy.protocol.trusted.addresses includes every address, so any client can choose the host that ACLs and the audit log see: list only the proxies".to_owned(),
            );
        }
        if config.listeners.is_empty() {
            for name in ["inter.broker.listener.name", "controller.listener.names"] {
                let source = self.source(name);
                if *source != SettingSource::Default {
                    warnings.push(format!(
                        "{name} ({source}) has no effect: a single listener serves all traffic"
                    ));
                }
            }
        }
        warnings.extend(self.unopened_listeners().map(|name| {
            let nodes = self.listener_of_nodes().map_or("listen", ListenerConfig::title);
            format!(
                "the listener {name} is not opened: it is in controller.listener.names, and all \
                 inter-broker traffic uses {nodes}"
            )
        }));
        let voters = config.peers.len();
        if voters > 2 && voters.is_multiple_of(2) {
            warnings.push(format!(
                "{voters} peers tolerate the loss of {}, the same as {} would: prefer an odd number of \
                 voters",
                (voters - 1) / 2,
                voters - 1
            ));
        }
        if voters > VOTERS_SENSIBLE_MAX {
            warnings.push(format!(
                "{voters} peers all vote on every metadata change; 3 or 5 voters, with --join for the \
                 other nodes, are faster"
            ));
        }
        let own = config.peers.iter().find(|peer| peer.id == config.node_id);
        if let (Some(own), Some(port)) = (own, self.listener_of_nodes().and_then(ListenerConfig::port))
            && port != own.address.port
        {
            warnings.push(format!(
                "this node listens on port {port}, but peers lists it at {own}: this is correct only if \
                 that port is forwarded"
            ));
        }
        warnings
    }

    /// Returns the effective `default.replication.factor`, given `nodes` registered nodes.
    pub fn default_replication_factor(&self, nodes: usize) -> usize {
        self.replication_factor("default.replication.factor", nodes)
    }

    /// Returns the effective `offsets.topic.replication.factor`, given `nodes` registered nodes.
    pub fn offsets_replication_factor(&self, nodes: usize) -> usize {
        self.replication_factor("offsets.topic.replication.factor", nodes)
    }

    /// Returns the effective `transaction.state.log.replication.factor`, given `nodes` registered nodes.
    pub fn transactions_replication_factor(&self, nodes: usize) -> usize {
        self.replication_factor("transaction.state.log.replication.factor", nodes)
    }

    /// In a Raft cluster every voter counts, even one that has not started yet. Otherwise the first topics would
    /// permanently have fewer replicas than later ones.
    fn replication_factor(&self, name: &str, nodes: usize) -> usize {
        if let Some(crate::Value::Int(number @ 1..)) = self.get(name) {
            return usize::try_from(*number).unwrap_or(1);
        }
        match self.mode() {
            Mode::Standalone => nodes.max(1),
            Mode::RaftCluster => {
                let voters = NodeConfig::from_settings(self).peers.len();
                nodes.max(voters).clamp(1, AUTO_REPLICAS_MAX)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sources;

    fn load(mode: Mode, pairs: &[(&str, &str)]) -> Result<Settings, String> {
        let flags = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Settings::load(&Sources { mode: Some(mode), flags, ..Sources::default() })
            .map_err(|errors| errors.to_string())
    }

    fn refused(mode: Mode, pairs: &[(&str, &str)], what: &str) {
        let error = load(mode, pairs).unwrap_err();
        assert!(error.contains(what) && !error.contains('\n'), "{pairs:?}: {error}");
    }

    const THREE: &str = "1@127.0.0.1:9092,2@127.0.0.1:9093,3@127.0.0.1:9094";

    #[test]
    fn three_nodes_on_adjacent_ports() {
        for (id, listen) in [("1", "127.0.0.1:9092"), ("2", "127.0.0.1:9093"), ("3", "0.0.0.0:9094")] {
            let settings =
                load(Mode::RaftCluster, &[("node-id", id), ("listen", listen), ("peers", THREE)]).unwrap();
            assert_eq!(settings.mode(), Mode::RaftCluster);
            assert_eq!(settings.warnings(), Vec::<String>::new());
            let config = NodeConfig::from_settings(&settings);
            assert_eq!(config.peers.len(), 3);
            assert_eq!(config.peers[1].to_string(), "2@127.0.0.1:9093");
        }
    }

    #[test]
    fn peers_are_checked() {
        let bad =
            |peers: &str, what: &str| refused(Mode::RaftCluster, &[("node-id", "1"), ("peers", peers)], what);
        bad("1@a:1,1@b:1", "1@a:1 and 1@b:1 have the same id");
        bad("1@a:1,2@A:1", "1@a:1 and 2@a:1 have the same address");
        bad("1@a:1,b:1", "\"b:1\" is not ID@HOST:PORT: the id is missing");
        bad("2@a:1,3@b:1", "node.id = 1 is not in peers = 2@a:1,3@b:1");
        refused(
            Mode::RaftCluster,
            &[("node-id", "1"), ("listen", "127.0.0.1:0"), ("peers", THREE)],
            "a random port",
        );
        refused(Mode::RaftCluster, &[("peers", THREE)], "node.id is not set");
        refused(Mode::RaftCluster, &[("node-id", "4")], "needs peers or join");
        refused(Mode::RaftCluster, &[("join", "a:1")], "node.id is not set");
        refused(Mode::RaftCluster, &[("node-id", "1"), ("peers", THREE), ("join", "a:1")], "both set");
        refused(Mode::Standalone, &[("peers", THREE)], "is for `chronik raft-cluster`");
        // A single voter may keep the default node id.
        assert!(load(Mode::RaftCluster, &[("peers", "1@localhost:9092"), ("listen", "127.0.0.1:0")]).is_ok());
    }

    #[test]
    fn followers_are_for_standalone() {
        let set = ("replication-followers", "b:9092,c:9092");
        let settings = load(Mode::Standalone, &[set]).unwrap();
        assert_eq!(NodeConfig::from_settings(&settings).replication_followers[1].to_string(), "c:9092");
        refused(Mode::RaftCluster, &[("node-id", "4"), ("join", "a:1"), set], "is for `chronik standalone`");
        refused(Mode::Standalone, &[("join", "a:1"), set], "a follower cannot have followers");
        refused(Mode::Standalone, &[("replication-followers", "b:1,B:1")], "b:1 is listed twice");
        refused(Mode::Standalone, &[("replication-followers", "localhost:9092")], "which is this node");
        refused(Mode::Standalone, &[("listen", "[::]:7"), ("join", "[::1]:7")], "which is this node");
        assert!(load(Mode::Standalone, &[("listen", "127.0.0.1:9093"), ("join", "localhost:9092")]).is_ok());
    }

    #[test]
    fn the_mode_is_derived_from_peers_and_join() {
        let derive = |pairs: &[(&str, &str)]| {
            let settings = Settings::from_pairs(pairs).unwrap().with_derived_mode();
            settings.map(|settings| settings.mode()).map_err(|errors| errors.to_string())
        };
        let (id, followers) = (("node-id", "1"), ("replication-followers", "b:1"));
        assert_eq!(derive(&[]), Ok(Mode::Standalone));
        assert_eq!(derive(&[id, followers]), Ok(Mode::Standalone));
        assert_eq!(derive(&[id, ("peers", THREE)]), Ok(Mode::RaftCluster));
        assert_eq!(derive(&[id, ("join", "a:1")]), Ok(Mode::RaftCluster));
        assert!(derive(&[("join", "a:1")]).unwrap_err().contains("node.id is not set"));
        assert!(derive(&[id, ("peers", THREE), followers]).unwrap_err().contains("keep peers for a raft"));
    }

    #[test]
    fn suspicious_settings_cause_warnings() {
        let warnings = |peers: &str| {
            load(Mode::RaftCluster, &[("node-id", "1"), ("listen", "0.0.0.0:1"), ("peers", peers)])
                .unwrap()
                .warnings()
        };
        assert_eq!(warnings("1@a:1,2@a:2"), Vec::<String>::new());
        assert_eq!(
            warnings("1@a:1,2@a:2,3@a:3,4@a:4"),
            ["4 peers tolerate the loss of 1, the same as 3 would: prefer an odd number of voters"]
        );
        assert!(warnings("1@a:2,2@a:3")[0].contains("listens on port 1, but peers lists it at 1@a:2"));
    }

    #[test]
    fn auto_replicas_follow_the_mode() {
        let alone = Settings::defaults();
        assert_eq!([0, 1, 3, 5].map(|nodes| alone.default_replication_factor(nodes)), [1, 1, 3, 5]);
        let three = load(Mode::RaftCluster, &[("node-id", "1"), ("peers", THREE)]).unwrap();
        assert_eq!([1, 3, 5].map(|nodes| three.offsets_replication_factor(nodes)), [3, 3, 3]);
        let two = load(Mode::RaftCluster, &[("node-id", "1"), ("listen", "a:1"), ("peers", "1@a:1,2@b:1")])
            .unwrap();
        assert_eq!([1, 2, 3].map(|nodes| two.default_replication_factor(nodes)), [2, 2, 3]);
        let explicit = Settings::from_pairs(&[("default.replication.factor", "2")]).unwrap();
        assert_eq!(explicit.default_replication_factor(5), 2);
        assert_eq!(explicit.offsets_replication_factor(5), 5);
        assert!(Settings::from_pairs(&[("default.replication.factor", "0")]).is_err());
    }
}
