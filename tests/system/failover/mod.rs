//! Failures that lose locks, and the quiet time after them: what `docs/failures.md` says.
//!
//! - `failures`: each failure of a primary gives a lock two holders, and one with the settings of that page.
//!   `make test-failover` makes them over and over: `REDIS_LOCK_FAILOVERS` says how often.
//! - `cut`: a holder that moves to the new primary, while somebody waits at the old one, which is cut off or
//!   stands still.
//! - `cluster`: replicas that take over in a cluster, and slots that leave a server in its quiet time.
//! - `quiet`: what is answered meanwhile.
//! - `proof`: which failovers end it early. `make test-failover` repeats those that must not.
//! - `returns`: a primary that loses its replicas and gets one back.
//! - `costs`: the table of what ordinary events cost.
//! - `freeze`: a `WATCHDOG` on a primary that wakes up.
//! - `migration`: a replica that a cluster moves to another shard.
//! - `settings`: what the rigs set beyond the pages.
//! - `files`: which append-only files a start trusts.
//! - `inherited`: holds and quiet times that a server takes over, from its primary or from before a restart.
//!
//! After how many seconds a sentinel tells the old primary, and what `WAIT` did before Redis 7.0.12, is the servers'
//! own, and not tried here.

mod cluster;
mod costs;
mod cut;
mod failures;
mod files;
mod freeze;
mod inherited;
mod migration;
mod proof;
mod quiet;
mod returns;
mod settings;
mod shards;
mod site;
