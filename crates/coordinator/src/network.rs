//! The coordinator and its connections to the nodes, for one version of the settings.

use super::coordinator::{Coordinator, LogLine, Pending, Tag};
use super::job::{Job, Number};
use super::link::{Host, Link, Login};
use super::requests::notification_of;
use crate::settings::{Settings, parse_nodes};
use lock::time::{MonotonicMicros, UnixMicros};
use std::os::fd::RawFd;
use std::rc::Rc;

/// Connects a [`Coordinator`] to one [`Link`] per node.
pub(super) struct Network {
    pub(super) settings: Settings,
    pub(super) coordinator: Coordinator,
    links: Vec<Link<Tag>>,
}

impl Network {
    /// Creates a coordinator and its links. The coordinator inherits state from `former`, the network of the previous
    /// settings. Returns `None` if the list of nodes is empty or invalid.
    pub(super) fn new(
        settings: &Settings,
        host: &Rc<dyn Host>,
        former: Option<&Self>,
    ) -> Option<Self> {
        let nodes = parse_nodes(&settings.nodes).ok()?;
        let former = former.map(|former| &former.coordinator);
        let coordinator = Coordinator::new(settings, &nodes, former)?;
        let login = Rc::new(Login::new(settings, &coordinator.channel()));
        let links = nodes
            .into_iter()
            .map(|address| Link::new(address, Rc::clone(&login), Rc::clone(host)))
            .collect();
        Some(Self {
            settings: settings.clone(),
            coordinator,
            links,
        })
    }

    /// Whether no client request, round or DNS lookup is in progress, so that the network can be dropped.
    pub(super) fn is_idle(&self) -> bool {
        self.coordinator.is_idle() && !self.has_threads()
    }

    /// Whether a lookup thread is running. It cannot be cancelled.
    pub(super) fn has_threads(&self) -> bool {
        !self.links.iter().all(Link::can_be_dropped)
    }

    /// Begins a request.
    pub(super) fn submit(
        &mut self,
        number: Number,
        job: Job,
        now: MonotonicMicros,
        wall: UnixMicros,
    ) {
        self.coordinator.submit(number, job, now, wall);
        self.exchange(now);
    }

    /// Takes over a pending request from the network that was in use before a settings change.
    pub(super) fn adopt(&mut self, number: Number, moved: Pending, now: MonotonicMicros) {
        self.coordinator.adopt(number, moved, now);
        self.exchange(now);
    }

    /// Marks this network as replaced after a settings change. Its rounds in progress finish, but it starts no new
    /// ones.
    pub(super) fn retire(&mut self, now: MonotonicMicros) {
        self.coordinator.retire(now);
        self.exchange(now);
    }

    /// Runs the periodic health and DNS checks, and returns lines to log. Call it several times a second.
    pub(super) fn watch(&mut self, now: MonotonicMicros, wall: UnixMicros) -> Vec<LogLine> {
        self.coordinator.read_clocks(now, wall);
        self.coordinator.gets_notifications = !self.links.iter().any(Link::misses_notifications);
        for link in self.links.iter_mut().filter(|link| link.is_connecting()) {
            link.ready(now);
            link.run_timers(now);
        }
        self.coordinator.watch(now);
        self.exchange(now);
        let mut log_lines = self.coordinator.take_log_lines();
        for link in &mut self.links {
            link.check_name(now);
            log_lines.extend(link.take_move().map(LogLine::Warning));
        }
        log_lines
    }

    /// Tells the coordinator that a request's client has stopped waiting for its reply.
    pub(super) fn client_gone(&mut self, number: Number, now: MonotonicMicros) {
        self.coordinator.client_gone(number, now);
        self.exchange(now);
    }

    /// Handles a readable or writable descriptor. Returns false if none of this network's links owns it.
    pub(super) fn ready(&mut self, fd: RawFd, now: MonotonicMicros) -> bool {
        let mut links = self.links.iter_mut();
        let Some(link) = links.find(|link| link.owns(fd)) else {
            return false;
        };
        link.ready(now);
        self.exchange(now);
        true
    }

    /// Fires the timers that are due.
    pub(super) fn run_timers(&mut self, now: MonotonicMicros, wall: UnixMicros) {
        // Read first: a reply that has arrived must not time out just because this server was busy.
        for link in &mut self.links {
            link.ready(now);
            link.run_timers(now);
        }
        self.exchange(now);
        self.coordinator.run_timers(now, wall);
        self.exchange(now);
    }

    /// Writes pending messages, without blocking.
    pub(super) fn flush(&mut self, now: MonotonicMicros) {
        for link in &mut self.links {
            link.flush(now);
        }
        self.exchange(now);
    }

    /// When to call [`run_timers`](Self::run_timers).
    pub(super) fn next_wakeup(&self) -> Option<MonotonicMicros> {
        self.links
            .iter()
            .filter_map(Link::next_wakeup)
            .chain(self.coordinator.next_wakeup())
            .min()
    }

    /// Passes reports and notifications to the coordinator, and its messages to the links, until neither has more.
    fn exchange(&mut self, now: MonotonicMicros) {
        loop {
            for (node, link) in self.links.iter_mut().enumerate() {
                for (tag, report) in link.take_reports() {
                    self.coordinator.reported(tag, report, now);
                }
                for message in link.take_messages() {
                    if let Some((since, key)) = notification_of(&message) {
                        self.coordinator.notified(node, key, since, now);
                    }
                }
            }
            let outgoing = self.coordinator.take_outgoing();
            if outgoing.is_empty() {
                return;
            }
            for outgoing in outgoing {
                if let Some(link) = self.links.get_mut(outgoing.tag.node) {
                    link.send(outgoing, now);
                }
            }
        }
    }
}
