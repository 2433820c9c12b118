//! Opens the configured listeners.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use chronik_config::{ListenerConfig, Settings};
use rustix::io::Errno;
use tokio::net::{TcpListener, TcpSocket};

use crate::start_error::StartError;

/// The listen backlog. `net.core.somaxconn` caps it.
const BACKLOG: u32 = 4_096;

/// An open listener.
#[derive(Clone, Debug)]
pub(crate) struct OpenListener {
    pub(crate) settings: ListenerConfig,
    /// One socket for each address that the host name resolves to.
    pub(crate) sockets: Vec<Arc<TcpListener>>,
    /// The address to display: IPv4 if available, because every client can use it.
    pub(crate) address: SocketAddr,
    /// The advertised host and port, if configured.
    pub(crate) advertised: Option<(String, u16)>,
}

/// Opens all configured listeners, the main one first.
pub(crate) fn open_all(settings: &Settings) -> Result<Vec<OpenListener>, StartError> {
    let mut open: Vec<OpenListener> = Vec::new();
    for listener in settings.listeners() {
        let sockets = bind(&listener.listen).map_err(|error| why_not(listener, error, &open))?;
        let address = first_address(&sockets).map_err(|error| why_not(listener, error, &open))?;
        let advertised = listener.advertise.as_deref().map(host_and_port).transpose()?;
        let sockets = sockets.into_iter().map(Arc::new).collect();
        open.push(OpenListener { settings: listener.clone(), sockets, address, advertised });
    }
    Ok(open)
}

/// Returns the inter-broker listener.
pub(crate) fn of_nodes(open: &[OpenListener]) -> Option<&OpenListener> {
    open.iter().find(|listener| listener.settings.is_for_nodes)
}

/// Explains why a listener cannot be opened, given those that are already open.
fn why_not(listener: &ListenerConfig, error: io::Error, open: &[OpenListener]) -> StartError {
    let address = listener.listen.clone();
    let setting = match &listener.name {
        Some(name) => format!("{name}:// in listeners"),
        None => "--listen".to_owned(),
    };
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            let wanted: Vec<SocketAddr> = address.to_socket_addrs().into_iter().flatten().collect();
            let is_there = |other: &&OpenListener| wanted.iter().any(|address| other.is_at(*address));
            if let Some(other) = open.iter().find(is_there) {
                return StartError::Config(format!(
                    "the listeners {} ({}) and {} ({address}) have the same address: give one of them \
                     another port",
                    other.settings.title(),
                    other.settings.listen,
                    listener.title()
                ));
            }
            let owner = wanted.into_iter().find_map(chronik_platform::port_owner);
            StartError::AddressInUse {
                address,
                owner: owner.unwrap_or_else(|| "another process".to_owned()),
                setting,
            }
        }
        io::ErrorKind::InvalidInput => StartError::Config(format!(
            "{} = {address:?}: expected HOST:PORT, such as 127.0.0.1:9092",
            listener.title()
        )),
        _ => StartError::Listen { address, source: error, setting },
    }
}

impl OpenListener {
    /// Returns whether one of the listener's sockets accepts connections to `address`.
    fn is_at(&self, address: SocketAddr) -> bool {
        let sockets = self.sockets.iter().filter_map(|socket| socket.local_addr().ok());
        let covers =
            |own: IpAddr| own == address.ip() || own.is_unspecified() || address.ip().is_unspecified();
        sockets.into_iter().any(|own| own.port() == address.port() && covers(own.ip()))
    }
}

fn host_and_port(text: &str) -> Result<(String, u16), StartError> {
    text.rsplit_once(':')
        .and_then(|(host, port)| {
            let host = host.trim_start_matches('[').trim_end_matches(']');
            let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;
            (!host.is_empty()).then(|| (host.to_owned(), port))
        })
        .ok_or_else(|| {
            StartError::Config(format!(
                "advertise = {text:?}: expected HOST:PORT, such as kafka.example.com:9092"
            ))
        })
}

fn first_address(sockets: &[TcpListener]) -> io::Result<SocketAddr> {
    let addresses = sockets.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?;
    let first = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first()).copied();
    first.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

/// Binds HOST:PORT: every local address that the name resolves to, on one port.
fn bind(listen: &str) -> io::Result<Vec<TcpListener>> {
    let mut sockets: Vec<TcpListener> = Vec::new();
    let mut not_here = io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");
    for mut address in listen.to_socket_addrs()? {
        if let (0, Some(first)) = (address.port(), sockets.first()) {
            address.set_port(first.local_addr()?.port());
        }
        let bound = match bind_address(address) {
            // Without IPv6, the wildcard address falls back to IPv4.
            Err(error) if is_not_here(&error) && address.ip().is_unspecified() => {
                bind_address((Ipv4Addr::UNSPECIFIED, address.port()).into())
            }
            bound => bound,
        };
        match bound {
            Ok(socket) => sockets.push(socket),
            // `localhost` often has an IPv6 address, even on a machine without IPv6.
            Err(error) if is_not_here(&error) => not_here = error,
            Err(error) => return Err(error),
        }
    }
    if sockets.is_empty() { Err(not_here) } else { Ok(sockets) }
}

fn is_not_here(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable || Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT)
}

fn bind_address(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A node that has just stopped leaves connections in TIME_WAIT. They must not block the port.
    socket.set_reuseaddr(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        // `[::]` stands for all addresses, including IPv4, whatever the system's default is.
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn two_listeners_at_one_address_are_both_named() {
        let free = chronik_node_launcher::free_ports(1).unwrap();
        // Only name resolution reveals that both are the same address.
        let listeners = format!("INNER://127.0.0.1:{free},OUTER://localhost:{free}");
        let settings = Settings::from_pairs(&[("listeners", &listeners)]).unwrap();
        let error = open_all(&settings).unwrap_err();
        let text = error.to_string();
        assert!(text.contains("INNER (127.0.0.1:") && text.contains("OUTER (localhost:"), "{text}");
        assert_eq!(error.exit_code(), 2);
        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = format!("INNER://127.0.0.1:0,OUTER://{}", other.local_addr().unwrap());
        let error = open_all(&Settings::from_pairs(&[("listeners", &taken)]).unwrap()).unwrap_err();
        assert!(error.to_string().ends_with("choose another address with OUTER:// in listeners"), "{error}");
    }
}
