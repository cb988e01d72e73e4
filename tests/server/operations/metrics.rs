//! What an operator sees: the module's keyspace events, `INFO lock`, settings, the log, and the structure of replies in
//! RESP2 and RESP3.

use std::collections::{BTreeMap, BTreeSet};

use testkit::sharing::outwait;
use testkit::waiters::unload;
use testkit::{
    Events, Raw, Reply, Server, module_path, on_every_server, unix_millis, wait_for, wait_until,
};

/// The fields of `INFO lock`, without `version` and the buckets of histograms.
const FIELDS: [&str; 49] = [
    "contended_keys",
    "deadlocks",
    "evicted_locks",
    "expiries_with_waiters",
    "grants",
    "guarded",
    "handovers",
    "held_back_ms",
    "hold_ms_sum",
    "journal_bytes",
    "journal_holds",
    "journal_pause_ms",
    "journal_restored",
    "journal_state",
    "kept_places",
    "lost",
    "lost_leases",
    "node_waiters",
    "oldest_wait_ms",
    "queue_full",
    "quiet_above_ttl_ms",
    "quiet_ms",
    "quiet_reason",
    "quorum_votes_in_ms",
    "reentries",
    "refusals",
    "refused_votes",
    "releases",
    "renewals",
    "repetitions",
    "request_memory",
    "request_window_ms",
    "slow_timeouts",
    "stale_guards",
    "stale_releases",
    "stale_renewals",
    "timeouts",
    "undelivered_grants",
    "votes",
    "wait_ms_max",
    "wait_ms_p50",
    "wait_ms_p90",
    "wait_ms_p99",
    "wait_ms_p999",
    "wait_ms_sum",
    "waiters",
    "waiters_peak",
    "watchdog_renewals",
    "watchdogs",
];

/// A sequence of commands, each with the changes that it causes in `INFO lock`, apart from timings and memory use.
const COUNTED: [(&str, &str); 73] = [
    ("LOCK.ACQUIRE k o 100000", "grants 1"),
    ("LOCK.ACQUIRE k o 100000", "refusals 1"),
    ("LOCK.ACQUIRE k * 100000", "refusals 1"),
    ("LOCK.RACQUIRE k x 100000", "refusals 1"),
    ("LOCK.RACQUIRE k o 100000 REQID r", "reentries 1"),
    ("LOCK.RACQUIRE k o 100000 REQID r", "repetitions 1"),
    ("LOCK.ACQUIRE k o 100000 REQID r", "repetitions 1"),
    ("LOCK.RACQUIRE k o 100000 BLOCK 0", "reentries 1"),
    ("LOCK.RENEW k o 100000", "renewals 1"),
    ("LOCK.RENEW k x 100000", "stale_renewals 1"),
    (
        "LOCK.RENEW k o 100000 TOKEN 5",
        "lost_leases 1, stale_renewals 1",
    ),
    ("LOCK.RENEW none o 100000", "stale_renewals 1"),
    ("LOCK.RELEASE k x", "stale_releases 1"),
    (
        "LOCK.RELEASE k o TOKEN 5",
        "lost_leases 1, stale_releases 1",
    ),
    ("LOCK.RELEASE none o", "stale_releases 1"),
    ("LOCK.RELEASE k o", "releases 1"),
    ("LOCK.RELEASE k o", "releases 1"),
    ("LOCK.RELEASE k o", "releases 1"),
    ("LOCK.RELEASE k o", "stale_releases 1"),
    ("LOCK.RACQUIRE k o 100000 WATCHDOG", "grants 1, watchdogs 1"),
    ("LOCK.RACQUIRE k o 100000 WATCHDOG", "reentries 1"),
    ("LOCK.RENEW k o 100000 WATCHDOG", "renewals 1"),
    ("LOCK.RELEASE k o", "releases 1"),
    ("LOCK.RELEASE k o", "releases 1, watchdogs -1"),
    ("LOCK.ACQUIRE k * 100000 BLOCK 0", "grants 1"),
    // Invalid requests and read-only commands change no counter.
    ("RPUSH list a", ""),
    ("LOCK.ACQUIRE list o 100000", ""),
    ("LOCK.ACQUIRE list o 100000 BLOCK 1", ""),
    ("LOCK.RELEASE list o", ""),
    ("LOCK.RENEW list o 100000 WATCHDOG", ""),
    ("LOCK.ACQUIRE free o 0", ""),
    ("LOCK.ACQUIRE free o 100000 NOPE", ""),
    ("LOCK.RELEASE k", ""),
    ("LOCK.INFO k", ""),
    ("LOCK.QUEUE k", ""),
    ("LOCK.CONTENDED", ""),
    ("LOCK.WATCHED", ""),
    ("LOCK.SLOWLOG", ""),
    ("LOCK.DOCTOR", ""),
    ("LOCK.HELP", ""),
    ("INFO lock", ""),
    // Renewals and releases of locks written by other software are counted too.
    ("SET plain o", ""),
    ("LOCK.RENEW plain o 100000", "renewals 1"),
    ("LOCK.RELEASE plain o", "releases 1"),
    ("HSET hash o 2", ""),
    ("LOCK.RELEASE hash o", "releases 1"),
    ("LOCK.RELEASE hash x", "stale_releases 1"),
    ("LOCK.ACQUIRE s o 100000 SHARED", "grants 1"),
    ("LOCK.ACQUIRE s p 100000 LIMIT 2", "grants 1"),
    ("LOCK.ACQUIRE s q 100000 LIMIT 2", "refusals 1"),
    ("LOCK.MACQUIRE 2 m n o 100000", "grants 2"),
    ("LOCK.MACQUIRE 2 n l o 100000", "refusals 1"),
    (
        "LOCK.MRENEW 3 m n none o 100000",
        "renewals 2, stale_renewals 1",
    ),
    ("LOCK.MRELEASE 3 m n none o", "releases 2, stale_releases 1"),
    ("LOCK.GUARD none 5 GET v", "stale_guards 1"),
    ("LOCK.NODE VOTE v o 50000 5 7", "votes 1"),
    ("LOCK.NODE VOTE v o 50000 5 7", ""),
    ("LOCK.NODE VOTE v o 50000 5 8", "refused_votes 1"),
    ("LOCK.NODE VOTE v o 60001 5 8", ""),
    ("LOCK.NODE SETTLE v o 50000 7 5 6", "refused_votes 1"),
    ("LOCK.NODE EXTEND v o 50000", "renewals 1"),
    ("LOCK.NODE EXTEND v x 50000", "stale_renewals 1"),
    ("LOCK.NODE EXTEND none o 50000", "stale_renewals 1"),
    ("LOCK.NODE RELOCK v o 50000 5 7 5 5", "refused_votes 1"),
    ("LOCK.NODE UNVOTE v o 8", ""),
    ("LOCK.NODE UNVOTE v o 7", "releases 1"),
    ("LOCK.NODE UNVOTE v o 7", ""),
    ("LOCK.NODE VOTE v o 50000 5 7", "refused_votes 1"),
    (
        "LOCK.NODE RELOCK v o 50000 5 9 5 9007199254740991",
        "votes 1",
    ),
    ("LOCK.NODE SETTLE v o 50000 9 5 6", ""),
    ("LOCK.NODE END v x", "stale_releases 1"),
    ("LOCK.NODE END none o", "stale_releases 1"),
    ("LOCK.NODE END v o", "releases 1"),
];

