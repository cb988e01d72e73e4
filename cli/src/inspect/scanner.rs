//! Finds the locks of one server.

use super::lock::{Lock, Watch, waiters_of, watches_of};
use super::outage::OutageCheck;
use super::quorum::{Part, SECTIONS};
use super::replica;
use super::slowlog::SlowLog;
use super::snapshot::Snapshot;
use crate::connect::{Connection, Mode, Node};
use crate::failure::Result;
use crate::reply::{bytes, error, info_lines, items, number, number_field, text};
use crate::text::escape;
use redis::{Pipeline, Value, cmd};
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Instant;

/// The maximum number of waiters to read from each lock's queue.
const WAITERS_SHOWN: u32 = 10;

/// The maximum `COUNT` that is sent with `LOCK.CONTENDED` and `LOCK.WATCHED`.
const MOST_SHOWN: u32 = 1_000;

/// The maximum number of commands in one pipeline.
const BATCH: usize = 500;

/// The maximum `COUNT` that is sent with `SCAN`.
const PAGE: u32 = 1_000;

type Key = Vec<u8>;

/// Which locks to look for.
pub(crate) struct Search {
    pub(crate) pattern: String,
    /// Roughly how many keys to scan per node and snapshot. `None` scans all keys.
    pub(crate) limit: Option<u32>,
    /// Whether to include locks written by other software even if they are neither contended nor watched.
    pub(crate) foreign: bool,
    /// Whether to also read the data for `top`: statistics, the slow log, and contended or watched locks that the key
    /// scan has not reached.
    pub(crate) with_activity: bool,
}

/// Takes repeated snapshots of one server, and resumes the key scan where the last one stopped.
pub(super) struct Scanner {
    node: Node,
    connection: Option<Connection>,
    /// The `SCAN` cursor at which the next snapshot resumes.
    cursor: u64,
    is_complete: bool,
    /// The keys of locks that were held in the previous snapshot, up to `Search::limit` of them. The next snapshot
    /// reads them again, since its part of the key scan may not include them.
    held: BTreeSet<Key>,
    previous: Option<(Instant, BTreeMap<String, u64>)>,
    outage_check: OutageCheck,
}

impl Scanner {
    pub(super) fn new(node: Node) -> Self {
        Self {
            node,
            connection: None,
            cursor: 0,
            is_complete: false,
            held: BTreeSet::new(),
            previous: None,
            outage_check: OutageCheck::default(),
        }
    }

    /// Takes a snapshot. After a connection error, the next call reconnects.
    pub(super) fn collect(&mut self, search: &Search) -> Result<Snapshot> {
        let mut pass = Pass {
            server: self
                .connection
                .take()
                .map_or_else(|| self.node.open(), Ok)?,
            search,
            snapshot: Snapshot::default(),
            watches: BTreeMap::new(),
            locks: BTreeMap::new(),
            refusals: BTreeMap::new(),
            is_demoted: false,
        };
        let mut known = mem::take(&mut self.held);
        pass.read_watches()?;
        if search.with_activity {
            known.extend(pass.read_activity()?);
            pass.snapshot.rates = self.rates(&pass.snapshot.figures);
            let outage = self.outage_check.run(&mut pass.server, &pass.snapshot)?;
            pass.snapshot.outages.extend(outage);
        } else {
            pass.snapshot.part = Part::read(&mut pass.server)?;
        }
        pass.read_locks(known.iter().map(Vec::as_slice))?;
        self.scan(&mut pass)?;
        if pass.server.mode != Mode::Cluster {
            pass.server.refresh_role()?;
            pass.snapshot.replica_warning = replica::warning(&mut pass.server)?;
        }

        let held = pass
            .locks
            .iter()
            .filter(|(_, lock)| !lock.holders.is_empty());
        let remembered = held.take(search.limit.unwrap_or(0) as usize);
        self.held = remembered.map(|(key, _)| key.clone()).collect();
        self.connection = Some(pass.server);

        let mut snapshot = pass.snapshot;
        snapshot.scan.is_complete = self.is_complete;
        snapshot.nodes.push(self.node.to_string());
        snapshot.locks = pass.locks.into_values().collect();
        snapshot.apply_doubt();
        if pass.is_demoted {
            snapshot.add_gap(format!(
                "{} is a replica now, so the locks of its shard are unreachable. After a failover, try again",
                self.node
            ));
        }
        for (command, refusal) in pass.refusals {
            let problem = format!("{}: {command} failed: {refusal}", self.node);
            match command {
                "SCAN" | "LOCK.INFO" => snapshot.add_gap(problem),
                // "unknown command" suggests that the module is missing, so mark the list of locks as incomplete.
                // LOCK.INFO would fail too, but it is sent only if there is a key to inspect.
                "LOCK.WATCHED" if refusal.contains("unknown command") => snapshot.add_gap(problem),
                _ => snapshot.problems.push(problem),
            }
        }
        Ok(snapshot)
    }

