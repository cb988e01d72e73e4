//! A simulation of clients that behave like the client packages, two coordinators, and their connections to the nodes.
//! Times are in milliseconds.

use super::server::{Command, Output, Server};
use crate::coordinator::{Coordinator, LogLine, Tag};
use crate::job::{Finished, Job, Number, Task};
use crate::link::{DISCARDED, Report, Sent};
use crate::settings::{Address, Settings};
use lock::engine::Timeout;
use lock::lease::Ttl;
use lock::time::{MonotonicMicros, Now, UnixMicros};
use lock::token::Token;
use quorum::round::Outcome;
use redis::Arg;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const TICK: u64 = 10;
const TIMEOUT: u64 = 100;
/// The pause before a renewal that found no quorum is sent again.
const BACKOFF: u64 = 200;
const COORDINATORS: usize = 2;

/// What went wrong, if anything.
pub(super) type Verdict = Result<(), &'static str>;
pub(super) const LOST: &str = "a renewed lock was lost";

/// A simulated client. It waits for a lock, and renews it after each third of the lease until the test releases it.
pub(super) struct Client {
    key: String,
    is_shared: bool,
    /// While the client holds the lock, its token and the time until which it may rely on the lock.
    hold: Option<(Token, u64)>,
}

impl Client {
    pub(super) fn writer(key: &str) -> Self {
        Self {
            key: key.to_owned(),
            is_shared: false,
            hold: None,
        }
    }

    pub(super) fn reader(key: &str) -> Self {
        Self {
            is_shared: true,
            ..Self::writer(key)
        }
    }
}

/// A simulated connection to a node. It holds the unanswered messages, each with the time at which it was sent.
#[derive(Default)]
struct Link {
    overdue: VecDeque<(Tag, u64)>,
    in_time: VecDeque<(Tag, u64)>,
}

impl Link {
    /// Matches a reply to the oldest outstanding message, and builds the link's report.
    fn replied(&mut self, sent: Sent, now: u64) -> Option<(Tag, Report)> {
        match self.overdue.pop_front() {
            Some((tag, since)) => Some((tag, Report::Late(sent, (now - since) * 1_000))),
            None => Some((self.in_time.pop_front()?.0, Report::Final(sent))),
        }
    }
}

fn new_coordinator(
    nodes: usize,
    node_timeout_ms: u64,
    seed: u64,
    former: Option<&Coordinator>,
) -> (Coordinator, Vec<Link>) {
    let settings = Settings {
        node_timeout_ms,
        retry_delay_ms: 50,
        retry_jitter_ms: 100,
        ..Settings::default()
    };
    let address = |node: usize| Address {
        host: node.to_string(),
        port: 1,
    };
    let addresses: Vec<Address> = (0..nodes).map(address).collect();
    let mut coordinator = Coordinator::new(&settings, &addresses, former).expect("nodes");
    coordinator.seed(seed);
    coordinator.gets_notifications = true;
    (coordinator, (0..nodes).map(|_| Link::default()).collect())
}

pub(super) struct World {
    pub(super) servers: Vec<Server>,
    /// The value of `quorum.node-timeout`. After changing it, call
    /// [`reconfigure_coordinators`](Self::reconfigure_coordinators).
    pub(super) node_timeout: u64,
    pub(super) loses_notifications: bool,
    pub(super) releases_with_token: bool,
    pub(super) error_while_down: &'static str,
    coordinators: Vec<(Coordinator, Vec<Link>)>,
    clients: Vec<Client>,
    /// The client of each request that is in progress.
    requests: BTreeMap<Number, usize>,
    last_request: u64,
    /// Scheduled renewals, as time and client index.
    renewals: BTreeSet<(u64, usize)>,
    ttl: u64,
    now: u64,
}

impl World {
    pub(super) fn new(nodes: usize, ttl: u64, seed: u64) -> Self {
        let coordinator =
            |index: usize| new_coordinator(nodes, TIMEOUT, seed * 10 + index as u64, None);
        Self {
            servers: (0..nodes).map(|_| Server::default()).collect(),
            node_timeout: TIMEOUT,
            loses_notifications: false,
            releases_with_token: true,
            error_while_down: "refused",
            coordinators: (0..COORDINATORS).map(coordinator).collect(),
            clients: Vec::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            renewals: BTreeSet::new(),
            ttl,
            now: 0,
        }
    }

    pub(super) fn holders(&self) -> usize {
        let holds = self.clients.iter().filter_map(|client| client.hold);
        holds.count()
    }

    /// The number of waiters on each node.
    pub(super) fn waiters(&self) -> Vec<usize> {
        let servers = self.servers.iter();
        servers.map(|server| server.node.waiters()).collect()
    }

    /// The number of `UNVOTE`s that each node has executed, not counting those that only remove a waiter from a queue.
    pub(super) fn unvotes(&self) -> Vec<usize> {
        self.servers.iter().map(|server| server.unvotes).collect()
    }

