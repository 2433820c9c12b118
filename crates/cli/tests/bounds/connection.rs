//! A blocking Kafka connection that is authenticated with SASL/PLAIN.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use chronik_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_protocol::{ApiKey, Decode, Encode, Reader, Request, RequestHeader, ResponseHeader, Str, Writer};

/// The password of every user.
pub const PASSWORD: &str = "password-of-the-bounds-test";

/// Only keeps the test from hanging: no measurement depends on it.
const TIMEOUT: Duration = Duration::from_secs(180);

pub fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// `None` if the node has closed the connection.
pub fn unless_closed<T>(result: std::io::Result<T>) -> Option<T> {
    let timed_out =
        |error: &std::io::Error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
    assert!(!result.as_ref().is_err_and(timed_out), "the node has not responded within {TIMEOUT:?}");
    result.ok()
}

/// A whole request frame around `body`.
pub fn frame(key: ApiKey, version: i16, body: impl FnOnce(&mut Writer)) -> Bytes {
    let mut writer = Writer::new();
    writer.i32(0);
    RequestHeader { api_key: key.code(), api_version: version, correlation_id: 1, client_id: None }
        .encode(&mut writer);
    body(&mut writer);
    writer.patch_frame_length();
    writer.into_bytes().unwrap()
}

pub struct Connection(TcpStream);

impl Connection {
    pub fn open(address: &str, user: &str) -> Self {
        let mut connection = Self(connect(address));
        connection.call(1, &SaslHandshakeRequest { mechanism: Str::from("PLAIN") });
        let auth_bytes = Bytes::from(format!("\0{user}\0{PASSWORD}"));
        assert_eq!(connection.call(1, &SaslAuthenticateRequest { auth_bytes }).error_code, 0);
        connection
    }

    /// The node may close the connection before it has read everything.
    pub fn send(&mut self, frame: &[u8]) {
        unless_closed(self.0.write_all(frame));
    }

    /// The next response; `None` if the node has closed the connection.
    pub fn receive(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        unless_closed(self.0.read_exact(&mut length))?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        unless_closed(self.0.read_exact(&mut response))?;
        Some(response.into())
    }

    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(&frame(R::KEY, version, |writer| Encode::encode(request, writer, version)));
        let response = self.receive().unwrap_or_else(|| panic!("{} got no response", R::KEY.name()));
        let mut reader = Reader::new(response);
        ResponseHeader::decode(&mut reader, ResponseHeader::version(R::KEY, version)).unwrap();
        Decode::decode(&mut reader, version).unwrap()
    }
}
