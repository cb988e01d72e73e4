//! A non-blocking connection, so that one thread can drive many clients.

use std::fmt::Write as _;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use mio::{Interest, Registry, Token};

use testkit::Reply;

pub(super) struct Connection {
    stream: mio::net::TcpStream,
    port: u16,
    /// Received bytes that have not been parsed yet.
    received: Vec<u8>,
}

impl Connection {
    /// Connects to `port`. This succeeds even if the server is suspended.
    pub(super) fn open(port: u16, registry: &Registry, token: usize) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut stream = mio::net::TcpStream::from_std(stream);
        registry.register(&mut stream, Token(token), Interest::READABLE)?;
        let received = Vec::new();
        Ok(Self {
            stream,
            port,
            received,
        })
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    /// Sends encoded commands. Clients have only a few short ones in flight, so the send buffer does not fill up.
    pub(super) fn send(&mut self, request: &[u8]) -> io::Result<()> {
        self.stream.write_all(request)
    }

    /// Reads from the socket into the buffer, without blocking. Returns false if a read fails or reports end of file.
    pub(super) fn receive(&mut self) -> bool {
        let mut bytes = [0; 4096];
        loop {
            match self.stream.read(&mut bytes) {
                Ok(0) => return false,
                Ok(length) => {
                    self.received.extend_from_slice(&bytes[..length]);
                    if length < bytes.len() {
                        return true;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                Err(_) => return false,
            }
        }
    }

    /// Takes the next reply from the buffer. Returns `None` if the caller should wait for more bytes.
    pub(super) fn next_reply(&mut self) -> Option<Reply> {
        if !self.received.ends_with(b"\r\n") {
            return None;
        }
        let mut rest = &self.received[..];
        let reply = Reply::read(&mut rest).ok()?;
        let read = self.received.len() - rest.len();
        self.received.drain(..read);
        Some(reply)
    }
}

/// Encodes the whitespace-separated command `text` as RESP, and appends it to `request`.
pub(super) fn encode(text: &str, request: &mut String) {
    let _ = write!(request, "*{}\r\n", text.split_ascii_whitespace().count());
    for word in text.split_ascii_whitespace() {
        let _ = write!(request, "${}\r\n{word}\r\n", word.len());
    }
}
