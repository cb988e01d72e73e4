//! Establishes a connection in three steps: DNS lookup, TCP connect, and login (including any TLS handshake). Each step
//! has its own timeout, because together they take several round trips, while the node timeout is meant to cover one.
//!
//! A connection is closed when its host name no longer resolves to the connected address, but to another one. Otherwise
//! coordinators that connected at different times would treat different servers as the same node.

use super::super::transport::Transport;
use super::host::Socket;
use super::lookup::{Lookup, Route};
use super::open::{Open, hard_deadline};
use super::{Link, Report, State};
use lock::time::MonotonicMicros;
use std::io;
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

/// The interval between DNS lookups for a connected node, in microseconds.
const CHECK_NAME_EVERY: u64 = 2_000_000;

impl<T: Copy> Link<T> {
    /// Begins to connect.
    pub(super) fn open(&mut self, now: MonotonicMicros) {
        if let (Some(ip), None) = (self.ip(), &self.login.tls) {
            let addresses = vec![SocketAddr::new(ip, self.address.port)];
            let tls = None;
            return self.connect(Route { addresses, tls }, self.time_out(now), now);
        }
        let files = self.login.tls.clone();
        match Lookup::start(self.address.clone(), files, Rc::clone(&self.host)) {
            Ok(lookup) => self.state = State::Resolving(lookup, self.time_out(now)),
            Err(error) => self.failed(&error.to_string(), now),
        }
    }

    /// Starts connecting to the resolved addresses in `route`, with a new timeout.
    pub(super) fn resolved(&mut self, route: Route, now: MonotonicMicros) {
        self.next_name_check = MonotonicMicros(now.0.saturating_add(CHECK_NAME_EVERY));
        let until = self.time_out(now);
        self.wait_until(until);
        self.connect(route, until, now);
    }

    /// Starts connecting to one of the addresses in `route`, and keeps the later ones as fallbacks.
    fn connect(&mut self, route: Route, until: MonotonicMicros, now: MonotonicMicros) {
        let mut reason = "the host has no address".to_owned();
        let (mut addresses, tls) = (route.addresses.into_iter(), route.tls);
        while let Some(address) = addresses.next() {
            // Reserve the address, so that two entries of `quorum.nodes` cannot both vote through it. Skip this with
            // TLS, where a proxy on one address can route to several nodes by their host names.
            let peer = tls.is_none().then(|| self.login.peers.reserve(address));
            let peer = match peer.transpose() {
                Ok(peer) => peer,
                // Another link already uses this address. Do not try the host's other addresses, which would lead to
                // the same node.
                Err(reason) => return self.failed(&reason, now),
            };
            let socket = Transport::connect(address, &self.address.host, tls.as_ref())
                .and_then(|transport| Socket::new(transport, address, peer, Rc::clone(&self.host)));
            match socket {
                Ok(socket) => {
                    let addresses: Vec<SocketAddr> = addresses.collect();
                    let is_last = addresses.is_empty();
                    let until = if is_last { hard_deadline(until) } else { until };
                    self.others = (!is_last).then_some(Route { addresses, tls });
                    self.state = State::Connecting(socket, until);
                    return;
                }
                Err(error) => reason = error.to_string(),
            }
        }
        self.failed(&reason, now);
    }

    /// Whether the TCP connect or the login is in progress.
    pub(crate) fn is_connecting(&self) -> bool {
        match &self.state {
            State::Connecting(..) => true,
            State::Open(open) => !open.is_logged_in(),
            State::Closed { .. } | State::Resolving(..) => false,
        }
    }

    /// Tries the host's next address, or fails with `reason` if there is none.
    pub(super) fn try_next_address(&mut self, reason: &str, now: MonotonicMicros) {
        let Some(others) = self.others.take() else {
            return self.failed(reason, now);
        };
        self.state = State::closed(now);
        self.resolved(others, now);
    }

    /// Tries the next address after a timeout. No backoff is needed, since the timeout was a pause already.
    pub(super) fn connect_timed_out(&mut self, reason: &str, now: MonotonicMicros) {
        self.retry_after = 0;
        self.try_next_address(reason, now);
    }

    /// Logs in over a new connection.
    pub(super) fn connected(&mut self, now: MonotonicMicros) {
        let State::Connecting(socket, ..) = mem::replace(&mut self.state, State::closed(now))
        else {
            return;
        };
        let until = MonotonicMicros(now.0.saturating_add(self.login.duration()));
        self.wait_until(until);
        let mut open = Open::new(socket, &self.login, until);
        let written = open.write();
        self.state = State::Open(open);
        if let Err(error) = written {
            self.broke(&error, now);
        }
    }

    /// Sends the requests that waited for the login, and reports the overdue ones as unsent.
    pub(super) fn logged_in(&mut self, now: MonotonicMicros) {
        let unsent = self.overdue.drain(..).map(|(tag, _)| (tag, Report::Unsent));
        self.reports.extend(unsent);
        self.wait_until(self.time_out(now));
        if let State::Open(open) = &mut self.state {
            for request in mem::take(&mut self.waiting) {
                open.post(request);
            }
        }
    }

    /// Sets the deadlines of queued requests to `until`, so that each step of connecting has its own timeout. A resent
    /// request keeps its deadline. Otherwise a node that closes every connection could keep it pending forever.
    fn wait_until(&mut self, until: MonotonicMicros) {
        for request in self.waiting.iter_mut().filter(|request| !request.was_sent) {
            request.due = until;
        }
    }

    /// Looks up the name of a connected node again, if that is due. To be called several times a second.
    pub(crate) fn check_name(&mut self, now: MonotonicMicros) {
        if self.next_name_check <= now
            && self.name_check.is_none()
            && matches!(self.state, State::Open(_))
            && self.ip().is_none()
        {
            self.next_name_check = MonotonicMicros(now.0.saturating_add(CHECK_NAME_EVERY));
            self.name_check = Lookup::start(self.address.clone(), None, Rc::clone(&self.host)).ok();
        }
    }

    /// Closes the connection if the host name no longer resolves to its address. A failed lookup is ignored, so that a
    /// DNS outage does not take the quorum down.
    pub(super) fn name_checked(&mut self, now: MonotonicMicros) {
        let Some(found) = self.name_check.as_mut().and_then(Lookup::take) else {
            return;
        };
        self.name_check = None;
        if let (Ok(Route { addresses, .. }), State::Open(open)) = (found, &self.state)
            && let Some(new) = addresses.first()
            && !addresses.contains(&open.socket.address)
        {
            let reason = format!("has moved from {} to {new}", open.socket.address);
            self.moved = Some(format!("node {} {reason}", self.address));
            self.broke(&io::Error::other(reason), now);
        }
    }

    /// Takes the log line about a changed address, if any.
    pub(crate) fn take_move(&mut self) -> Option<String> {
        self.moved.take()
    }

    /// The node's IP address, if it was configured by address rather than by name.
    fn ip(&self) -> Option<IpAddr> {
        self.address.host.parse().ok()
    }
}
