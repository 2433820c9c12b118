//! Identifies the process that listens on a port, from `/proc`.

use std::fs;
use std::net::{IpAddr, SocketAddr};

pub(crate) fn port_owner(address: SocketAddr) -> Option<String> {
    let inode = listening_inode(address)?;
    let link = format!("socket:[{inode}]");
    for process in fs::read_dir("/proc").ok()?.flatten() {
        let name = process.file_name();
        let Some(pid) = name.to_str().filter(|name| name.bytes().all(|byte| byte.is_ascii_digit())) else {
            continue;
        };
        let Ok(files) = fs::read_dir(process.path().join("fd")) else { continue };
        let holds = files
            .flatten()
            .any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == link.as_str()));
        if holds {
            let command = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some(format!("process {pid} ({})", command.trim()));
        }
    }
    None
}

/// Returns the inode of the socket that listens on `address`, or on the wildcard address with the same port.
fn listening_inode(address: SocketAddr) -> Option<String> {
    const LISTENING: &str = "0A";
    let port = format!(":{:04X}", address.port());
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().find_map(|table| {
        fs::read_to_string(table).ok()?.lines().skip(1).find_map(|line| {
            let mut fields = line.split_whitespace();
            let local = fields.nth(1)?;
            let state = fields.nth(1)?;
            let inode = fields.nth(5)?;
            let matches = local.ends_with(&port) && is_address(local, address.ip());
            (matches && state == LISTENING).then(|| inode.to_owned())
        })
    })
}

/// Returns whether `local` is `address` or the wildcard address. The kernel writes it as hexadecimal words in native
/// byte order.
fn is_address(local: &str, address: IpAddr) -> bool {
    let hex = local.split(':').next().unwrap_or_default();
    let IpAddr::V4(v4) = address else { return true };
    let is_any = hex.bytes().all(|byte| byte == b'0');
    is_any || hex.ends_with(&format!("{:08X}", u32::from_ne_bytes(v4.octets())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_of_a_port_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let owner = port_owner(listener.local_addr().unwrap());
        assert!(owner.unwrap().contains(&std::process::id().to_string()));
    }
}
