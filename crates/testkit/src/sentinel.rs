//! Sentinels, which watch a primary and put a replica into its place.

use std::fs::{self, File};
use std::io;
use std::iter;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::builder::free_port;
use super::flavour::Flavour;
use super::process::show_log;
use super::raw::Raw;
use super::reply::Reply;
use super::wait::{wait_at_most, wait_for};
use super::words::ToWords;

/// How many sentinels there are, and how many have to agree.
const SENTINELS: usize = 3;
const QUORUM: usize = 2;

/// After how many milliseconds without an answer a server is down for a sentinel while all is well: for
/// ever, since a busy machine must not make a fault of its own.
const UNHURRIED: u32 = 600_000;

/// How often a sentinel pings a server, in milliseconds. It promotes no replica whose `INFO` is older
/// than five times as long, and asks for that once a second while the primary is down.
const PING_PERIOD: u32 = 400;

/// After how many milliseconds sentinels give a failover up, and after twice as many they elect anew: another
/// replica would be promoted beside the first, if this took longer.
const FAILOVER_TIMEOUT: u32 = 3_000;

/// How long sentinels may take: they wait for a while before they vote again.
const LIMIT: Duration = Duration::from_secs(60);

const REST: Duration = Duration::from_millis(20);

/// The file in a sentinel's directory that it logs to.
const LOG: &str = "sentinel.log";

/// Looks less often than other waits do: each look takes several connections.
fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let outcome = wait_at_most(LIMIT, || {
        let is_done = done();
        if !is_done {
            thread::park_timeout(REST);
        }
        is_done.then_some(())
    });
    outcome.unwrap_or_else(|| panic!("waited {LIMIT:?} in vain for {what}"));
}

/// Three sentinels of one primary, which they call `locks`. They end with the test.
pub struct Sentinels(Vec<Sentinel>);

impl Sentinels {
    /// Watches the primary on this port, and its replicas on these. No failover begins by itself before
    /// [`Self::find_down_after`].
    pub fn watch(flavour: Flavour, primary: u16, replicas: &[u16]) -> Self {
        let sentinels = (0..SENTINELS).map(|_| Sentinel::start(flavour, primary));
        let sentinels = Self(sentinels.collect());
        sentinels.wait_until_ready(replicas);
        sentinels
    }

    /// Has a server count as down after so many milliseconds without an answer. More than
    /// [`PING_PERIOD`], which is also how long a sentinel takes to connect again: sentinels end the
    /// connections to the server that they promote, and would call it down.
    pub fn find_down_after(&self, ms: u32) {
        self.set("down-after-milliseconds", ms);
    }

    pub fn ports(&self) -> Vec<u16> {
        self.0.iter().map(|sentinel| sentinel.port).collect()
    }

    pub fn set(&self, setting: &str, ms: u32) {
        for sentinel in &self.0 {
            let set = format!("SENTINEL SET locks {setting} {ms}");
            assert_eq!(sentinel.call(&set), "OK");
        }
    }

    /// Has them replace a primary that is down, and returns the port of the new one.
    pub fn replace(&self, primary: u16) -> u16 {
        self.find_down_after(1_000);
        let next = self.wait_for_successor(primary);
        self.find_down_after(UNHURRIED);
        next
    }

    /// Replaces a primary that is well. The old one is told later.
    pub fn fail_over(&self, primary: u16) -> u16 {
        self.fail_over_by("SENTINEL FAILOVER locks", primary)
    }

    /// Has a primary that is well wait for its successor, as Valkey can from 9.0 on.
    pub fn fail_over_coordinated(&self, primary: u16) -> u16 {
        // It is not begun in the last second.
        self.set("failover-timeout", 10 * FAILOVER_TIMEOUT);
        self.fail_over_by("SENTINEL FAILOVER locks COORDINATED", primary)
    }

    fn fail_over_by(&self, command: &str, primary: u16) -> u16 {
        wait_until("the sentinel to replace the primary", || {
            let seen = self.0[0].call("SENTINEL MASTER locks");
            let is_old = *seen.field("port") == *primary.to_string().as_str();
            let flags = seen.field("flags").as_text();
            if is_old && !flags.contains("failover_in_progress") {
                // It refuses for as long as its last failover is not over, and gives up if it has not heard of a
                // replica for a while.
                self.0[0].call(command);
            }
            !is_old
        });
        self.wait_for_successor(primary)
    }

    /// Waits until all of them name one other primary, and until it is one.
    pub fn wait_for_successor(&self, primary: u16) -> u16 {
        let mut next = primary;
        wait_until("the sentinels to agree", || {
            next = self.0[0].primary();
            next != primary && self.0.iter().all(|sentinel| sentinel.primary() == next)
        });
        wait_until("the new primary", || is_primary(next));
        next
    }