    pub(super) fn count_log_lines(&mut self, part: &str) -> usize {
        self.coordinators
            .iter_mut()
            .flat_map(|(coordinator, _)| coordinator.take_log_lines())
            .filter(|(LogLine::Notice(line) | LogLine::Warning(line))| line.contains(part))
            .count()
    }

    pub(super) fn join(&mut self, client: Client) {
        self.clients.push(client);
        let (ttl, timeout) = (self.ttl(), Some(Timeout::Forever));
        self.submit(self.clients.len() - 1, Task::Acquire { ttl, timeout });
    }

    /// Lets all holders of a lock release it.
    pub(super) fn release(&mut self, key: &str) {
        for client in 0..self.clients.len() {
            if self.clients[client].key == key
                && let Some((token, _)) = self.clients[client].hold.take()
            {
                self.requests.retain(|_, requester| *requester != client);
                let token = self.releases_with_token.then_some(token);
                self.submit(client, Task::Release { token });
            }
        }
    }

    /// Releases a random subset of the locks that have waiters.
    pub(super) fn release_some(&mut self, random: &mut fastrand::Rng) {
        let requesters = self.requests.values().map(|client| &self.clients[*client]);
        let waiters = requesters.filter(|client| client.hold.is_none());
        let keys: BTreeSet<String> = waiters.map(|client| client.key.clone()).collect();
        for key in keys.iter().filter(|_| random.bool()) {
            self.release(key);
        }
    }

    pub(super) fn stop(&mut self, node: usize) {
        self.servers[node].stop();
        self.disconnect(node);
    }

    /// Resumes a frozen node whose connections were closed meanwhile. It still executes up to `count` buffered commands
    /// from each connection, but the replies are lost.
    pub(super) fn thaw_after_disconnect(&mut self, node: usize, count: usize) {
        let now = self.clocks();
        let server = &mut self.servers[node];
        server.is_frozen = false;
        for input in server.inputs.values_mut() {
            input.truncate(count);
        }
        server.run(node, now);
        self.disconnect(node);
    }

    pub(super) fn restart_coordinators(&mut self) {
        self.replace_coordinators(false);
    }

    /// Replaces the coordinators with new ones that inherit their state, as after `CONFIG SET`.
    pub(super) fn reconfigure_coordinators(&mut self) {
        self.replace_coordinators(true);
    }

    fn replace_coordinators(&mut self, inherits: bool) {
        assert!(self.requests.is_empty());
        self.servers.iter_mut().for_each(Server::disconnect);
        for (seed, slot) in (self.now..).zip(&mut self.coordinators) {
            *slot = new_coordinator(
                self.servers.len(),
                self.node_timeout,
                seed,
                inherits.then_some(&slot.0),
            );
        }
    }

    /// Resets the connections to a node that was cut off, which is simulated as frozen, and ends the cut.
    pub(super) fn heal_after_reset(&mut self, node: usize) {
        self.close_links(node, DISCARDED);
        self.servers[node].is_frozen = false;
    }

    fn disconnect(&mut self, node: usize) {
        self.close_links(node, "reset");
    }

