//! Support for Kafka's `server.properties` as the configuration file: its names for the node id and the data directory,
//! and its KRaft quorum settings.

use crate::address::{HostPort, Peer};
use crate::error::ConfigError;
use crate::file::FileEntry;
use crate::listener_text::split_name;
use crate::listeners::ListenerConfig;
use crate::node::NodeConfig;
use crate::settings::Settings;

const ROLES: &str = "process.roles";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// The lines of a file that describe the KRaft quorum. They are not Chronik settings.
#[derive(Debug)]
pub(crate) struct KraftQuorum {
    path: String,
    lines: Vec<FileEntry>,
}

fn list<'a>(entries: &'a [FileEntry], name: &str) -> Vec<&'a str> {
    let text = entries.iter().find(|entry| entry.name == name).and_then(|entry| entry.text.as_deref().ok());
    text.unwrap_or_default().split(',').map(str::trim).filter(|part| !part.is_empty()).collect()
}

/// Translates the entries of a properties file to Chronik settings, and extracts those that describe the quorum.
pub(crate) fn translate(path: &str, entries: &mut Vec<FileEntry>, warnings: &mut Vec<String>) -> KraftQuorum {
    let is_about_quorum = |entry: &mut FileEntry| [ROLES, VOTERS, BOOTSTRAP].contains(&entry.name.as_str());
    let lines = entries.extract_if(.., is_about_quorum).collect();
    let repeats_id = list(entries, "broker.id") == list(entries, "node.id");
    let has_dirs = !list(entries, "log.dirs").is_empty();
    // Kafka advertises the machine's name for a listener without a host; Chronik needs no entry for that.
    let (listeners, controllers) = (list(entries, "listeners"), list(entries, "controller.listener.names"));
    let is_needed = |part: &&str| {
        let (name, address) = split_name(part);
        let is_controllers = controllers.iter().any(|other| Some(other.to_uppercase()) == name);
        let is_same = |other: &&str| split_name(other).0 == name && other.ends_with(address);
        !(address.starts_with(':') && (is_controllers || listeners.iter().any(is_same)))
    };
    let advertised: Vec<&str> = list(entries, "advertised.listeners").into_iter().filter(is_needed).collect();
    let advertised = advertised.join(",");
    entries.retain_mut(|entry| {
        match entry.name.as_str() {
            "broker.id" if repeats_id => return false,
            "log.dir" if has_dirs => return false,
            "broker.id" => "node.id".clone_into(&mut entry.name),
            "log.dirs" | "log.dir" => {
                if let Ok(text) = &mut entry.text
                    && let Some((first, others)) = text.split_once(',')
                {
                    warnings.push(format!(
                        "{} ({path}:{}): a node has one data directory, so {first} is used and {others} \
                         is ignored",
                        entry.name, entry.line
                    ));
                    *text = first.trim().to_owned();
                }
                "data.dir".clone_into(&mut entry.name);
            }
            "advertised.listeners" => entry.text = Ok(advertised.clone()),
            _ => {}
        }
        true
    });
    KraftQuorum { path: path.to_owned(), lines }
}

impl KraftQuorum {
    /// Rejects the file of a multi-node cluster until `peers` or `join` gives the other nodes' addresses. Started
    /// unchanged, each node would form its own cluster.
    pub(crate) fn check(&self, settings: &Settings) -> Option<ConfigError> {
        let config = NodeConfig::from_settings(settings);
        let has_role = |role| list(&self.lines, ROLES).contains(&role);
        if !config.peers.is_empty() || !config.join.is_empty() {
            return None;
        }
        let port = settings.listener_of_nodes().and_then(ListenerConfig::port).unwrap_or_default();
        let listener = settings.listener_of_nodes().map_or("listen", ListenerConfig::title);
        if has_role("broker") && !has_role("controller") {
            let advice = format!(
                "Chronik has no dedicated controllers: the brokers are the voters. On three brokers (on \
                 all, if there are fewer), add the line peers=ID@HOST:PORT,… with each one's node.id \
                 and the address of its listener {listener}. On any other broker, add join=HOST:PORT \
                 with one of these addresses. Start all with `chronik raft-cluster`"
            );
            return self.error(ROLES, &advice);
        }
        let voters = list(&self.lines, VOTERS);
        let name = if voters.is_empty() { BOOTSTRAP } else { VOTERS };
        let parse = |part: &&str| match name {
            VOTERS => Peer::parse(part).map(|peer| (Some(peer.id), peer.address)),
            _ => HostPort::parse(part).map(|address| (None, address)),
        };
        let controllers: Vec<_> = match list(&self.lines, name).iter().map(parse).collect() {
            Ok(controllers) => controllers,
            Err(problem) => return self.error(name, &problem),
        };
        let is_this_node = |(id, address): &(Option<i32>, HostPort)| match id {
            Some(id) => *id == config.node_id,
            None => is_own_address(&config, address),
        };
        if controllers.len() <= 1 && controllers.iter().all(is_this_node) {
            return None;
        }
        // If the controllers share a port number, assume that the other listeners do too.
        let has_one_port = controllers.windows(2).all(|pair| matches!(pair, [a, b] if a.1.port == b.1.port));
        let peer = |controller: &(Option<i32>, HostPort)| {
            let is_own = is_this_node(controller);
            let id = controller.0.or(is_own.then_some(config.node_id));
            let id = id.map_or_else(|| "ID".to_owned(), |id| id.to_string());
            let address = controller.1.to_string();
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            if has_one_port || is_own { format!("{id}@{host}:{port}") } else { format!("{id}@{host}:PORT") }
        };
        let mut peers: Vec<String> = controllers.iter().map(peer).collect();
        if !controllers.iter().any(is_this_node) {
            peers.push(format!("{}@HOST:{port}", config.node_id));
        }
        let advice = format!(
            "it lists other nodes, but Chronik does not open controller listeners. On every node, add \
             the line peers={} (each node's node.id and the address of its listener {listener}), and \
             start all with `chronik raft-cluster`. If this is the only node, remove this line instead",
            peers.join(",")
        );
        self.error(name, &advice)
    }

