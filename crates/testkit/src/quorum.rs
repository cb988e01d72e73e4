//! Servers that are the nodes of one quorum.

use std::ops::Deref;
use std::process::Command;
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use super::builder::ServerBuilder;
use super::flavour::Flavour;
use super::server::{Server, Stopped};
use super::wait::wait_until;

/// Servers that know all of them as the nodes of a quorum. Each can be asked for its locks.
///
/// A node has a minute for an answer, which is longer than any test waits: who gets an answer did
/// not wait for a node that is stopped. A test that wants a node to be given up sets a short time.
pub struct Quorum {
    nodes: Vec<Server>,
}

impl Quorum {
    /// So many servers of one kind, with files that let them vote at once.
    pub fn start(flavour: Flavour, count: usize) -> Self {
        Self::start_all((0..count).map(|_| Server::build(flavour).aof()))
    }

    /// The servers that are described here.
    pub fn start_all(builders: impl IntoIterator<Item = ServerBuilder>) -> Self {
        let starting: Vec<_> = builders
            .into_iter()
            .map(|builder| thread::spawn(|| builder.start()))
            .collect();
        let nodes: Vec<Server> = starting
            .into_iter()
            .map(|node| node.join().expect("a server"))
            .collect();
        let quorum = Self { nodes };
        let addresses = quorum.addresses();
        for node in &quorum.nodes {
            configure(node, &addresses);
            if has_module(node) {
                assert_eq!(node.call("LOCK.QUIET END"), "OK");
            }
        }
        quorum
    }

    /// The list of all nodes, as the setting has it.
    pub fn addresses(&self) -> String {
        let addresses = self.nodes.iter().map(address);
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Sets something on every node that has the module.
    pub fn set(&self, name: &str, value: &str) {
        for node in &self.nodes {
            assert_eq!(node.call(("CONFIG", "SET", name, value)), "OK", "{name}");
        }
    }

    /// Kills the last node, as `kill -9` does. The others have it in their lists all the same.
    pub fn kill_last(&mut self) -> Stopped {
        self.nodes.pop().expect("a node").kill()
    }

    /// Takes a node in that was killed and has been started again.
    pub fn rejoin(&mut self, node: Server, addresses: &str) {
        configure(&node, addresses);
        self.nodes.push(node);
    }
}

impl Deref for Quorum {
    type Target = [Server];

    fn deref(&self) -> &[Server] {
        &self.nodes
    }
}

/// Where a server listens, as the setting has it.
pub fn address(node: &Server) -> String {
    format!("127.0.0.1:{}", node.port())
}

/// Tells a node of all nodes. One without the module is left alone.
fn configure(node: &Server, addresses: &str) {
    for (name, value) in [
        ("quorum.nodes", addresses),
        ("quorum.node-timeout", "60000"),
        ("lock.quorum-max-ttl", "1000000"),
        ("quorum.retry-delay", "2"),
        ("quorum.retry-jitter", "20"),
    ] {
        let set = node.call(("CONFIG", "SET", name, value));
        assert!(set == "OK" || !has_module(node), "{name}: {set:?}");
    }
}

fn has_module(node: &Server) -> bool {
    let modules = node.call("MODULE LIST");
    let mut modules = modules.items().iter();
    modules.any(|module| *module.field("name") == *"lock")
}

/// A process that stands still until this is dropped.
pub struct Paused {
    pid: u32,
}

impl Server {
    /// Tells a new server that it has granted nothing, so that it votes at once.
    pub fn into_new_node(self) -> Self {
        assert_eq!(self.call("LOCK.QUIET END"), "OK");
        self
    }

    /// Stops the process, which keeps its connections and gets what is sent to it later.
    pub fn pause(&self) -> Paused {
        pause(self.pid())
    }
}

/// Stops a process that a test has started.
pub fn pause(pid: u32) -> Paused {
    let paused = Paused { pid };
    paused.signal(Signal::STOP);
    wait_until("the process to stand still", || {
        let state = Command::new("ps")
            .args(["-o", "stat=", "-p", &pid.to_string()])
            .output()
            .expect("the state of a process");
        state.stdout.starts_with(b"T")
    });
    paused
}

impl Paused {
    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.pid.cast_signed()).expect("the id of a process");
        kill_process(pid, signal).expect("a signal to send");
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        self.signal(Signal::CONT);
    }
}