    fn close_links(&mut self, node: usize, reason: &str) {
        self.servers[node].disconnect();
        let (now, monotonic) = (self.now, self.clocks().monotonic);
        for (coordinator, links) in &mut self.coordinators {
            while let Some((tag, report)) = links[node].replied(Sent::Unknown(reason.into()), now) {
                coordinator.reported(tag, report, monotonic);
            }
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.servers[node].is_down = false;
    }

    pub(super) fn pass(&mut self, ms: u64) -> Verdict {
        for _ in 0..ms / TICK {
            self.now += TICK;
            for node in 0..self.servers.len() {
                self.run_server(node);
            }
            self.renew()?;
            for index in 0..COORDINATORS {
                self.run_coordinator(index);
                self.tell_clients(index)?;
            }
        }
        let mut holds = self.clients.iter().filter_map(|client| client.hold);
        if holds.any(|(_, until)| until <= self.now) {
            return Err(LOST);
        }
        Ok(())
    }

    fn clocks(&self) -> Now {
        Now {
            monotonic: MonotonicMicros(self.now * 1_000),
            wall: UnixMicros(1_800_000_000_000_000 + self.now * 1_000),
        }
    }

    fn ttl(&self) -> Ttl {
        Ttl::from_millis(self.ttl.cast_signed()).expect("a ttl")
    }

    fn submit(&mut self, client: usize, task: Task) {
        let Client { key, is_shared, .. } = &self.clients[client];
        // Give each client of a key an owner name with a different first byte, which is how simulated nodes tell owners
        // apart. Pad the name to a realistic length, because a node reads a limited number of bytes per iteration.
        let rank = self.clients[..client]
            .iter()
            .filter(|other| other.key == *key);
        let mut owner = vec![b'-'; 80];
        owner[0] = b'a' + u8::try_from(rank.count()).expect("a few");
        let mut job = Job::new(key.as_bytes(), &owner, task);
        job.wants_share = *is_shared && matches!(task, Task::Acquire { .. });
        self.last_request += 1;
        let (number, now) = (Number(self.last_request), self.clocks());
        self.requests.insert(number, client);
        let (coordinator, _) = &mut self.coordinators[client % COORDINATORS];
        coordinator.submit(number, job, now.monotonic, now.wall);
    }

    fn renew(&mut self) -> Verdict {
        while let Some(&(due, client)) = self.renewals.first()
            && due <= self.now
        {
            self.renewals.pop_first();
            match self.clients[client].hold {
                Some((_, until)) if until <= self.now => return Err(LOST),
                Some((token, _)) => {
                    let (ttl, token) = (self.ttl(), Some(token));
                    self.submit(client, Task::Renew { ttl, token });
                }
                None => {}
            }
        }
        Ok(())
    }

    fn run_server(&mut self, node: usize) {
        let now = self.clocks();
        for output in self.servers[node].run(node, now) {
            match output {
                Output::Reply(index, value) => {
                    let (coordinator, links) = &mut self.coordinators[index];
                    let replied = links[node].replied(Sent::Replied(value), self.now);
                    let (tag, report) = replied.expect("a message");
                    coordinator.reported(tag, report, now.monotonic);
                }
                Output::Notification(_) if self.loses_notifications => {}
                Output::Notification(notification) => {
                    for (coordinator, _) in &mut self.coordinators {
                        if coordinator.channel().ends_with(&notification.place.channel) {
                            coordinator.notified(
                                node,
                                &notification.key,
                                notification.place.since,
                                now.monotonic,
                            );
                        }
                    }
                }
            }
        }
    }

    fn run_coordinator(&mut self, index: usize) {
        let Now { monotonic, wall } = self.clocks();
        let (coordinator, links) = &mut self.coordinators[index];
        for link in links.iter_mut() {
            while let Some((tag, sent)) = link.in_time.front().copied()
                && sent + self.node_timeout <= self.now
            {
                link.overdue.extend(link.in_time.pop_front());
                let overdue = Report::Overdue(Sent::Unknown("timed out".into()));
                coordinator.reported(tag, overdue, monotonic);
            }
        }
        coordinator.watch(monotonic);
        coordinator.run_timers(monotonic, wall);
        while let outgoing = coordinator.take_outgoing()
            && !outgoing.is_empty()
        {
            for message in outgoing {
                let (tag, server) = (message.tag, &mut self.servers[message.tag.node]);
                if server.is_down {
                    coordinator.reported(
                        tag,
                        Report::Final(Sent::Failed(self.error_while_down.into())),
                        monotonic,
                    );
                    continue;
                }
                let words = message.command.args_iter().filter_map(|arg| match arg {
                    Arg::Simple(word) => Some(String::from_utf8_lossy(word).into_owned()),
                    _ => None,
                });
                let (sent, words) = (self.now, words.collect());
                let input = server.inputs.entry(index).or_default();
                input.push_back(Command { sent, words });
                links[tag.node].in_time.push_back((tag, sent));
            }
        }
    }

    fn tell_clients(&mut self, index: usize) -> Verdict {
        for done in self.coordinators[index].0.take_done() {
            self.coordinators[index].0.reply_delivered(done.number);
            let (Some(client), Finished::Round(outcome, _)) =
                (self.requests.remove(&done.number), done.result)
            else {
                continue;
            };
            match (outcome, self.clients[client].hold) {
                (_, Some((_, until))) if until <= self.now => return Err(LOST),
                (
                    Outcome::Acquired { token, validity } | Outcome::Renewed { token, validity },
                    _,
                ) => {
                    let until = self.now + validity;
                    self.clients[client].hold = Some((token, until));
                    self.renewals.insert((until - 2 * self.ttl / 3, client));
                    self.check_alone(client)?;
                }
                (Outcome::NoQuorum(_), Some(_)) => {
                    self.renewals.insert((self.now + BACKOFF, client));
                }
                (_, Some(_)) => return Err(LOST),
                // The client has no hold and was granted none, as after a release, so there is nothing to check.
                (_, None) => {}
            }
        }
        Ok(())
    }

    fn check_alone(&self, client: usize) -> Verdict {
        let Client { key, is_shared, .. } = &self.clients[client];
        let is_rival = |(index, other): (usize, &Client)| {
            index != client
                && other.hold.is_some()
                && other.key == *key
                && !(other.is_shared && *is_shared)
        };
        if self.clients.iter().enumerate().any(is_rival) {
            return Err("two holders");
        }
        Ok(())
    }
}