    /// Rejects the file of a dedicated controller, which has no listener to open.
    pub(crate) fn check_role(&self) -> Option<ConfigError> {
        let advice = "Chronik has no dedicated controllers: the brokers are the voters. Do not start this node; \
             start the brokers with their own files";
        self.error(ROLES, advice).filter(|_| list(&self.lines, ROLES) == ["controller"])
    }

    fn error(&self, name: &str, problem: &str) -> Option<ConfigError> {
        let entry = self.lines.iter().find(|entry| entry.name == name)?;
        let line = format!("{name}={}: {problem}", entry.text.as_deref().unwrap_or_default());
        Some(ConfigError::file_line(&self.path, entry.line, &line))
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

#[cfg(test)]
mod tests {
    use crate::{Mode, NodeConfig, Settings, Sources};

    const NODE: &str =
        "node.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n";
    const COMBINED: &str = "process.roles=broker,controller\n";

    fn load(mode: Mode, path: &str, text: &str) -> Result<Settings, String> {
        let file = Some((path.to_owned(), text.to_owned()));
        Settings::load(&Sources { mode: Some(mode), file, ..Sources::default() })
            .map_err(|all| all.to_string())
    }

    fn combined(lines: &str) -> Result<Settings, String> {
        load(Mode::Standalone, "server.properties", &format!("{COMBINED}{NODE}{lines}"))
    }

    #[test]
    fn a_quorum_of_this_node_alone_is_a_standalone_node() {
        for lines in [
            "",
            "controller.quorum.voters=1@kafka:9093\nbroker.id=1",
            "controller.quorum.bootstrap.servers=localhost:9093",
            "controller.quorum.bootstrap.servers=kafka:9093\nadvertised.listeners=PLAINTEXT://Kafka:9092",
            "advertised.listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        ] {
            let config = NodeConfig::from_settings(&combined(lines).unwrap());
            assert!(config.peers.is_empty() && config.join.is_empty(), "{lines}");
        }
    }

    #[test]
    fn kafkas_names_are_translated() {
        let settings = combined("log.dirs=/a, /b\nlog.dir=/c").unwrap();
        assert_eq!(NodeConfig::from_settings(&settings).data_dir, "/a");
        assert!(settings.warnings().iter().any(|line| line.contains("/a is used")));
        // Valid TOML by chance.
        let settings = load(Mode::Standalone, "server.properties", "broker.id=3").unwrap();
        assert_eq!(NodeConfig::from_settings(&settings).node_id, 3);
        assert!(combined("broker.id=2").unwrap_err().contains("already set on line 2"));
        assert!(load(Mode::Standalone, "kafka.conf", &format!("{COMBINED}{NODE}")).is_ok());
    }

    #[test]
    fn quotes_mean_toml_whatever_the_name() {
        let settings = load(Mode::Standalone, "server.properties", "data.dir = \"/a\"").unwrap();
        assert_eq!(NodeConfig::from_settings(&settings).data_dir, "/a");
        let error = load(Mode::Standalone, "server.properties", "data.dir = \"/a\"\nlisten=a:1").unwrap_err();
        assert!(error.ends_with("use listen = \"a:1\""), "{error}");
    }

    #[test]
    fn other_nodes_are_never_ignored() {
        for (line, peers) in [
            ("voters=1@a:9093,2@[::2]:9093,3@c:9093", "peers=1@a:9092,2@[::2]:9092,3@c:9092 "),
            ("voters=1@localhost:9093,2@localhost:9095", "peers=1@localhost:9092,2@localhost:PORT "),
            ("voters=2@b:9093", "peers=2@b:9092,1@HOST:9092 "),
            ("bootstrap.servers=localhost:9093,localhost:9095", "peers=1@localhost:9092,ID@localhost:PORT "),
            ("bootstrap.servers=other:9093", "peers=ID@other:9092,1@HOST:9092 "),
            ("bootstrap.servers=localhost:9095", "peers=ID@localhost:9092,1@HOST:9092 "),
            ("voters=a:9093", "the id is missing"),
        ] {
            let error = combined(&format!("controller.quorum.{line}")).unwrap_err();
            assert!(error.starts_with("server.properties:5: ") && error.contains(peers), "{error}");
        }
    }

    #[test]
    fn brokers_replace_dedicated_controllers() {
        let cluster = |text: &str| load(Mode::RaftCluster, "a.properties", text);
        let broker = format!("process.roles=broker\n{NODE}controller.quorum.voters=9@c:9093\n");
        assert!(cluster(&broker).unwrap_err().contains("peers=ID@HOST:PORT"));
        assert!(cluster(&format!("{broker}peers=1@a:9092,2@b:9092")).is_ok());
        assert!(cluster(&format!("{broker}join=b:9092")).is_ok());
        let controller = "process.roles=controller\nlisteners=C://:9093\ncontroller.listener.names=C";
        let error = cluster(controller).unwrap_err();
        assert!(error.contains("Do not start this node") && !error.contains('\n'), "{error}");
    }
}