    /// Waits until each of them knows the others and these replicas, and finds all of them well.
    pub fn wait_until_ready(&self, replicas: &[u16]) {
        for sentinel in &self.0 {
            wait_until("a sentinel that is ready", || sentinel.is_ready(replicas));
        }
    }
}

/// The answer to a command over a connection of its own: sentinels end those of all clients when they make a
/// server something else.
fn ask(port: u16, command: &str) -> io::Result<Reply> {
    let mut connection = Raw::connect(port)?;
    connection.try_send(&command.to_words())?;
    connection.try_read()
}

fn is_primary(port: u16) -> bool {
    ask(port, "ROLE").is_ok_and(|role| role.items()[0] == "master")
}

struct Sentinel {
    child: Child,
    port: u16,
    /// Its configuration, which it writes itself, and its log.
    dir: TempDir,
}

impl Sentinel {
    /// Looks at the servers several times a second, so that a failover takes about a second and not half a
    /// minute. It tells the others less often: one that was told of no failover for four times as long makes
    /// the new primary a replica again.
    fn start(flavour: Flavour, primary: u16) -> Self {
        // Another process can take a port that was free.
        let started = iter::repeat_with(|| Self::try_start(flavour, primary))
            .take(20)
            .flatten()
            .next();
        let sentinel = started.expect("a sentinel");
        let often = format!(
            "SENTINEL DEBUG INFO-PERIOD 200 PING-PERIOD {PING_PERIOD} ASK-PERIOD 100 \
             PUBLISH-PERIOD 1000"
        );
        assert_eq!(sentinel.call(&often), "OK");
        sentinel
    }

    fn try_start(flavour: Flavour, primary: u16) -> Option<Self> {
        let dir = TempDir::with_prefix("redis-lock-").expect("a temporary directory");
        let port = free_port();
        let text = format!(
            "port {port}\nbind 127.0.0.1\nsentinel monitor locks 127.0.0.1 {primary} {QUORUM}\n\
             sentinel down-after-milliseconds locks {UNHURRIED}\n\
             sentinel failover-timeout locks {FAILOVER_TIMEOUT}\n"
        );
        fs::write(dir.path().join("sentinel.conf"), text).expect("a configuration file");
        let log = File::create(dir.path().join(LOG)).expect("a log file");
        let child = Command::new(flavour.binary())
            .args(["sentinel.conf", "--sentinel"])
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log file"))
            .stderr(log)
            .spawn()
            .expect("a sentinel");
        let mut sentinel = Self { child, port, dir };
        let own = format!("process_id:{}", sentinel.child.id());
        let is_ready = wait_for("a sentinel", || {
            let is_over = sentinel
                .child
                .try_wait()
                .expect("a process to ask")
                .is_some();
            let info = (!is_over).then(|| ask(port, "INFO server").ok()).flatten();
            let is_own = info.is_some_and(|info| info.as_text().lines().any(|line| line == own));
            (is_over || is_own).then_some(is_own)
        });
        is_ready.then_some(sentinel)
    }

    fn call(&self, command: &str) -> Reply {
        Raw::connect(self.port).expect("a sentinel").call(command)
    }

    /// Where it says that the primary is.
    fn primary(&self) -> u16 {
        let address = self.call("SENTINEL GET-MASTER-ADDR-BY-NAME locks");
        address.items()[1].as_text().parse().expect("a port")
    }

    /// Whether it knows all others, and replicas that could take over.
    fn is_ready(&self, replicas: &[u16]) -> bool {
        // What another sentinel last said of the primary ("master_down") may be of the former one.
        let is_up = |flags: &str| {
            let mut flags = flags.split(',');
            !flags.any(|flag| ["s_down", "o_down", "disconnected"].contains(&flag))
        };
        let primary = self.call("SENTINEL MASTER locks");
        let others = self.call("SENTINEL SENTINELS locks");
        let known = self.call("SENTINEL REPLICAS locks");
        let is_well = |replica: &u16| {
            known.items().iter().any(|item| {
                *item.field("port") == *replica.to_string().as_str()
                    && item.field("flags").as_text() == "slave"
                    && item.field("master-link-status").as_text() == "ok"
            })
        };
        others.items().len() == SENTINELS - 1
            && others
                .items()
                .iter()
                .all(|other| is_up(other.field("flags").as_text()))
            && primary.field("flags").as_text() == "master"
            && replicas.iter().all(is_well)
    }
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            show_log(&self.dir.path().join(LOG));
        }
    }
}