/// The numeric settings, each as name, default, minimum and maximum.
const SETTINGS: [(&str, i64, i64, i64); 23] = [
    ("lock.max-ttl", 0, 0, 9_007_199_254_740_991),
    ("lock.failover-quiet", 60_000, 0, 9_007_199_254_740_991),
    ("lock.max-keys", 10_000_000, 1, 10_000_000),
    ("lock.max-waiters", 100_000, 0, 10_000_000),
    ("lock.max-waiters-per-key", 10_000, 0, 10_000_000),
    ("lock.max-waiters-per-user", 100_000, 0, 10_000_000),
    ("lock.max-waiters-per-client", 10_000, 0, 10_000_000),
    ("lock.max-keep", 60_000, 1, 86_400_000),
    ("lock.max-request-memory", 64 << 20, 1, 1 << 30),
    ("lock.max-watches-per-client", 10_000_000, 0, 10_000_000),
    ("lock.max-watches-per-user", 10_000_000, 0, 10_000_000),
    ("lock.max-renewals-per-user", 100_000, 0, 10_000_000),
    ("lock.watchdog-min-ttl", 1, 1, 86_400_000),
    (
        "lock.watchdog-max-hold",
        86_400_000,
        1,
        9_007_199_254_740_991,
    ),
    ("lock.slowlog-hold-time", 1_000, 0, 9_007_199_254_740_991),
    ("lock.slowlog-wait-time", 1_000, 0, 9_007_199_254_740_991),
    ("lock.slowlog-max-len", 256, 0, 10_000),
    ("lock.quorum-max-ttl", 60_000, 1, 9_007_199_254_740_991),
    ("quorum.node-timeout", 100, 1, 86_400_000),
    ("quorum.retry-delay", 50, 1, 86_400_000),
    ("quorum.retry-jitter", 100, 0, 86_400_000),
    ("quorum.max-waiters", 100_000, 0, 10_000_000),
    ("quorum.max-waiters-per-user", 100_000, 0, 10_000_000),
];

/// The number of non-numeric settings. `quorum.password` is not counted, since
/// `CONFIG GET` patterns do not match it.
const OTHER_SETTINGS: usize = 8;

/// A sequence of setting changes, and whether each triggers the eviction warning.
const EVICTION: [(&str, &str, bool); 10] = [
    // Without `maxmemory` nothing is evicted, so the policy alone causes no warning.
    ("maxmemory-policy", "allkeys-lru", false),
    ("maxmemory", "100mb", true),
    ("maxmemory-policy", "volatile-ttl", false),
    ("maxmemory-policy", "noeviction", false),
    ("maxmemory", "200mb", false),
    ("lock.max-waiters", "5", false),
    ("maxmemory-policy", "volatile-random", true),
    ("maxmemory", "0", false),
    ("maxmemory-policy", "allkeys-lfu", false),
    ("maxmemory", "100mb", true),
];

/// A sequence of commands, each with the structure of its RESP3 reply in the notation of [`shape`]. The first command
/// acquires `k` for the owner `o`.
const SHAPES: [(&str, &str); 71] = [
    ("LOCK.ACQUIRE k o 100000", "#"),
    ("LOCK.ACQUIRE k o 100000", "nil"),
    ("LOCK.ACQUIRE k x 100000 BLOCK 1", "nil"),
    ("LOCK.ACQUIRE made * 100000", "[# $]"),
    ("LOCK.ACQUIRE made * 100000", "nil"),
    ("LOCK.ACQUIRE made * 100000 BLOCK 1", "nil"),
    ("LOCK.RACQUIRE k o 100000", "#"),
    ("LOCK.RACQUIRE k x 100000", "nil"),
    ("LOCK.RACQUIRE remade * 100000", "[# $]"),
    ("LOCK.RACQUIRE remade * 100000 BLOCK 1", "nil"),
    ("LOCK.RELEASE k o", "#"),
    ("LOCK.RELEASE k x", "#"),
    ("LOCK.RELEASE none o", "#"),
    ("LOCK.RENEW k o 100000", "#"),
    ("LOCK.RENEW k x 100000", "#"),
    ("LOCK.RENEW none o 100000", "#"),
    (
        "LOCK.INFO k",
        "{state held mode exclusive owners {o #} token # ttl # waiters # layout module age # \
         grants [{owner o token # ttl #}] holders #}",
    ),
    (
        "LOCK.INFO none",
        "{state free mode nil owners {} token nil ttl # waiters # layout nil age nil \
         grants [] holders #}",
    ),
    ("SET plain p", "+OK"),
    (
        "LOCK.INFO plain",
        "{state held mode exclusive owners {p #} token nil ttl # waiters # layout plain age nil \
         grants [{owner p token nil ttl #}] holders #}",
    ),
    ("HSET hash h 2", "#"),
    (
        "LOCK.INFO hash",
        "{state held mode exclusive owners {h #} token nil ttl # waiters # layout hash age nil \
         grants [{owner h token nil ttl #}] holders #}",
    ),
    ("LOCK.ACQUIRE shared s 100000 SHARED", "#"),
    ("LOCK.ACQUIRE shared x 100000 LIMIT 1", "nil"),
    (
        "LOCK.INFO shared",
        "{state held mode shared owners {s #} token # ttl # waiters # layout module age # \
         grants [{owner s token # ttl #}] holders #}",
    ),
    ("LOCK.MACQUIRE 2 m n o 100000", "#"),
    ("LOCK.MACQUIRE 2 n l x 100000", "nil"),
    ("LOCK.MACQUIRE 2 p q * 100000", "[# $]"),
    ("LOCK.MRENEW 3 m n none o 100000", "[# # #]"),
    ("LOCK.GUARD m 5 GET v", "-NOTHELD"),
    ("LOCK.MRELEASE 3 m n none o", "[# # #]"),
    ("LOCK.NODE VOTE v o 50000 5 7", "#"),
    ("LOCK.NODE VOTE v x 50000 5 8", "nil"),
    ("LOCK.NODE SETTLE v o 50000 8 5 6", "nil"),
    ("LOCK.NODE EXTEND v o 50000", "[# 7 exclusive]"),
    ("LOCK.NODE EXTEND v x 50000", "#"),
    ("LOCK.NODE EXTEND none o 50000", "[# #]"),
    ("LOCK.NODE UNVOTE v x 7", "#"),
    ("LOCK.NODE UNVOTE v o 7", "#"),
    ("LOCK.NODE RELOCK v o 50000 5 7 5 5", "nil"),
    ("LOCK.NODE RELOCK v o 50000 5 9 5 9007199254740991", "#"),
    ("LOCK.NODE SETTLE v o 50000 9 5 6", "#"),
    ("LOCK.NODE END v x", "#"),
    ("LOCK.NODE END v o", "9"),
    ("LOCK.NODE END v o", "#"),
    ("LOCK.NODE VOTE v o 60001 5 7", "-ERR"),
    ("LOCK.QUIET END", "+OK"),
    // This server has no quorum nodes. The quorum tests cover the successful replies.
    ("LOCK.QACQUIRE v o 50000", "-ERR"),
    ("LOCK.QRENEW v o 50000", "-ERR"),
    ("LOCK.QRELEASE v o", "-ERR"),
    ("LOCK.QINFO v", "-ERR"),
    ("LOCK.QUEUE k", "[]"),
    ("LOCK.QUEUE none", "[]"),
    ("LOCK.CONTENDED", "[]"),
    ("LOCK.WATCHED", "[]"),
    ("LOCK.SLOWLOG KEY none", "[]"),
    ("LOCK.ACQUIRE watched o 100000 WATCHDOG", "#"),
    (
        "LOCK.WATCHED",
        "[{key watched owner o token # client-id # ttl # until #}]",
    ),
    ("LOCK.RELEASE watched o", "#"),
    ("RPUSH list a", "#"),
    ("LOCK.ACQUIRE list o 1", "-WRONGTYPE"),
    ("LOCK.RACQUIRE list o 1 BLOCK 0", "-WRONGTYPE"),
    ("LOCK.RELEASE list o", "-WRONGTYPE"),
    ("LOCK.RENEW list o 1", "-WRONGTYPE"),
    ("LOCK.INFO list", "-WRONGTYPE"),
    ("LOCK.ACQUIRE k", "-ERR"),
    ("LOCK.ACQUIRE k o 0", "-ERR"),
    ("LOCK.INFO k k", "-ERR"),
    ("LOCK.QUEUE k COUNT 0", "-ERR"),
    ("LOCK.CONTENDED COUNT", "-ERR"),
    ("LOCK.WATCHED COUNT", "-ERR"),
];

