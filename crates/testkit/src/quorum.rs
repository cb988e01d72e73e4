//! Starts and configures a quorum of test servers. Also suspends and resumes server processes.

use std::ops::Deref;
use std::process::Command;
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use super::builder::ServerBuilder;
use super::flavour::Flavour;
use super::server::{Server, Stopped};
use super::set_up::SetUp;
use super::wait::wait_until;

/// Servers that form a quorum. By default, each is both a node, which votes, and a coordinator, which collects votes
/// for clients.
///
/// A coordinator waits up to one minute for a node, while a test normally waits only ten seconds for a reply. So if a
/// test suspends a node and still gets a reply, the coordinator did not wait for that node. Tests that need a node to
/// time out set a shorter timeout.
pub struct Quorum {
    nodes: Vec<Server>,
}

impl Quorum {
    /// Starts `count` servers with synced append-only files, ready to vote.
    pub fn start(flavour: Flavour, count: usize) -> Self {
        Self::start_all((0..count).map(|_| Server::build(flavour).aof()))
    }

    /// Starts one server per builder, and configures them as a quorum.
    pub fn start_all(builders: impl IntoIterator<Item = ServerBuilder>) -> Self {
        let _set_up = SetUp;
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

    /// The addresses of all nodes, in the format of `quorum.nodes`.
    pub fn addresses(&self) -> String {
        let addresses = self.nodes.iter().map(address);
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Runs `CONFIG SET` on every node, and asserts that it succeeds.
    pub fn set(&self, name: &str, value: &str) {
        for node in &self.nodes {
            assert_eq!(node.call(("CONFIG", "SET", name, value)), "OK", "{name}");
        }
    }

    /// Kills the last node with `SIGKILL`. It stays in the other nodes' `quorum.nodes`.
    pub fn kill_last(&mut self) -> Stopped {
        self.nodes.pop().expect("a node").kill()
    }

    /// Configures a restarted node and adds it back.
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

/// A server's address, in the format of `quorum.nodes`.
pub fn address(node: &Server) -> String {
    format!("127.0.0.1:{}", node.port())
}

/// Applies the quorum settings to `node`. Errors are ignored if the node has not loaded the lock module.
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

/// Keeps a process suspended until dropped.
pub struct Paused {
    pid: u32,
}

impl Server {
    /// Ends the pause that follows a server's start (the quiet time), so that it grants locks and votes in a quorum at
    /// once.
    pub fn into_new_node(self) -> Self {
        assert_eq!(self.call("LOCK.QUIET END"), "OK");
        self
    }

    /// Suspends the server with `SIGSTOP`. Its connections stay open, and it reads their data when resumed.
    pub fn pause(&self) -> Paused {
        pause(self.pid())
    }
}

/// Suspends a process that the test has started.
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
