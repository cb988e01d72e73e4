//! Verifies `docs/operate/failures.md`: failures that lose locks, and the *quiet time* after them, in which a server grants no
//! new locks so that the lost leases can expire.
//!
//! - `defaults`: the pause and the fence of a server without `lock.max-ttl`.
//! - `failures`: failures of a primary that give a lock to two holders without any protection, but not with the
//!   defaults or the strict settings. `make test-failover` repeats each failure `RUNS` times, 50 by default.
//! - `cut`: a holder moves to the new primary, while a waiter stays on the partitioned or frozen old one.
//! - `cluster`: cluster failovers, and slots that migrate during a quiet time.
//! - `quiet`: replies during a quiet time.
//! - `proof`: which failovers end the quiet time early. `make test-failover` repeats the `stays_quiet_*` tests, in
//!   which it must not end early.
//! - `returns`: a primary loses its replicas and gets one back.
//! - `copies`: further replicas return after an untrusted one.
//! - `costs`: the documented cost of routine events.
//! - `freeze`: `WATCHDOG` on a primary that freezes briefly.
//! - `stall`: a cluster's primary that reads old acknowledgements after a stall.
//! - `busy`: a primary whose slow commands delay its count of replicas.
//! - `countdown`: when the countdown of a quiet time begins after a stall.
//! - `hold_back`: for how long a stale replica is held back.
//! - `migration`: a cluster moves a replica to another shard.
//! - `settings`: compares the settings of the test deployments with their documentation.
//! - `files`: which append-only files a server trusts at startup.
//! - `inherited`: holds and quiet times inherited from a primary or across a restart.
//!
//! These tests do not verify what `docs/reference/guarantees.md` says about how soon Sentinel demotes the old primary, and how
//! `WAIT` behaved before Redis 7.0.12.

mod busy;
mod cluster;
mod copies;
mod costs;
mod countdown;
mod cut;
mod defaults;
mod failures;
mod files;
mod freeze;
mod hold_back;
mod inherited;
mod migration;
mod proof;
mod quiet;
mod returns;
mod settings;
mod shards;
mod site;
mod stall;
