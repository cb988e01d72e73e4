//! Routes a client's requests to the servers, following cluster redirects and reconnecting as needed.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use testkit::{Raw, Reply, ToWords};

/// The maximum number of redirects per request. Nodes that disagree about a slot's owner can redirect to one another in
/// a loop.
const MAX_REDIRECTS: usize = 3;

#[derive(Default)]
pub(super) struct Router {
    connections: HashMap<u16, Raw>,
    /// The port that was tried last.
    last: u16,
}

impl Router {
    /// Sends a request and follows redirects. Returns `None` if an open connection broke or timed out, in which case
    /// the request may have run. A failure to connect is returned as an `UNREACHABLE` error reply.
    pub(super) fn call(&mut self, port: u16, request: &str) -> Option<Reply> {
        let mut reply = self.call_at(port, request)?;
        for _ in 0..MAX_REDIRECTS {
            let Some(code @ ("MOVED" | "ASK")) = reply.error_code() else {
                break;
            };
            let port = reply.as_text().rsplit(':').next();
            let port = port
                .and_then(|port| port.parse().ok())
                .expect("a port in a redirect");
            if code == "ASK" {
                self.call_at(port, "ASKING")?;
            }
            reply = self.call_at(port, request)?;
        }
        Some(reply)
    }

    pub(super) fn last_port(&self) -> u16 {
        self.last
    }

    /// Removes and returns the connection on which the last reply arrived.
    pub(super) fn take_last(&mut self) -> Raw {
        self.connections.remove(&self.last).expect("a connection")
    }

    fn call_at(&mut self, port: u16, request: &str) -> Option<Reply> {
        self.last = port;
        let connection = match self.connections.entry(port) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(entry) => match Raw::connect(port) {
                Ok(connection) => entry.insert(connection),
                // Nothing was sent, so report a definite failure.
                Err(error) => return Some(Reply::Error(format!("UNREACHABLE {error}"))),
            },
        };
        let reply = try_call(connection, request);
        if reply.is_none() {
            self.connections.remove(&port);
        }
        reply
    }
}

/// Sends a request over one connection. `None` if that fails.
pub(super) fn try_call(connection: &mut Raw, request: &str) -> Option<Reply> {
    connection.try_send(&request.to_words()).ok()?;
    connection.try_read().ok()
}