/// Ways to end a wait. Each case has a request that blocks on the lock `k`, the commands that end the wait, and the
/// shape of the waiter's reply.
const SHAPES_OF_WAITS: [(&str, &[&str], &str); 6] = [
    (
        "LOCK.ACQUIRE k w 100000 BLOCK 0",
        &["LOCK.RELEASE k o"],
        "#",
    ),
    ("LOCK.RACQUIRE k w 100000 BLOCK 0", &["DEL k"], "#"),
    (
        "LOCK.ACQUIRE k w 100000 BLOCK 0",
        &["CLIENT UNBLOCK $id"],
        "nil",
    ),
    (
        "LOCK.RACQUIRE k w 100000 BLOCK 0",
        &["CLIENT UNBLOCK $id TIMEOUT"],
        "nil",
    ),
    (
        "LOCK.ACQUIRE k w 100000 BLOCK 0",
        &["CLIENT UNBLOCK $id ERROR"],
        "-UNBLOCKED",
    ),
    (
        "LOCK.ACQUIRE k w 100000 BLOCK 0",
        &["MULTI", "DEL k", "RPUSH k a", "EXEC"],
        "-WRONGTYPE",
    ),
];

/// The numeric `lock_*` fields in a section of `INFO`, without that prefix.
fn fields(server: &Server, section: &str) -> BTreeMap<String, u64> {
    let lines = server.info(section);
    let own = lines.iter().filter_map(|(field, value)| {
        let field = field
            .strip_prefix("lock_")
            .filter(|name| *name != "version")?;
        let number = value.parse().unwrap_or_else(|_| panic!("{field}: {value}"));
        Some((field.to_owned(), number))
    });
    own.collect()
}

/// Whether a field depends on how long something took.
fn is_timed(field: &str) -> bool {
    field.contains("wait_ms") || field.starts_with("hold_ms") || field == "slow_timeouts"
}

/// Tracks changes in `INFO lock` between checks.
struct Ledger<'s> {
    server: &'s Server,
    fields: BTreeMap<String, u64>,
    /// The fields that have changed in at least one check so far.
    changed: BTreeSet<String>,
}

impl<'s> Ledger<'s> {
    fn of(server: &'s Server) -> Self {
        let fields = fields(server, "lock");
        let changed = BTreeSet::new();
        Self {
            server,
            fields,
            changed,
        }
    }

    /// Asserts that the step `what` changed exactly the `expected` fields. Timings and memory use are ignored, because
    /// they depend on the machine.
    fn counts(&mut self, what: &str, expected: &str) {
        let now = fields(self.server, "lock");
        let mut changes = Vec::new();
        for (field, value) in &now {
            let change = value.wrapping_sub(self.fields[field]).cast_signed();
            if change != 0 {
                self.changed.insert(field.clone());
                if !is_timed(field) && field != "request_memory" {
                    changes.push(format!("{field} {change}"));
                }
            }
        }
        assert_eq!(changes.join(", "), expected, "{what}");
        self.fields = now;
    }
}

/// Checks the counters for waits that end in a disconnect, a grant, a timeout, `CLIENT UNBLOCK` or `QUEUE 0`. Also
/// covers `BLOCK` in a transaction or script, where a request cannot wait.
fn count_waits(server: &Server, client: &mut Raw, ledger: &mut Ledger<'_>) {
    client.call("FLUSHALL");
    client.call("LOCK.ACQUIRE k o 100000");
    ledger.counts("a grant", "grants 1");
    let mut waiter = waiting(server, "LOCK.ACQUIRE k w 100000 BLOCK 0");
    ledger.counts("a wait", "contended_keys 1, waiters 1, waiters_peak 1");
    let second = waiting(server, "LOCK.ACQUIRE k w 100000 BLOCK 0");
    ledger.counts("a second wait", "waiters 1, waiters_peak 1");
    second.close();
    server.wait_for_blocked(1);
    ledger.counts("one who hangs up", "waiters -1");
    client.call("LOCK.RELEASE k o");
    assert!(waiter.read().as_int() > 0);
    let passed_on = "contended_keys -1, handovers 1, releases 1, waiters -1";
    ledger.counts("a release", passed_on);
    assert!(client.call("LOCK.ACQUIRE k x 100000 BLOCK 1").is_nil());
    ledger.counts("a wait that times out", "timeouts 1");
    let id = client.id();
    client.send("LOCK.ACQUIRE k x 100000 BLOCK 0");
    server.wait_for_blocked(1);
    ledger.counts("a wait", "contended_keys 1, waiters 1");
    assert_eq!(server.call(("CLIENT", "UNBLOCK", id)), 1);
    assert!(client.read().is_nil());
    ledger.counts("CLIENT UNBLOCK", "contended_keys -1, waiters -1");
    client.pipeline(["MULTI", "LOCK.ACQUIRE k x 100000 BLOCK 0", "EXEC"]);
    ledger.counts("a wait in a transaction", "refusals 1");
    let script = "return redis.call('LOCK.ACQUIRE', 'k', 'x', 100000, 'BLOCK', 0)";
    client.call(("EVAL", script, 0));
    ledger.counts("a wait in a script", "refusals 1");
    client.call("LOCK.ACQUIRE k x 100000 QUEUE 60000 REQID kept");
    let kept = "contended_keys 1, kept_places 1, waiters 1";
    ledger.counts("a place that is kept", kept);
    client.call("LOCK.ACQUIRE k x 100000 QUEUE 0 REQID kept");
    let given_up = "contended_keys -1, kept_places -1, waiters -1";
    ledger.counts("a place that is given up", given_up);
}