    /// Continues the key scan. Filters each page as it arrives, so that only locks stay in memory.
    fn scan(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut left = pass.search.limit;
        while left != Some(0) && pass.may_scan()? {
            let count = left.unwrap_or(PAGE).min(PAGE);
            left = left.map(|left| left - count);
            let pattern = &pass.search.pattern;
            let reply = pass.send("SCAN", (self.cursor, "MATCH", pattern, "COUNT", count))?;
            let [cursor, keys] = items(&reply) else {
                break;
            };
            pass.read_locks(items(keys).iter().filter_map(bytes))?;
            self.cursor = text(cursor).and_then(|text| text.parse().ok()).unwrap_or(0);
            if self.cursor == 0 {
                self.is_complete = true;
                break;
            }
        }
        Ok(())
    }

    /// Returns each counter's increase per second since the previous snapshot. Omits counters that
    /// have decreased, as after a server restart.
    fn rates(&mut self, figures: &BTreeMap<String, u64>) -> BTreeMap<String, f64> {
        let now = Instant::now();
        let previous = self.previous.replace((now, figures.clone()));
        let Some((then, before)) = previous else {
            return BTreeMap::new();
        };
        let seconds = now.duration_since(then).as_secs_f64().max(0.001);
        figures
            .iter()
            .filter_map(|(name, figure)| {
                let rise = figure.checked_sub(*before.get(name)?)?;
                let rise = f64::from(u32::try_from(rise).unwrap_or(u32::MAX));
                Some((name.clone(), rise / seconds))
            })
            .collect()
    }
}

/// The working state while one snapshot is taken.
struct Pass<'a> {
    server: Connection,
    search: &'a Search,
    snapshot: Snapshot,
    watches: BTreeMap<Key, Vec<Watch>>,
    locks: BTreeMap<Key, Lock>,
    /// The error replies to report, at most one per command name. `WRONGTYPE` for a key that is not a lock is ignored.
    refusals: BTreeMap<&'static str, String>,
    /// Whether [`Self::may_scan`] has found that this cluster node is a replica.
    is_demoted: bool,
}

