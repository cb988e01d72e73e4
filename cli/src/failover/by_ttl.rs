//! The pause of a successor without `lock.max-ttl`, in which each grant waits for its own TTL.
//!
//! Such a successor needs only two facts: the old primary was not paused, and the failover lost no write. The server's
//! own `FAILOVER` or a proof normally shows both. For an old primary that has no proof, this program checks them.

use super::checks::Checks;
use super::clocks;
use super::proof::{GIVE, Quiet, TAKE};
use crate::deployment::{Info, Server, rights};
use crate::failure::Result;
use crate::reply::info_lines;

/// The values of `lock_quiet_reason` after a start, after a promotion, and after a fence that ended without evidence.
const STARTED: &str = "1";
const PROMOTED: &str = "2";
const UNFENCED: &str = "5";

/// The replication id of an old primary that has no proof, read just before the failover while it was not paused.
pub(super) struct History(String);

impl History {
    /// Returns `None` if `old` is paused, or has a proof to give.
    pub(super) fn read(old: &mut Server) -> Result<Option<Self>> {
        let is_needed = !has_proof(old)? && !is_quorum_node(old);
        let info = old.info()?;
        let knows_locks = info.is_primary() && info.quiet_ms() == 0;
        Ok((is_needed && knows_locks).then(|| Self(info.field("master_replid").to_owned())))
    }

    /// Whether `new` is paused only because of its promotion, and has every write of `old`. A partial resync shows the
    /// latter: both servers then remember where this history ended for them, whereas a full resync erases that.
    pub(super) fn is_complete_on(&self, new: &Info, old: &Info) -> bool {
        let end = |info: &Info| {
            let offset = info.field("second_repl_offset").parse::<u64>().ok();
            offset.filter(|_| info.field("master_replid2") == self.0)
        };
        is_just_promoted(new)
            && old.is_linked()
            && old.field("master_replid") == new.field("master_replid")
            && end(old).zip(end(new)).is_some_and(|(old, new)| old <= new)
    }
}

/// Whether the server is still in the pause that its promotion began.
pub(super) fn is_just_promoted(info: &Info) -> bool {
    info.field("lock_quiet_reason") == PROMOTED
}

fn has_proof(old: &mut Server) -> Result<bool> {
    Ok(old.info()?.has_module() && Quiet::of(old)? != Quiet::Never)
}

/// `LOCK.QUIET END` would also end the successor's pause in voting, although not every vote is replicated.
fn is_quorum_node(old: &mut Server) -> bool {
    let is_vote = |name: &str| name.to_lowercase().starts_with("cmdstat_lock.node");
    old.call(("INFO", "commandstats"))
        .is_ok_and(|stats| info_lines(&stats).any(|(name, _)| is_vote(name)))
}

/// Whether the primary `old` has no `lock.max-ttl`, and is paused only because it may lack locks. A failover then does
/// no harm beyond a new pause. Any other cause means that it may have been replaced already.
pub(super) fn is_paused(old: &mut Server, info: &Info) -> Result<bool> {
    let may_lack_locks = matches!(
        info.field("lock_quiet_reason"),
        STARTED | PROMOTED | UNFENCED
    );
    Ok(may_lack_locks && Quiet::of(old)? != Quiet::Fixed)
}

/// Warns if nothing will end the pause of `new` after a failover by Sentinel or a cluster. That refuses no failover,
/// since holders go on and other writes work.
pub(super) fn warn_of_pause(
    old: &mut Server,
    new: &mut Server,
    is_cluster: bool,
    checks: &mut Checks,
) -> Result<()> {
    let mut causes = Vec::new();
    if has_proof(old)? {
        // Cluster nodes exchange the proof among themselves.
        if !is_cluster {
            causes.extend(rights::lack(old, &[GIVE])?.map(|lack| lack.to_string()));
            causes.extend(rights::lack(new, &[TAKE])?.map(|lack| lack.to_string()));
        }
        causes.extend(clocks::skew(old, new));
    } else if is_quorum_node(old) {
        causes.push(format!("{} is a node of a quorum", old.node));
    } else {
        causes.extend(rights::lack(new, &[TAKE])?.map(|lack| lack.to_string()));
    }
    for cause in causes {
        checks.warn(format!(
            "after the failover, {} will make each new lock wait for about its TTL, and normally for at least 30s: {cause}",
            new.node
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis::Value;

    #[test]
    #[rustfmt::skip]
    fn history_is_complete_only_after_a_partial_resync_with_the_promoted_server() {
        let new = "master_replid:b master_replid2:a second_repl_offset:100 lock_quiet_reason:2";
        let old = "master_replid:b master_replid2:a second_repl_offset:100 master_link_status:up";
        let info = |fields: &str, (from, to): (&str, &str)| {
            Info(Value::BulkString(fields.replace(from, to).replace(' ', "\r\n").into()))
        };
        let same = ("", "");
        for (name, of_new, of_old, expected) in [
            ("lossless", same, same, true),
            ("the old primary wrote more", same, (":100", ":101"), false),
            ("a full resync", same, ("2:a second_repl_offset:100", "2:0 second_repl_offset:-1"), false),
            ("no link yet", same, (":up", ":down"), false),
            ("it follows a third server", same, (":b", ":c"), false),
            ("both continue another history", ("2:a", "2:c"), ("2:a", "2:c"), false),
            ("the successor is fenced", ("reason:2", "reason:6"), same, false),
        ] {
            let is_complete = History("a".to_owned()).is_complete_on(&info(new, of_new), &info(old, of_old));
            assert_eq!(is_complete, expected, "{name}");
        }
    }
}
