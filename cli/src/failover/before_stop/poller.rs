//! Sends the same request to many servers, each on its own thread, so that an unresponsive server does not delay the
//! others.

use crate::connect::Node;
use crate::deployment::Server;
use crate::failover::procedure::interruptions;
use crate::failure::Result;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Instant;

type Request<T> = dyn Fn(&mut Server) -> Result<T> + Send + Sync;

pub(super) struct Poller<T> {
    request: Arc<Request<T>>,
    workers: BTreeMap<String, Worker<T>>,
}

/// A thread with a connection to one server, and at most one request in flight.
struct Worker<T> {
    node: Node,
    requests: Sender<()>,
    replies: Receiver<Result<T>>,
    /// Whether the server has missed a reply deadline. `receive` does not wait for it again until it has replied
    /// successfully.
    is_late: bool,
}

impl<T: Send + 'static> Poller<T> {
    pub(super) fn new(request: impl Fn(&mut Server) -> Result<T> + Send + Sync + 'static) -> Self {
        Self {
            request: Arc::new(request),
            workers: BTreeMap::new(),
        }
    }

    /// Starts a worker thread for `node`. Returns `false` if there already is one for that address.
    pub(super) fn add(&mut self, node: Node) -> bool {
        let name = node.to_string();
        if self.workers.contains_key(&name) {
            return false;
        }
        let (requests, incoming) = mpsc::channel();
        let (outgoing, replies) = mpsc::channel();
        let request = Arc::clone(&self.request);
        let mut server = Server::new(node.clone());
        thread::spawn(move || {
            // Leave signals to the main thread, which blocks them during a failover.
            let _ = interruptions().thread_block();
            for () in incoming {
                let _ = outgoing.send(request(&mut server));
            }
        });
        self.workers.insert(
            name,
            Worker {
                node,
                requests,
                replies,
                is_late: false,
            },
        );
        true
    }

    /// Returns the node for `name`, a key of the map that `receive` returns.
    pub(super) fn node(&self, name: &str) -> Option<Node> {
        self.workers.get(name).map(|worker| worker.node.clone())
    }

    pub(super) fn send(&mut self) {
        for worker in self.workers.values_mut() {
            if worker.is_late {
                let Ok(outdated) = worker.replies.try_recv() else {
                    continue;
                };
                worker.is_late = outdated.is_err();
            }
            let _ = worker.requests.send(());
        }
    }

    /// Waits until `deadline` at most for the replies to the last `send`. Returns the successful ones, keyed by server
    /// address. Workers marked `is_late` are skipped.
    pub(super) fn receive(&mut self, deadline: Instant) -> BTreeMap<String, T> {
        let mut replies = BTreeMap::new();
        for (name, worker) in self.workers.iter_mut().filter(|(_, one)| !one.is_late) {
            let timeout = deadline.saturating_duration_since(Instant::now());
            match worker.replies.recv_timeout(timeout) {
                Ok(reply) => replies.extend(reply.map(|value| (name.clone(), value))),
                Err(_) => worker.is_late = true,
            }
        }
        replies
    }
}
