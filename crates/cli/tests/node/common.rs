//! Test helpers that run a broker as a process.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use chronik_node_launcher::Signal;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tempfile::TempDir;

/// The binary under test.
pub fn chronik() -> Command {
    chronik_node_launcher::chronik(env!("CARGO_BIN_EXE_chronik"))
}

/// Runs the binary until it exits.
pub fn run(args: &[&str]) -> Output {
    chronik().args(args).stdin(Stdio::null()).output().unwrap()
}

/// Returns a process's standard error as text.
pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns a process's standard output as text.
pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// An HTTP response.
pub struct HttpResponse {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl HttpResponse {
    /// The value of a header.
    pub fn header(&self, name: &str) -> &str {
        let lines = self.head.lines().filter_map(|line| line.split_once(": "));
        let mut values = lines.filter(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
        values.next().unwrap_or_default()
    }

    /// Returns the body as JSON, or null if it is not valid JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}

/// A running node.
pub struct Node {
    node: chronik_node_launcher::Node,
    pub bootstrap: String,
    /// Holds an ephemeral node's data, which the node cannot remove because it is killed at the end of a test.
    _temp_dir: TempDir,
}

impl Node {
    /// Starts `chronik standalone` on a free port and waits until it serves.
    pub fn start(args: &[&str]) -> Node {
        Self::start_command(chronik().arg("standalone").args(["--listen", "127.0.0.1:0"]).args(args))
    }

    /// Starts `command` and waits until it serves.
    pub fn start_command(command: &mut Command) -> Node {
        let temp_dir = tempfile::tempdir().unwrap();
        let node = chronik_node_launcher::Node::serving(command.env("TMPDIR", temp_dir.path())).unwrap();
        Node { bootstrap: node.address().to_owned(), node, _temp_dir: temp_dir }
    }

    /// Waits for a log line that contains `text`.
    pub fn expect_log(&mut self, text: &str) -> String {
        self.node.wait_for_log(text).unwrap()
    }

    /// Log lines so far.
    pub fn log_lines(&self) -> Vec<String> {
        self.node.log().lines().map(str::to_owned).collect()
    }

    pub fn is_running(&mut self) -> bool {
        self.node.is_running()
    }

    pub fn pid(&self) -> u32 {
        self.node.pid().unwrap()
    }

    /// Returns the process's resident memory in KiB, without the pages of its code, whose number the kernel chooses.
    pub fn resident_kib(&self) -> u64 {
        let memory = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let resident = memory.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        resident.trim().trim_end_matches(" kB").parse().unwrap()
    }

    /// Returns the number of open file descriptors.
    pub fn descriptors(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.pid())).unwrap().count()
    }

    /// Sends a signal. After `STOP` it waits for all threads to stop: on a busy machine they run on for a moment.
    pub fn signal(&self, signal: Signal) {
        self.node.signal(signal).unwrap();
        if signal == Signal::STOP {
            let pid = Pid::from_raw(self.pid().cast_signed()).unwrap();
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), options).unwrap();
        }
    }

    /// Waits for the process to exit, and returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        self.node.wait().unwrap().code()
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.bootstrap).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        stream
    }

    /// Sends an HTTP request and returns the raw response.
    pub fn http(&self, method: &str, path: &str) -> String {
        let mut stream = self.connect();
        write!(stream, "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Sends an HTTP request with a body and extra headers, each of which must end with CRLF.
    pub fn send(&self, method: &str, path: &str, headers: &str, body: &str) -> HttpResponse {
        let mut stream = self.connect();
        let (host, length) = (&self.bootstrap, body.len());
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        )
        .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        HttpResponse { status, head: head.to_owned(), body: body.to_owned() }
    }

    /// Runs an administration command against this node.
    pub fn admin(&self, args: &[&str]) -> Output {
        run(&[args, &["--bootstrap-server", &self.bootstrap]].concat())
    }

    /// Like [`Node::admin`], with `input` on standard input.
    pub fn admin_with_input(&self, args: &[&str], input: impl AsRef<[u8]>) -> Output {
        let mut child = chronik()
            .args(args)
            .args(["--bootstrap-server", &self.bootstrap])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that fails may exit before it has read everything.
        let _ = child.stdin.take().unwrap().write_all(input.as_ref());
        child.wait_with_output().unwrap()
    }
}

/// An ApiVersions request of version 0, without its length.
pub fn api_versions_request() -> Vec<u8> {
    let mut body = vec![0, 18, 0, 0, 0, 0, 0, 7, 0, 4];
    body.extend_from_slice(b"test");
    body
}

/// Sends a frame.
pub fn send_frame(stream: &mut TcpStream, body: &[u8]) {
    stream.write_all(&(body.len() as u32).to_be_bytes()).unwrap();
    stream.write_all(body).unwrap();
}

/// Receives a frame.
pub fn receive_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut body).unwrap();
    body
}

/// Returns whether the peer closed or reset the connection.
pub fn is_closed(stream: &mut TcpStream) -> bool {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Ok(_) => true,
        Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

/// Returns the path of a data directory inside `dir`.
pub fn data_dir(dir: &tempfile::TempDir) -> String {
    PathBuf::from(dir.path()).join("data").to_str().unwrap().to_owned()
}
