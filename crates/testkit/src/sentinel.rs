//! Sentinel processes for failover tests.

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
use super::set_up::SetUp;
use super::wait::{wait_at_most, wait_for};
use super::words::ToWords;

/// The number of Sentinels to start. `QUORUM` of them must agree that a primary is down.
const SENTINELS: usize = 3;
const QUORUM: usize = 2;

/// The initial `down-after-milliseconds`. It is so long that a busy machine does not trigger a failover.
const UNHURRIED: u32 = 600_000;

/// Sentinel's ping interval in milliseconds. While the primary is down, Sentinel requests `INFO` from each replica once
/// a second, and promotes a replica only if its last reply is at most five ping intervals old. So five intervals must
/// be well over a second, or Sentinel may find no replica to promote.
const PING_PERIOD: u32 = 400;

/// Sentinel's `failover-timeout` in milliseconds. It must be long enough for a failover to finish. Otherwise Sentinel
/// may start another failover after twice this time, and promote a second replica.
const FAILOVER_TIMEOUT: u32 = 3_000;

/// How long to wait for the Sentinels to reach an expected state. If they fail to elect a leader, they pause before
/// they try again, so this timeout must allow for that pause.
const LIMIT: Duration = Duration::from_secs(60);

const REST: Duration = Duration::from_millis(20);

/// The file in a sentinel's directory that it logs to.
const LOG: &str = "sentinel.log";

/// Polls until `done` returns true, and panics after `LIMIT`. Polls less often than the crate's general `wait_until`,
/// since the checks open a new connection for each command.
fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let outcome = wait_at_most(LIMIT, || {
        let is_done = done();
        if !is_done {
            thread::park_timeout(REST);
        }
        is_done.then_some(())
    });
    outcome.unwrap_or_else(|| panic!("timed out after {LIMIT:?} waiting for {what}"));
}

/// Three Sentinels that monitor one primary under the name `locks`. They are killed on drop.
pub struct Sentinels(Vec<Sentinel>);

impl Sentinels {
    /// Starts Sentinels for the primary and replicas on these ports. They tolerate an unresponsive primary for ten
    /// minutes, so a test that wants an automatic failover calls [`Self::find_down_after`] or [`Self::replace`].
    pub fn watch(flavour: Flavour, primary: u16, replicas: &[u16]) -> Self {
        let _set_up = SetUp;
        let sentinels = (0..SENTINELS).map(|_| Sentinel::start(flavour, primary));
        let sentinels = Self(sentinels.collect());
        sentinels.wait_until_ready(replicas);
        sentinels
    }

    /// Sets `down-after-milliseconds` to `ms`, which must exceed `PING_PERIOD`. When a replica is promoted, its
    /// connections are closed, and a Sentinel can take `PING_PERIOD` to reconnect. With a smaller `ms`, the Sentinel
    /// could declare the new primary down in that gap.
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

    /// Makes the Sentinels send the command `to` in place of `from`.
    pub fn rename_command(&self, from: &str, to: &str) {
        for sentinel in &self.0 {
            let set = format!("SENTINEL SET locks rename-command {from} {to}");
            assert_eq!(sentinel.call(&set), "OK");
        }
    }

    /// Changes the Sentinels' internal periods with `SENTINEL DEBUG`.
    pub fn debug(&self, periods: &str) {
        for sentinel in &self.0 {
            assert_eq!(sentinel.call(&format!("SENTINEL DEBUG {periods}")), "OK");
        }
    }

    /// Lets the Sentinels replace a primary that is down, and returns the new primary's port.
    pub fn replace(&self, primary: u16) -> u16 {
        self.find_down_after(1_000);
        let next = self.wait_for_successor(primary);
        self.find_down_after(UNHURRIED);
        next
    }

    /// Replaces a healthy primary with `SENTINEL FAILOVER`, and returns the new primary's port. Sentinel demotes the
    /// old primary only some time after the promotion.
    pub fn fail_over(&self, primary: u16) -> u16 {
        self.fail_over_by("SENTINEL FAILOVER locks", primary)
    }

    /// Runs a coordinated failover, in which the primary waits for its successor to catch up. Needs Valkey 9.0.
    pub fn fail_over_coordinated(&self, primary: u16) -> u16 {
        // Allow more time, because Sentinel does not start a coordinated failover if less than a second of its timeout
        // is left.
        self.set("failover-timeout", 10 * FAILOVER_TIMEOUT);
        self.fail_over_by("SENTINEL FAILOVER locks COORDINATED", primary)
    }

    fn fail_over_by(&self, command: &str, primary: u16) -> u16 {
        wait_until("the sentinel to replace the primary", || {
            let seen = self.0[0].call("SENTINEL MASTER locks");
            let is_old = *seen.field("port") == *primary.to_string().as_str();
            let flags = seen.field("flags").as_text();
            if is_old && !flags.contains("failover_in_progress") {
                // The primary is unchanged and no failover is running, so request one. This may take several tries:
                // Sentinel refuses or aborts a failover if its information about the replicas is stale.
                self.0[0].call(command);
            }
            !is_old
        });
        self.wait_for_successor(primary)
    }

    /// Waits until all Sentinels agree on a new primary and that server has been promoted. Returns its port.
    pub fn wait_for_successor(&self, primary: u16) -> u16 {
        let mut next = primary;
        wait_until("the sentinels to agree", || {
            next = self.0[0].primary();
            next != primary && self.0.iter().all(|sentinel| sentinel.primary() == next)
        });
        wait_until("the new primary", || is_primary(next));
        next
    }

    /// Waits until each Sentinel sees the primary, the other Sentinels and `replicas` as healthy.
    pub fn wait_until_ready(&self, replicas: &[u16]) {
        for sentinel in &self.0 {
            wait_until("a sentinel that is ready", || sentinel.is_ready(replicas));
        }
    }
}

/// Sends a command on a new connection, since Sentinel disconnects clients when it changes a server's role.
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
    /// The directory with the Sentinel's configuration file and log.
    dir: TempDir,
}

impl Sentinel {
    /// Starts a Sentinel with short polling periods, to speed up failovers.
    ///
    /// `PUBLISH-PERIOD` is kept longer than the others. A Sentinel that sees a promoted replica waits four such periods
    /// to hear of the failover from the other Sentinels. If it hears nothing, it may demote the new primary.
    fn start(flavour: Flavour, primary: u16) -> Self {
        // Retry, since another process can take a free port before the Sentinel binds it.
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
            "port {port}\nbind 127.0.0.1\nsentinel resolve-hostnames yes\n\
             sentinel monitor locks 127.0.0.1 {primary} {QUORUM}\n\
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

    /// The primary's port according to this Sentinel.
    fn primary(&self) -> u16 {
        let address = self.call("SENTINEL GET-MASTER-ADDR-BY-NAME locks");
        address.items()[1].as_text().parse().expect("a port")
    }

    /// Whether this Sentinel sees the primary, the other Sentinels and `replicas` as healthy.
    fn is_ready(&self, replicas: &[u16]) -> bool {
        // Match whole flags, so that `master_down` does not count as unhealthy. That flag means that another Sentinel
        // considers the primary down, and it may be left over from the former primary.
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
        // Ignore errors, since the Sentinel may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            show_log(&self.dir.path().join(LOG));
        }
    }
}