/// Checks the counters for expiries with and without waiters, and for a grant whose client is killed before it gets the
/// reply.
fn count_expiries(server: &Server, client: &mut Raw, ledger: &mut Ledger<'_>) {
    let mut waiter = waiting(server, "LOCK.ACQUIRE k v 100000 BLOCK 0 WATCHDOG");
    ledger.counts("a wait", "contended_keys 1, waiters 1");
    client.call("LOCK.RENEW k w 20");
    assert!(waiter.read().as_int() > 0);
    let expired = "contended_keys -1, expiries_with_waiters 1, handovers 1, renewals 1, \
                  waiters -1, watchdogs 1";
    ledger.counts("an expired lease", expired);
    waiter.close();
    wait_until("the watch to end", || {
        fields(server, "lock")["watchdogs"] == 0
    });
    ledger.counts("a watcher that is gone", "watchdogs -1");
    client.call("LOCK.ACQUIRE brief o 1");
    wait_until("the lease to expire", || server.call("EXISTS brief") == 0);
    ledger.counts("a lease that expires for nobody", "grants 1");
    client.call("LOCK.RELEASE brief o");
    ledger.counts("a release that comes too late", "stale_releases 1");

    let mut waiter = server.raw();
    let kill = format!("CLIENT KILL ID {}", waiter.id());
    waiter.send("LOCK.ACQUIRE k w 100000 BLOCK 0");
    server.wait_for_blocked(1);
    client.pipeline(["MULTI", "LOCK.RELEASE k v", &kill, "EXEC"]);
    wait_until("the grant to go back", || server.call("EXISTS k") == 0);
    let unclaimed = "handovers 1, releases 1, undelivered_grants 1";
    ledger.counts("an unclaimed grant", unclaimed);
}

/// Checks the counters for deadlocks and full queues.
fn count_refused_waits(server: &Server, client: &mut Raw, ledger: &mut Ledger<'_>) {
    client.call("LOCK.ACQUIRE k o 100000");
    client.call("LOCK.ACQUIRE j p 100000");
    let waiter = waiting(server, "LOCK.ACQUIRE j o 100000 BLOCK 0");
    ledger.counts(
        "two grants and a wait",
        "contended_keys 1, grants 2, waiters 1",
    );
    client.call("LOCK.ACQUIRE k p 100000 BLOCK 0");
    ledger.counts("a deadlock", "deadlocks 1");
    client.call("CONFIG SET lock.max-waiters 0");
    client.call("LOCK.ACQUIRE k x 100000 BLOCK 0");
    ledger.counts("a full queue", "queue_full 1");
    waiter.close();
    server.wait_for_blocked(0);
    ledger.counts("one who hangs up", "contended_keys -1, waiters -1");
}

/// Checks the counters for watchdog renewals and a lost lock. The number of renewals depends on the machine.
fn count_renewals(server: &Server, client: &mut Raw, ledger: &mut Ledger<'_>) {
    let mut stream = server.replication_stream();
    client.call("LOCK.RENEW k o 1000 WATCHDOG");
    let deadline = server.deadline("k");
    wait_until("a renewal", || server.deadline("k") > deadline);
    client.call("DEL k");
    wait_until("the loss", || fields(server, "lock")["lost"] == 1);
    let writes = stream.writes(server);
    let renewals = writes.iter().filter(|write| write.matches("PEXPIREAT k *"));
    // One `PEXPIREAT` came from the client's own `LOCK.RENEW`. Subtract it to get the watchdog's renewals.
    let renewals = renewals.count() - 1;
    let expected = format!("lost 1, renewals 1, watchdog_renewals {renewals}");
    ledger.counts("a watched hold that is lost", &expected);
}

/// The keyspace events since the previous call, which must all be in database 0.
fn told(events: &mut Events) -> Vec<String> {
    let events = events.so_far();
    let text = |event: &_| format!("{event}").strip_prefix("0 ").unwrap().to_owned();
    events.iter().map(text).collect()
}

/// Sends `command` on a new connection, and returns the connection once it is blocked.
fn waiting(server: &Server, command: &str) -> Raw {
    let mut client = server.raw();
    let before = server.blocked_clients();
    client.send(command);
    server.wait_for_blocked(before + 1);
    client
}

/// The channels and messages that `subscriber` received since the previous call.
fn messages(subscriber: &mut Raw) -> Vec<(String, String)> {
    subscriber.send("PING mark");
    let read = || {
        let message = subscriber.read().to_words();
        (message.text(0) == "pmessage").then(|| (message.text(2).into(), message.text(3).into()))
    };
    std::iter::from_fn(read).collect()
}

/// The number of logged warnings that `maxmemory-policy` can evict locks.
fn warnings(server: &Server) -> usize {
    let log = server.log();
    log.matches("redis-lock: maxmemory-policy can evict locks")
        .count()
}

/// Describes a reply's structure: `#` for an integer, `$` for a long bulk string, `+TEXT` for a simple string, `[]` for
/// an array, `{}` for a map, `-CODE` for an error, and `nil` for a null. Short bulk strings appear literally.
fn shape(reply: &Reply) -> String {
    let all = |items: &[Reply]| items.iter().map(shape).collect::<Vec<_>>().join(" ");
    match reply {
        Reply::Int(_) => "#".to_owned(),
        Reply::Bulk(bytes) if bytes.len() > 20 => "$".to_owned(),
        Reply::Bulk(_) => reply.as_text().to_owned(),
        Reply::Simple(text) => format!("+{text}"),
        Reply::Error(_) => format!("-{}", reply.error_code().unwrap()),
        Reply::NilBulk | Reply::Null => "nil".to_owned(),
        Reply::Array(items) => format!("[{}]", all(items)),
        Reply::Map(pairs) => {
            let items: Vec<Reply> = pairs
                .iter()
                .flat_map(|(a, b)| [a.clone(), b.clone()])
                .collect();
            format!("{{{}}}", all(&items))
        }
        other => panic!("{other:?} has no place here"),
    }
}

/// Asserts that a reply has the `expected` shape, adjusted for RESP2 or RESP3.
fn has_shape(reply: &Reply, expected: &str, is_resp3: bool, what: &str) {
    let expected = if is_resp3 {
        expected.to_owned()
    } else {
        expected.replace('{', "[").replace('}', "]")
    };
    assert_eq!(shape(reply), expected, "{what}");
    let text = format!("{reply:?}");
    let nil = if is_resp3 { "$-1" } else { "_" };
    let parts = text.split([' ', '[', ']', '{', '}', ',', '(', ')']);
    assert!(!parts.into_iter().any(|part| part == nil), "{what}: {text}");
}