impl Pass<'_> {
    /// Whether `SCAN` or `DBSIZE` may be sent now. Call it before each of them, since a failover can come at any time.
    ///
    /// Just after a failover, other cluster nodes still name the old primary, which may list itself and its successor as
    /// each other's replica (valkey#1015). On Redis 8.8 and 8.10, both commands then enter an endless loop.
    fn may_scan(&mut self) -> Result<bool> {
        if self.server.mode == Mode::Cluster && !self.is_demoted {
            self.server.refresh_role()?;
            self.is_demoted = self.server.is_replica;
        }
        Ok(!self.is_demoted)
    }

    fn read_watches(&mut self) -> Result<()> {
        self.watches = watches_of(&self.send("LOCK.WATCHED", ("COUNT", self.most_shown()))?);
        Ok(())
    }

    /// Reads the statistics and the slow log. Returns the keys of up to `most_shown` contended locks, followed by the
    /// keys in `watches`.
    fn read_activity(&mut self) -> Result<Vec<Key>> {
        let info = self.send("INFO", ("server", &SECTIONS))?;
        self.snapshot.server = server_of(&info);
        self.snapshot.figures = figures_of(&info);
        self.snapshot.part = Part::of(&info);
        if self.may_scan()? {
            self.snapshot.scan.keys = number(&self.send("DBSIZE", None::<&str>)?);
        }
        self.snapshot.slowlog = SlowLog::read(&mut self.server, None)?;
        let contended = self.send("LOCK.CONTENDED", ("COUNT", self.most_shown()))?;
        let contended = items(&contended)
            .iter()
            .filter_map(|lock| bytes(items(lock).first()?));
        Ok(contended
            .map(<[u8]>::to_vec)
            .chain(self.watches.keys().cloned())
            .collect())
    }

    fn most_shown(&self) -> u32 {
        self.search.limit.unwrap_or(MOST_SHOWN).min(MOST_SHOWN)
    }

    /// Inspects `keys`, which may be of any type, and records the locks that are held, contended or watched. Unless
    /// `Search::foreign` is set, a lock written by other software is recorded only if it is contended or watched.
    fn read_locks<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>) -> Result<()> {
        let keys: Vec<&[u8]> = keys.filter(|key| !self.locks.contains_key(*key)).collect();
        for keys in keys.chunks(BATCH) {
            let infos = self.send_for_each("LOCK.INFO", keys, None)?;
            let contended: Vec<&[u8]> = infos
                .iter()
                .filter(|(_, info)| number_field(info, "waiters") > Some(0))
                .map(|(key, _)| *key)
                .collect();
            let queues = self.send_for_each("LOCK.QUEUE", &contended, Some(WAITERS_SHOWN))?;
            for (key, info) in infos {
                let queue = queues.get(key).map(waiters_of).unwrap_or_default();
                let watches = self.watches.remove(key).unwrap_or_default();
                let lock = Lock::new(&self.server.node, key, &info, queue, watches);
                let is_module = lock.layout.as_deref() == Some("module");
                let is_wanted = !lock.holders.is_empty() && (self.search.foreign || is_module);
                if is_wanted || lock.is_contended() || !lock.watches.is_empty() {
                    self.locks.insert(key.to_vec(), lock);
                }
            }
        }
        Ok(())
    }

    fn send_for_each<'k>(
        &mut self,
        name: &'static str,
        keys: &[&'k [u8]],
        count: Option<u32>,
    ) -> Result<BTreeMap<&'k [u8], Value>> {
        let count = count.map(|count| ("COUNT", count));
        let mut commands = Pipeline::new();
        for key in keys {
            commands.cmd(name).arg(key).arg(count);
        }
        let mut replies = BTreeMap::new();
        for (&key, mut reply) in keys.iter().zip(self.server.pipeline(&commands)?) {
            // The key was found on this node, so MOVED may mean that the node is still importing the key's slot. Repeat
            // the request after ASKING, which makes an importing node serve it.
            if error_code(&reply) == Some("MOVED") {
                self.send("ASKING", None::<&str>)?;
                reply = self.server.send(cmd(name).arg(key).arg(count))?;
            }
            if error_code(&reply) != Some("WRONGTYPE") {
                self.note_refusal(name, &reply);
            }
            replies.insert(key, reply);
        }
        Ok(replies)
    }

    fn send(&mut self, name: &'static str, arguments: impl redis::ToRedisArgs) -> Result<Value> {
        let reply = self.server.send(cmd(name).arg(arguments))?;
        self.note_refusal(name, &reply);
        Ok(reply)
    }

    fn note_refusal(&mut self, command: &'static str, reply: &Value) {
        if let Some(refusal) = error(reply) {
            self.refusals.entry(command).or_insert(refusal);
        }
    }
}

fn error_code(reply: &Value) -> Option<&str> {
    match reply {
        Value::ServerError(error) => Some(error.code()),
        _ => None,
    }
}

/// Returns the numeric `lock_*` fields of an `INFO` reply, without the prefix.
fn figures_of(info: &Value) -> BTreeMap<String, u64> {
    info_lines(info)
        .filter_map(|(name, value)| Some((name.strip_prefix("lock_")?, value.parse().ok()?)))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Returns the server's product name and version, such as `valkey 9.1.0`.
fn server_of(info: &Value) -> String {
    let version = |wanted: &str| info_lines(info).find(|(name, _)| *name == wanted);
    let valkey = version("valkey_version").map(|(_, version)| format!("valkey {version}"));
    let redis = || version("redis_version").map(|(_, version)| format!("redis {version}"));
    let name = valkey.or_else(redis).unwrap_or_default();
    escape(name.as_bytes())
}
