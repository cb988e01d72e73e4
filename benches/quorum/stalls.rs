//! What others notice while a coordinator has nodes that do not answer.

use super::Figures;
use crate::scale::sized;
use std::fs;
use std::time::{Duration, Instant};
use testkit::{Flavour, Server, SilentResolver};

const TIME: Duration = sized(Duration::from_secs(5), Duration::from_millis(200));

/// Finds the longest `PING` of a server that asks a node which stands still, one that is gone, and one whose name
/// nobody looks up; and of a server that asks nobody, at the same time. The time in which there was no free processor
/// does not count.
pub(crate) fn stalls(flavour: Flavour) -> Figures {
    let resolver = SilentResolver::new();
    let server = Server::build(flavour).resolver(&resolver).start();
    let still = Server::build(flavour).start();
    let gone = Server::start(flavour);
    let nodes = format!(
        "silent.example:1,127.0.0.1:{},127.0.0.1:{}",
        gone.port(),
        still.port()
    );
    let _killed = gone.kill();
    let set = format!("CONFIG SET quorum.node-timeout 50 quorum.nodes {nodes}");
    assert_eq!(server.call(set), "OK");
    let paused = still.pause();
    let idle = Server::start(flavour);
    let mut asking = server.raw();
    let mut bystanders = [&server, &idle].map(|server| (server.pid().to_string(), server.raw()));
    let mut longest = [Duration::ZERO; 2];
    let until = Instant::now() + TIME;
    asking.send("LOCK.QACQUIRE stalls o 1000");
    while Instant::now() < until {
        if asking.has_reply() {
            assert_eq!(asking.read().error_code(), Some("NOQUORUM"));
            asking.send("LOCK.QACQUIRE stalls o 1000");
        }
        for ((process, bystander), longest) in bystanders.iter_mut().zip(&mut longest) {
            let without_processor = || waited("self") + waited(process);
            let (start, before) = (Instant::now(), without_processor());
            assert_eq!(bystander.call("PING"), "PONG");
            let waited = without_processor().saturating_sub(before);
            *longest = start.elapsed().saturating_sub(waited).max(*longest);
        }
    }
    resolver.answer();
    drop(paused);
    let [longest, of_idle] = longest;
    vec![(
        "longest `PING` while nodes and a resolver do not answer".to_owned(),
        format!("{longest:.2?}, of an idle server {of_idle:.2?}"),
    )]
}

/// How long the main thread of a process has waited for a processor.
fn waited(process: &str) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{process}/schedstat")).expect("a process");
    let waited = stat.split(' ').nth(1).and_then(|time| time.parse().ok());
    Duration::from_nanos(waited.expect("nanoseconds"))
}