on_every_server! {
    /// Checks the keyspace events of hand-overs, expiries and the watchdog. `storage/effects.rs` covers the events of
    /// single commands.
    fn handover_expiry_and_watchdog_emit_expected_keyspace_events(flavour) {
        let server = Server::start(flavour);
        let mut holder = server.raw();
        let mut events = server.events();
        let acquire = |ttl: i64| format!("LOCK.ACQUIRE k o {ttl}");
        let wait = "LOCK.ACQUIRE k w 100000 BLOCK 0";
        let passed_on = ["set k", "expire k", "lock.handover k"];

        holder.call(acquire(100_000));
        holder.call("LOCK.RACQUIRE k o 100000");
        told(&mut events);
        let mut waiter = waiting(&server, wait);
        assert!(told(&mut events).is_empty(), "a wait is no event");
        holder.call("LOCK.RELEASE k o");
        assert_eq!(told(&mut events), ["lock.released k", "set k", "expire k"]);
        holder.call("LOCK.RELEASE k o");
        assert_eq!(told(&mut events), [&["lock.released k"], &passed_on[..]].concat());
        assert!(waiter.read().as_int() > 0);

        // Deleting the key also causes a hand-over.
        let mut next = waiting(&server, "LOCK.ACQUIRE k o 100000 BLOCK 0");
        holder.call("DEL k");
        assert!(next.read().as_int() > 0);
        assert_eq!(told(&mut events), [&["del k"], &passed_on[..]].concat());
        holder.call("LOCK.RELEASE k o");
        told(&mut events);

        // The module emits `lock.expired` only if the lock has waiters.
        holder.call(acquire(1));
        wait_until("the lease to expire", || server.call("EXISTS k") == 0);
        assert_eq!(told(&mut events), ["set k", "expire k", "lock.acquired k", "expired k"]);
        // A watchdog renewal emits only `expire`. When the watchdog finds the lock deleted, it emits `lock.lost`.
        holder.call("LOCK.ACQUIRE k o 1000 WATCHDOG");
        told(&mut events);
        let seen = wait_for("a renewal", || {
            let seen = told(&mut events);
            (!seen.is_empty()).then_some(seen)
        });
        assert!(seen.iter().all(|event| event == "expire k"), "{seen:?}");
        holder.call("DEL k");
        let mut seen = Vec::new();
        wait_until("the loss", || {
            seen.extend(told(&mut events));
            seen.contains(&"lock.lost k".to_owned())
        });
        seen.retain(|event| event != "expire k");
        assert_eq!(seen, ["del k", "lock.lost k"]);
    }

    fn expiry_with_waiter_emits_expired_events_before_handover_event(flavour) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let mut holder = server.raw();
        holder.call("LOCK.ACQUIRE k o 100000");
        let mut waiter = waiting(&server, "LOCK.ACQUIRE k w 100000 BLOCK 0");
        told(&mut events);
        // Shorten the lease only now, so that it cannot expire before the waiter has queued.
        holder.call("LOCK.RENEW k o 30");
        assert!(waiter.read().as_int() > 0);
        let seen = told(&mut events);
        let expected = [
            "expire k", "lock.renewed k", "expired k", "lock.expired k", "set k", "expire k",
            "lock.handover k",
        ];
        assert_eq!(seen, expected);
    }

    /// Many locks expire, each with a waiter. Every expiry must emit `lock.expired` and be counted, even if the server
    /// deletes the key exactly at its deadline, as Redis 8 can. `hz 500` makes that case likely, by running active
    /// expiry more often.
    fn every_expiry_with_waiters_emits_lock_expired_and_is_counted(flavour) {
        const COUNT: i64 = 100;
        let server = Server::build(flavour).config("hz", "500").start();
        let mut holder = server.raw();
        let mut waiters = Vec::new();
        for number in 0..COUNT {
            holder.call(("LOCK.ACQUIRE", number, "o", 100_000));
            let mut waiter = server.raw();
            waiter.send(("LOCK.ACQUIRE", number, "w", 100_000, "BLOCK", 0));
            waiters.push(waiter);
        }
        server.wait_for_blocked(COUNT.unsigned_abs());
        let mut events = server.events();
        holder.pipeline((0..COUNT).map(|number| ("LOCK.RENEW", number, "o", 20 + number)));
        for waiter in &mut waiters {
            assert!(waiter.read().as_int() > 0);
        }
        let seen = told(&mut events);
        let expired = seen.iter().filter(|event| event.starts_with("lock.expired "));
        let counted = fields(&server, "lock")["expiries_with_waiters"];
        let expected = COUNT.unsigned_abs();
        assert_eq!((expired.count() as u64, counted), (expected, expected));
    }

    fn deadlock_event_names_the_key_that_closes_the_cycle(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE a x 100000");
        server.call("LOCK.ACQUIRE b y 100000");
        let mut events = server.events();
        let waiter = waiting(&server, "LOCK.ACQUIRE b x 100000 BLOCK 0");
        let refused = server.call("LOCK.ACQUIRE a y 100000 BLOCK 0");
        assert_eq!(refused.error_code(), Some("DEADLOCK"));
        assert_eq!(told(&mut events), ["lock.deadlock a"]);
        waiter.close();
        server.wait_for_blocked(0);
        assert!(told(&mut events).is_empty());
    }

    fn refused_or_cancelled_requests_emit_no_keyspace_event(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE k o 100000");
        let mut events = server.events();
        assert!(server.call("LOCK.ACQUIRE k x 100000 BLOCK 1").is_nil());
        for unblock in ["TIMEOUT", "ERROR"] {
            let mut waiter = server.raw();
            let id = waiter.id();
            waiter.send("LOCK.ACQUIRE k x 100000 BLOCK 0");
            server.wait_for_blocked(1);
            assert_eq!(server.call(("CLIENT", "UNBLOCK", id, unblock)), 1);
            waiter.read();
        }
        waiting(&server, "LOCK.ACQUIRE k x 100000 BLOCK 0").close();
        server.wait_for_blocked(0);
        server.call("CONFIG SET lock.max-waiters 0");
        let full = server.call("LOCK.ACQUIRE k x 100000 BLOCK 0");
        assert_eq!(full.error_code(), Some("QUEUEFULL"));
        for command in ["LOCK.ACQUIRE k x 1", "LOCK.ACQUIRE k x 0", "LOCK.RENEW k x 1", "LOCK.RELEASE k"] {
            server.call(command);
        }
        let pcall = "return redis.pcall('LOCK.ACQUIRE', 'free', 'o', 1000, 'WATCHDOG')";
        assert_eq!(server.call(("EVAL", pcall, 0)).error_code(), Some("ERR"));
        assert!(told(&mut events).is_empty());
    }

    fn lock_commands_emit_same_keyspace_events_in_transactions_and_scripts(flavour) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let expected = [
            "set k", "expire k", "lock.acquired k", "expire k", "lock.renewed k",
            "lock.released k", "del k",
        ];
        let commands = ["LOCK.ACQUIRE k o 100000", "LOCK.RENEW k o 100000", "LOCK.RELEASE k o"];
        server.raw().pipeline([&["MULTI"], &commands[..], &["EXEC"]].concat());
        assert_eq!(told(&mut events), expected);
        let script = "for _, line in ipairs(ARGV) do
            local words = {}
            for word in string.gmatch(line, '%S+') do words[#words + 1] = word end
            redis.call(unpack(words))
        end";
        server.call([&["EVAL", script, "0"], &commands[..]].concat());
        assert_eq!(told(&mut events), expected);
    }

    fn lock_events_are_published_only_with_the_module_keyspace_event_class(flavour) {
        const FLOW: [&str; 5] = [
            "LOCK.ACQUIRE k o 100000",
            "LOCK.RACQUIRE k o 100000",
            "LOCK.RENEW k o 100000",
            "LOCK.RELEASE k o",
            "LOCK.RELEASE k o",
        ];
        let names = ["acquired", "reentered", "renewed", "released", "released"];
        let server = Server::start(flavour);
        let mut subscriber = server.raw();
        subscriber.call("PSUBSCRIBE __key*__:*");
        for (classes, by_event, by_key, has_others) in [
            ("", false, false, false),
            ("d", false, false, false),
            ("Ed", true, false, false),
            ("Kd", false, true, false),
            ("KEd", true, true, false),
            ("Eg$lshzxet", false, false, true),
            ("KEA", true, true, true),
        ] {
            assert_eq!(server.call(("CONFIG", "SET", "notify-keyspace-events", classes)), "OK");
            server.raw().pipeline(FLOW);
            let (own, others): (Vec<_>, Vec<_>) = messages(&mut subscriber)
                .into_iter()
                .partition(|(channel, message)| format!("{channel} {message}").contains("lock."));
            assert_eq!(!others.is_empty(), has_others, "{classes}: {others:?}");
            let expected = names.iter().flat_map(|name| {
                let key = ("__keyspace@0__:k".to_owned(), format!("lock.{name}"));
                let event = (format!("__keyevent@0__:lock.{name}"), "k".to_owned());
                [by_key.then_some(key), by_event.then_some(event)]
            });
            assert_eq!(own, expected.flatten().collect::<Vec<_>>(), "{classes}");
        }
    }

    fn each_operation_changes_exactly_the_expected_info_counters(flavour) needs(cross_slot) {
        // `into_new_node` ends the pause in voting after the start, so the server accepts the `LOCK.NODE` votes in
        // `COUNTED`.
        let server = Server::build(flavour).aof().config("lock.journal", "no").start().into_new_node();
        let mut ledger = Ledger::of(&server);
        let mut client = server.raw();
        for (command, expected) in COUNTED {
            client.call(command);
            ledger.counts(command, expected);
        }
        let token = client.call("LOCK.ACQUIRE guarded o 100000").as_int();
        ledger.counts("LOCK.ACQUIRE guarded o 100000", "grants 1");
        client.call(("LOCK.GUARD", "guarded", token, "GET", "v"));
        ledger.counts("LOCK.GUARD guarded", "guarded 1");
        count_waits(&server, &mut client, &mut ledger);
        count_expiries(&server, &mut client, &mut ledger);
        count_refused_waits(&server, &mut client, &mut ledger);
        count_renewals(&server, &mut client, &mut ledger);
        for (command, expected) in [
            ("LOCK.NODE VOTE queued o 50000 5 19", "votes 1"),
            ("LOCK.NODE VOTE queued x 50000 5 20 PLACE 60000:5:c", "contended_keys 1, node_waiters 1, refused_votes 1, waiters 1"),
            ("LOCK.NODE UNVOTE queued * 0 PLACE 0:5:c", "contended_keys -1, node_waiters -1, waiters -1"),
        ] {
            client.call(command);
            ledger.counts(command, expected);
        }
        // `tests/server/journal` checks the journal's fields.
        let is_seen = |field: &str| ledger.changed.contains(field) || is_timed(field) || field.starts_with("journal_");
        let unseen: Vec<&str> = FIELDS.into_iter().filter(|field| !is_seen(field)).collect();
        // No step above changes these fields. They need conditions such as an eviction or a failover, which other tests
        // set up.
        assert_eq!(unseen, ["evicted_locks", "held_back_ms", "quiet_above_ttl_ms", "quiet_ms", "quiet_reason", "quorum_votes_in_ms", "request_window_ms"]);
    }

    fn lock_section_appears_in_info_modules_and_everything_but_not_default(flavour) {
        // A journal's size could change between two replies.
        let server = Server::build(flavour).config("lock.journal", "no").start().into_new_node();
        server.call("LOCK.ACQUIRE k o 100000");
        server.call("LOCK.RELEASE k o");
        let own = fields(&server, "lock");
        assert_eq!(own.keys().filter(|name| !name.contains("_le_")).collect::<Vec<_>>(), FIELDS);
        assert_eq!((own["grants"], own["releases"]), (1, 1));
        for sections in [&["lock"][..], &["everything"], &["modules"], &["server", "lock"]] {
            let info = server.call([&["INFO"], sections].concat());
            let info = info.as_text();
            assert_eq!(info.matches("# lock\r\n").count(), 1, "{sections:?}");
            let section = info.split("# lock\r\n").nth(1).unwrap();
            let section = section.split("\r\n#").next().unwrap();
            let lines: BTreeSet<_> = section.lines().filter(|line| !line.is_empty()).collect();
            let expected: Vec<_> =
                own.iter().map(|(field, value)| format!("lock_{field}:{value}")).collect();
            let mut expected: BTreeSet<_> = expected.iter().map(String::as_str).collect();
            expected.insert(concat!("lock_version:", env!("CARGO_PKG_VERSION")));
            assert_eq!(lines, expected, "{sections:?}");
        }
        for section in ["default", "all", "server"] {
            assert!(fields(&server, section).is_empty(), "{section}");
        }
    }

    /// The `wait_ms_*` percentiles match the measured waits. Each wait is longer than the previous one, so the test
    /// knows which wait each percentile must report.
    fn wait_ms_percentiles_match_measured_waits(flavour) {
        let server = Server::start(flavour);
        let figure = |name: &str| fields(&server, "lock")[&format!("wait_ms_{name}")].cast_signed();
        let names = ["p50", "p90", "p99", "p999", "max"];
        server.call("LOCK.ACQUIRE k o 100000");
        assert_eq!(names.map(figure), [0; 5], "nobody has waited");
        let mut waits = Vec::new();
        let mut longer_than = 0;
        for (holder, next) in [("o", "a"), ("a", "b"), ("b", "c")] {
            let start = unix_millis();
            let mut waiter =
                waiting(&server, &format!("LOCK.ACQUIRE k {next} 100000 BLOCK 0"));
            let waited = wait_for("a wait that is long enough", || {
                let queue = server.call("LOCK.QUEUE k");
                let waited = queue.items()[0].field("waited").as_int();
                (waited > longer_than + 10).then_some(waited)
            });
            assert_eq!(server.call(("LOCK.RELEASE", "k", holder)), 1);
            assert!(waiter.read().as_int() > 0);
            longer_than = unix_millis() - start;
            waits.push(waited..=longer_than);
        }
        for (name, wait) in names.into_iter().zip([1, 2, 2, 2, 2]) {
            let (found, wait) = (figure(name), &waits[wait]);
            // The histogram has a resolution of 1%.
            let range = wait.start() * 99 / 100..=wait.end() * 101 / 100 + 1;
            assert!(range.contains(&found), "{name}: {found}, of {waits:?}");
        }
        // The percentiles include neither a grant without a wait, nor a wait that timed out.
        let before = names.map(figure);
        server.call("LOCK.ACQUIRE free o 100000 BLOCK 0");
        server.call("LOCK.ACQUIRE k x 100000 BLOCK 1");
        assert_eq!(names.map(figure), before);
    }

    fn info_counters_survive_resetstat_and_reset_on_module_reload(flavour) {
        let server = Server::start(flavour).into_new_node();
        let mut waiter = server.raw();
        server.call("LOCK.ACQUIRE k o 100000");
        waiter.send("LOCK.ACQUIRE k w 100000 BLOCK 0");
        server.wait_for_blocked(1);
        server.call("LOCK.RELEASE k o");
        assert!(waiter.read().as_int() > 0);
        let before = fields(&server, "lock");
        assert_eq!(server.command_stats("lock.acquire").calls, 2);
        assert_eq!(server.call("CONFIG RESETSTAT"), "OK");
        assert_eq!(server.command_stats("lock.acquire").calls, 0);
        assert_eq!(fields(&server, "lock"), before);
        unload(&server);
        assert!(fields(&server, "everything").is_empty());
        assert_eq!(server.call(("MODULE", "LOAD", module_path().to_str().unwrap())), "OK");
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        let after = fields(&server, "lock");
        let initial = |name: &str| match name {
            "request_window_ms" => 30_000,
            "journal_state" => 1,
            _ => 0,
        };
        assert!(after.iter().all(|(name, value)| *value == initial(name)), "{after:?}");
        assert_eq!(after.len(), before.len());
    }

    fn config_set_validates_ranges_and_config_rewrite_persists_settings(flavour) {
        let server = Server::start(flavour);
        let get = |server: &Server, name: &str| {
            let value = server.call(("CONFIG", "GET", name)).field(name).as_text().to_owned();
            value.parse::<i64>().unwrap()
        };
        for (name, default, min, max) in SETTINGS {
            assert_eq!(get(&server, name), default);
            for good in [min, max, min + 1] {
                assert_eq!(server.call(("CONFIG", "SET", name, good)), "OK", "{name} {good}");
                assert_eq!(get(&server, name), good);
            }
            let (low, high) = ((min - 1).to_string(), (max + 1).to_string());
            for bad in [&low, &high, "", "x", "1.5", "1t", " 1", "1 ", "0x1", "9223372036854775808"] {
                let reply = server.call(("CONFIG", "SET", name.to_uppercase(), bad));
                assert_eq!(reply.error_code(), Some("ERR"), "{name} '{bad}': {reply:?}");
                assert_eq!(get(&server, name), min + 1, "{name} '{bad}'");
            }
        }
        // One invalid value fails the whole `CONFIG SET`.
        let command = "CONFIG SET lock.max-waiters 5 lock.watchdog-max-hold 0";
        assert_eq!(server.call(command).error_code(), Some("ERR"));
        assert_eq!(get(&server, "lock.max-waiters"), 1);
        assert_eq!(server.call("CONFIG SET lock.nope 1").error_code(), Some("ERR"));
        let all = server.call("CONFIG GET LOCK.* QUORUM.*");
        assert_eq!(all.items().len() / 2, SETTINGS.len() + OTHER_SETTINGS, "{all:?}");

        // Without `CONFIG REWRITE`, a restart restores the defaults.
        let server = server.restart();
        assert_eq!(SETTINGS.map(|(name, ..)| get(&server, name)), SETTINGS.map(|row| row.1));
        for (name, ..) in SETTINGS {
            assert_eq!(server.call(("CONFIG", "SET", name, 77)), "OK");
        }
        assert_eq!(server.call("CONFIG REWRITE"), "OK");
        let server = server.restart();
        assert_eq!(SETTINGS.map(|(name, ..)| get(&server, name)), [77; SETTINGS.len()]);
        for module in ["lock.", "quorum."] {
            let names = SETTINGS.iter().filter_map(|(name, ..)| name.strip_prefix(module));
            let names: Vec<String> = names.map(|name| format!("{name} 77")).collect();
            let line = format!("loaded: {}\n", names.join(", "));
            assert_eq!(server.log().matches(&line).count(), 1, "{line}");
        }
    }

    fn module_loadex_applies_config_and_args_settings(flavour) {
        let server = Server::build(flavour).without_module().start();
        let path = module_path();
        let reply = server.call((
            "MODULE", "LOADEX", path.to_str().unwrap(), "CONFIG", "lock.max-waiters", 8,
            "ARGS", "max-waiters", 7, "watchdog-max-hold", 6,
        ));
        assert_eq!(reply, "OK");
        let all = server.call("CONFIG GET lock.*");
        for (name, expected) in [
            ("lock.max-waiters", "8"),
            ("lock.max-waiters-per-key", "10000"),
            ("lock.watchdog-min-ttl", "1"),
            ("lock.watchdog-max-hold", "6"),
        ] {
            assert_eq!(all.field(name).as_text(), expected, "{name}");
        }
    }

    /// Has no replica, whose pings make the server allocate memory at some point.
    fn config_get_leaks_no_memory(flavour) {
        let server = Server::build(flavour).without_follower().start();
        let memory_after = |count| {
            let mut client = server.raw();
            for _ in 0..count / 100 {
                client.pipeline(["CONFIG GET lock.*"; 100]);
            }
            client.close();
            wait_until("the client to be gone", || {
                server.info_number("clients", "connected_clients") == 1
            });
            server.info_number("memory", "used_memory")
        };
        memory_after(2_000);
        let before = memory_after(2_000);
        // Each of the 10,000 commands reads over a dozen settings, so a leak of one byte per read exceeds the margin.
        wait_until("no growth", || memory_after(10_000) < before + 30_000);
    }

    /// Expired locks do not leak memory. The test enables eviction, because the module then subscribes to key removals
    /// (on Redis 7.2 and later).
    fn expired_locks_leak_no_memory(flavour) {
        let server = Server::build(flavour).without_follower().start();
        server.call("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru");
        server.call("DEBUG SET-ACTIVE-EXPIRE 0");
        let key = "k".repeat(100_000);
        let memory_after = |count| {
            for _ in 0..count {
                assert!(server.call(("LOCK.ACQUIRE", &key, "o", 1)).as_int() > 0);
                outwait(1);
            }
            server.info_number("memory", "used_memory")
        };
        let before = memory_after(5);
        assert!(memory_after(50) < before + 2_000_000);
    }

    fn maxmemory_policy_that_can_evict_locks_logs_a_warning(flavour) {
        let server = Server::start(flavour);
        let mut expected = 0;
        for (setting, value, warns) in EVICTION {
            assert_eq!(server.call(("CONFIG", "SET", setting, value)), "OK");
            expected += usize::from(warns);
            assert_eq!(warnings(&server), expected, "{setting} {value}");
        }
        for (policy, memory, expected) in [
            ("noeviction", "100mb", 0),
            ("allkeys-lru", "0", 0),
            ("allkeys-lru", "100mb", 1),
            ("volatile-ttl", "100mb", 1),
        ] {
            let server = Server::build(flavour)
                .config("maxmemory-policy", policy)
                .config("maxmemory", memory)
                .start();
            assert_eq!(warnings(&server), expected, "{policy} {memory}");
        }
    }

    /// Evicted locks are counted in `INFO lock` and logged. This needs Redis 7.2 or later, where a module can inspect a
    /// key before it is evicted.
    fn locks_that_are_evicted_are_counted_and_logged(flavour) {
        let server = Server::build(flavour).config("maxmemory-policy", "volatile-ttl").start();
        server.call("SET other v PX 1000000");
        server.call("SET forever v");
        for key in ["a", "b", "%s%n"] {
            assert!(server.call(("LOCK.ACQUIRE", key, "o", 1_000_000)).as_int() > 0);
        }
        assert_eq!(server.call("CONFIG SET maxmemory 1"), "OK");
        wait_until("all that can go to go", || server.dbsize() == 1);
        assert_eq!(server.call("CONFIG SET maxmemory 0"), "OK");
        let counted = if flavour.at_least_7_2() { 3 } else { 0 };
        assert_eq!(fields(&server, "lock")["evicted_locks"], counted);
        // The warning is rate-limited, so the three evictions produce at most one log line.
        let line = "redis-lock: a lock was evicted to free memory, 1 since the module was loaded";
        assert_eq!(server.log().matches(line).count(), usize::from(flavour.at_least_7_2()));
        assert_eq!(server.log().matches("was evicted").count(), usize::from(flavour.at_least_7_2()));
        // Other ways of removing a lock do not count as evictions.
        for end in ["DEL a", "LOCK.RELEASE a o", "SET a v", "FLUSHALL"] {
            server.call("LOCK.ACQUIRE a o 1000000");
            server.call(end);
        }
        assert_eq!(fields(&server, "lock")["evicted_locks"], counted);
    }

    /// By default a replica ignores `maxmemory`, so a promotion makes eviction possible without any change of settings.
    fn a_promoted_replica_warns_of_eviction_and_counts_it(flavour) needs(replicaof) {
        let primary = Server::start(flavour);
        let server = Server::build(flavour)
            .replica_of(&primary)
            .config("maxmemory-policy", "volatile-ttl")
            .config("maxmemory", "16mb")
            .start();
        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        assert!(server.call("LOCK.ACQUIRE k o 1000000").as_int() > 0);
        server.call("SETRANGE ballast 20000000 x");
        wait_until("the lock to be evicted", || server.call("EXISTS k") == 0);
        assert_eq!(fields(&server, "lock")["evicted_locks"], u64::from(flavour.at_least_7_2()));
        assert_eq!(warnings(&server), 1);
    }

    /// Client-supplied bytes are escaped, so that a log entry or an error stays on one line.
    fn control_bytes_in_keys_and_owners_are_escaped_in_logs_and_errors(flavour) {
        let server = Server::start(flavour);
        let names = [&b"%s%n%d"[..], b"a\r\nb", b"\0\xff\x1b[31m", b"'\\\"", &[b'x'; 500]];
        let mut lines = Vec::new();
        let mut client = server.raw();
        for key in names {
            for owner in names {
                let mut holder = server.raw();
                let reply = holder.call(("LOCK.ACQUIRE", key, owner, testkit::scaled_ms(300), "WATCHDOG"));
                assert!(reply.as_int() > 0);
                server.call(("DEL", key));
                let show = |name: &[u8]| name[..name.len().min(64)].escape_ascii().to_string();
                let line = format!("the watched lock {} of {} is lost", show(key), show(owner));
                wait_until(&line, || server.log().contains(&line));
                lines.push(line);
            }
        }
        let log = server.log();
        let own: Vec<&str> = log.lines().filter(|line| line.contains(" is lost")).collect();
        assert_eq!(own.len(), lines.len());
        for (own, line) in own.iter().zip(lines) {
            assert!(own.ends_with(&format!("<lock> redis-lock: {line}")), "{own}");
        }
        for key in names {
            let reply = client.call(("LOCK.ACQUIRE", "k", "o", 60, key));
            assert_eq!(reply.error_code(), Some("ERR"), "{reply:?}");
            assert_eq!(client.call("PING"), "PONG", "the error was one line");
        }
    }

    /// Checks the structure of replies in RESP2 and RESP3. RESP2 has no maps and encodes nil differently.
    fn every_command_has_expected_reply_types_in_resp2_and_resp3(flavour) needs(cross_slot) {
        let mut called = BTreeSet::new();
        for is_resp3 in [false, true] {
            let server = Server::build(flavour).aof().start().into_new_node();
            let connect = || if is_resp3 { server.raw_resp3() } else { server.raw() };
            let mut client = connect();
            let mut check = |command: &str, expected: &str| {
                called.insert(command.split(' ').next().unwrap().to_lowercase());
                has_shape(&client.call(command), expected, is_resp3, command);
            };
            for (command, expected) in SHAPES {
                check(command, expected);
            }
            for command in ["LOCK.HELP", "LOCK.DOCTOR"] {
                let lines = server.call(command).items().len();
                check(command, &format!("[{}]", vec!["$"; lines].join(" ")));
            }
            for (command, end, expected) in SHAPES_OF_WAITS {
                let mut waiter = connect();
                let id = waiter.id().to_string();
                server.call("SET k o");
                waiter.send(command);
                server.wait_for_blocked(1);
                check("LOCK.QUEUE k", "[{owner w client-id # waited # mode exclusive limit nil waits-by block}]");
                check("LOCK.CONTENDED", "[[k #]]");
                server.raw().pipeline(end.iter().map(|line| line.replace("$id", &id)));
                has_shape(&waiter.read(), expected, is_resp3, command);
            }
        }
        let commands = Server::start(flavour).call("COMMAND LIST FILTERBY MODULE lock");
        for command in commands.items() {
            let command = command.as_text().to_lowercase();
            assert!(called.contains(&command) || command == "lock.debug", "{command}");
        }
    }

    fn blocking_acquire_returns_generated_owner_and_errors_in_resp2_and_resp3(flavour) {
        let server = Server::start(flavour);
        for is_resp3 in [false, true] {
            let connect = || if is_resp3 { server.raw_resp3() } else { server.raw() };
            for command in ["LOCK.ACQUIRE", "LOCK.RACQUIRE"] {
                server.call("LOCK.ACQUIRE k o 100000");
                let mut waiter = connect();
                waiter.send((command, "k", "*", 100_000, "BLOCK", 0));
                server.wait_for_blocked(1);
                server.call("LOCK.RELEASE k o");
                has_shape(&waiter.read(), "[# $]", is_resp3, command);
                // `p` holds `j` and waits for `k`, which `o` holds. So `o` gets `DEADLOCK` when it asks to wait for
                // `j`.
                server.call("LOCK.ACQUIRE j p 100000");
                server.call("SET k o");
                waiter.send((command, "k", "p", 1, "BLOCK", 0));
                server.wait_for_blocked(1);
                let deadlock = connect().call((command, "j", "o", 1, "BLOCK", 0));
                has_shape(&deadlock, "-DEADLOCK", is_resp3, command);
                server.call("CONFIG SET lock.max-waiters 1");
                let full = connect().call((command, "j", "w", 1, "BLOCK", 0));
                has_shape(&full, "-QUEUEFULL", is_resp3, command);
                server.call("CONFIG SET lock.max-waiters 10");
                server.call("FLUSHALL");
                waiter.read();
                server.call("FLUSHALL");
            }
        }
    }
}
