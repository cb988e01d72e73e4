//! Functions that cause the events in the cost table of `docs/reference/guarantees.md`. After each, the current primary is the
//! first entry of `Deployment::servers`.

use std::process::Command;
use std::thread;
use std::time::Duration;

use testkit::{Reply, Server, Stopped, cli};

use super::deployment::{Deployment, side_by_side};
use crate::failover::site::{eventually, field};

/// The duration of a simulated freeze, slow script, slow snapshot or replication lag.
const WHILE: Duration = Duration::from_secs(3);

const STALLED: &str = "4";

pub(super) fn ok(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

/// Stops a server with `SIGTERM`, as systemd and Kubernetes do.
fn terminate(server: Server) -> Stopped {
    let kill = Command::new("kill").arg(server.pid().to_string()).status();
    assert!(kill.unwrap().success());
    server.wait_for_end()
}

fn follow(replica: &Server, port: u16) {
    ok(replica, &format!("REPLICAOF 127.0.0.1 {port}"));
}

fn wait_for_refusal(primary: &Server) {
    eventually("the primary to refuse writes", || {
        field(primary, "min_slaves_good_slaves") == "0"
    });
}

/// Closes the replication links, and waits until the primary refuses writes. The replicas cannot reconnect through the
/// proxy until `Proxy::heal` is called.
fn take_links_down(site: &Deployment) {
    site.network().cut_off_from_all_but(&[]);
    site.primary().call("CLIENT KILL TYPE replica");
    wait_for_refusal(site.primary());
}

pub(super) fn replicas_restart_in_turn(site: &mut Deployment) {
    for _ in 0..2 {
        let replica = site.servers.remove(1).kill().start();
        site.servers.push(replica);
        site.wait_for_replicas();
    }
}

fn restart_replicas(site: &mut Deployment, stop: fn(Server) -> Stopped) {
    let stopped = side_by_side(site.servers.split_off(1), stop);
    wait_for_refusal(site.primary());
    site.servers.extend(side_by_side(stopped, Stopped::start));
}

pub(super) fn replicas_stop_and_start(site: &mut Deployment) {
    restart_replicas(site, terminate);
}

pub(super) fn replicas_crash_and_start(site: &mut Deployment) {
    restart_replicas(site, |replica| {
        let stopped = replica.kill();
        // Delete any snapshot left by the first sync, so that the replica cannot resume replication from it.
        let _ = std::fs::remove_file(stopped.dir().join("dump.rdb"));
        stopped
    });
}

/// Adds a little over `bytes` bytes to the replication stream without growing the dataset.
fn write(primary: &Server, bytes: usize) {
    let mut writer = primary.raw();
    writer.send("MULTI");
    writer.send(("SET", "ballast", vec![b'x'; bytes]));
    writer.send_all(["DEL ballast", "EXEC"]);
    let replies = [(); 4].map(|()| writer.read());
    assert_eq!(replies[3].items().len(), 2);
}

/// A size in bytes that exceeds the primary's replication backlog. The backlog's default size differs between servers.
fn overflow(primary: &Server) -> usize {
    usize::try_from(primary.info_number("replication", "repl_backlog_size")).unwrap() + (2 << 20)
}

/// Runs `cause`, and waits until the primary has started one full resync for each of `replicas` replicas.
fn resync(site: &Deployment, replicas: u64, cause: impl FnOnce(&Server)) {
    let full_syncs = || site.primary().info_number("stats", "sync_full");
    let before = full_syncs();
    cause(site.primary());
    eventually("a full resync", || full_syncs() >= before + replicas);
}

/// Lowers the replica output buffer limit from 256 MB to 1 MB, so that a test can overflow it quickly. If the
/// replication backlog is larger than that, the server uses the backlog's size as the limit.
fn limit_buffers(primary: &Server) {
    let set = [
        "CONFIG",
        "SET",
        "client-output-buffer-limit",
        "replica 1mb 0 0",
    ];
    assert_eq!(primary.call(set), "OK");
}

pub(super) fn one_overflows_its_buffer(site: &mut Deployment) {
    resync(site, 1, |primary| {
        limit_buffers(primary);
        let _paused = site.replicas()[0].pause();
        let mut chunks_left = 8;
        // Write until the primary disconnects the suspended replica, and then keep writing until `chunks_left` runs
        // out. That pushes the replica's offset out of the backlog, so it will need a full resync.
        while chunks_left > 0 {
            write(primary, 256 << 10);
            site.replicas()[1].wait_in_sync_with(primary);
            chunks_left -= u32::from(field(primary, "connected_slaves") == "1");
        }
    });
}

pub(super) fn both_overflow_their_buffers(site: &mut Deployment) {
    resync(site, 2, |primary| {
        limit_buffers(primary);
        write(primary, overflow(primary));
    });
}

fn overflow_the_backlog(site: &Deployment, replicas: &[Server]) {
    resync(site, replicas.len() as u64, |primary| {
        for replica in replicas {
            site.network().hold_back_from(replica.port());
        }
        write(primary, overflow(primary));
        for replica in replicas {
            assert_eq!(replica.call("CLIENT KILL TYPE master"), 1);
        }
        let others = site.replicas().len() - replicas.len();
        eventually("the backlog to move on", || {
            let number = |name| primary.info_number("replication", name);
            let has_lost = |replica: &Server| {
                let offset = replica.info_number("replication", "slave_repl_offset");
                number("repl_backlog_first_byte_offset") > offset + 1
            };
            number("connected_slaves") == others as u64 && replicas.iter().all(has_lost)
        });
        site.network().heal();
    });
}

pub(super) fn one_overflows_the_backlog(site: &mut Deployment) {
    overflow_the_backlog(site, &site.replicas()[..1]);
}

pub(super) fn both_overflow_the_backlog(site: &mut Deployment) {
    overflow_the_backlog(site, site.replicas());
}

pub(super) fn replicas_lag(site: &mut Deployment) {
    for replica in site.replicas() {
        site.network().hold_back_from(replica.port());
    }
    ok(site.primary(), "SET late 1");
    thread::sleep(WHILE);
    for replica in site.replicas() {
        assert_eq!(replica.call("EXISTS late"), 0);
    }
    site.network().heal();
}

pub(super) fn links_fail(site: &mut Deployment) {
    site.network().cut_off_from_all_but(&[]);
    wait_for_refusal(site.primary());
    site.network().heal();
    site.wait_for_replicas();
    take_links_down(site);
    site.network().heal();
}

pub(super) fn replicas_return_from_another_primary(site: &mut Deployment) {
    let (new, other) = (&site.replicas()[0], &site.replicas()[1]);
    take_links_down(site);
    ok(new, "REPLICAOF NO ONE");
    follow(other, new.port());
    eventually("the other primary's history", || {
        field(other, "master_replid") == field(new, "master_replid")
    });
    for replica in [other, new] {
        follow(replica, site.primary().port());
    }
}

pub(super) fn replicas_are_added(site: &mut Deployment) {
    let mut added = side_by_side(&site.servers[..2], |source| {
        site.build().replica_of(source).start()
    });
    site.others.extend(added.pop());
    site.servers.extend(added);
}

/// Disconnects the real replicas, and then has an unauthorised replica and `redis-cli --rdb` send sync requests. The
/// module must not mistake those for returning replicas. The disconnect is needed because the module inspects sync
/// requests only while the primary suspects that a failover has replaced it.
pub(super) fn others_ask_while_the_links_are_down(site: &mut Deployment) {
    let primary = site.primary();
    ok(primary, "ACL SETUSER stray on >secret +ping +replconf");
    let stray = site.build().start();
    ok(&stray, "CONFIG SET masteruser stray masterauth secret");
    // The links stay down until `redis-cli --rdb` has its snapshot, so let the primary send that without delay.
    ok(primary, "CONFIG SET repl-diskless-sync-delay 0");
    take_links_down(site);
    follow(&stray, primary.port());
    let mut fetch = Command::new("redis-cli");
    fetch.args(["-p", &primary.port().to_string(), "--rdb"]);
    let fetched = fetch.arg(stray.dir().join("copy.rdb")).output().unwrap();
    assert!(fetched.status.success(), "{fetched:?}");
    eventually("refusals", || primary.command_stats("psync").rejected >= 2);
    site.network().heal();
    site.others.push(stray);
}

/// Changes the replication password on the primary. The replicas get the new password only after they have failed to
/// reconnect with the old one.
pub(super) fn password_changes(site: &mut Deployment) {
    let primary = site.primary();
    let give_replicas = |password: &str| {
        for replica in site.replicas() {
            ok(
                replica,
                &format!("CONFIG SET masteruser replica masterauth {password}"),
            );
        }
    };
    ok(
        primary,
        "ACL SETUSER replica on >old +ping +replconf +psync",
    );
    give_replicas("old");
    ok(primary, "ACL SETUSER replica resetpass >new");
    assert_eq!(primary.call("CLIENT KILL TYPE replica"), 2);
    eventually("refusals", || primary.command_stats("auth").failed >= 4);
    give_replicas("new");
}

pub(super) fn snapshot_is_slow(site: &mut Deployment) {
    let primary = site.primary();
    let for_each_key = WHILE.as_micros() / u128::from(primary.dbsize().unsigned_abs());
    ok(
        primary,
        &format!("CONFIG SET rdb-key-save-delay {for_each_key}"),
    );
    assert_eq!(primary.call("BGSAVE"), "Background saving started");
    eventually("the snapshot", || {
        field(primary, "rdb_bgsave_in_progress") == "0"
    });
}

pub(super) fn primary_freezes(site: &mut Deployment) {
    let paused = site.primary().pause();
    thread::sleep(WHILE);
    drop(paused);
    assert_eq!(field(site.primary(), "lock_quiet_reason"), STALLED);
}

pub(super) fn script_runs(site: &mut Deployment) {
    const SPIN: &str = "local function now() local time = redis.call('TIME') return time[1] * 1e6 + time[2] end \
                        local ends = now() + ARGV[1] while now() < ends do end return 1";
    let reply: Reply = (site.primary()).call(("EVAL", SPIN, 0, WHILE.as_micros().to_string()));
    assert_eq!(reply, 1);
    assert_eq!(field(site.primary(), "lock_quiet_reason"), STALLED);
}

pub(super) fn planned_failover(site: &mut Deployment) {
    let mut failover = cli::command("redis-lock");
    let output = failover
        .arg("failover")
        .args(site.address())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    site.wait_for_successor();
}

pub(super) fn primary_stops_and_starts(site: &mut Deployment) {
    let primary = terminate(site.servers.remove(0)).start();
    site.servers.insert(0, primary);
}

pub(super) fn primary_stops_and_is_replaced(site: &mut Deployment) {
    terminate(site.servers.remove(0));
    let sentinels = site.sentinels.as_ref().unwrap();
    sentinels.wait_for_successor(site.network().port());
}

pub(super) fn primary_stops_after_sentinel_failover(site: &mut Deployment) {
    let sentinels = site.sentinels.as_ref().unwrap();
    sentinels.fail_over(site.network().port());
    terminate(site.servers.remove(0));
}

pub(super) fn primary_fails_over_on_sigterm(site: &mut Deployment) {
    ok(site.primary(), "CONFIG SET shutdown-on-sigterm failover");
    let log = terminate(site.servers.remove(0)).log();
    assert!(log.contains("Perform auto failover to replica"), "{log}");
    site.wait_for_successor();
    assert!(
        site.primary()
            .log()
            .contains("Forced failover primary request accepted")
    );
}

pub(super) fn all_stop_and_start(site: &mut Deployment) {
    let stopped = side_by_side(site.servers.drain(..), terminate);
    site.servers = side_by_side(stopped, Stopped::start);
}
