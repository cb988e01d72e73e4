//! Detects a server that cannot grant locks.
//!
//! The check uses `LOCK.DOCTOR`, because the counters in `INFO lock` miss some refusals: the server sends errors such
//! as `NOREPLICAS` before the module sees the request.

use super::snapshot::Snapshot;
use crate::connect::Connection;
use crate::failure::Result;
use crate::reply::{items, text};
use redis::{Value, cmd};

/// The start of the line in which `LOCK.DOCTOR` reports an outage. The affected TTLs can follow, and then " now: ".
const PREFIX: &str = "This server grants no locks";

/// The reason that `LOCK.DOCTOR` gives on a replica for not granting locks. That is normal for a replica, so it is not
/// reported as an outage.
const REPLICA: &str = "it is a replica";

#[derive(Default)]
pub(super) struct OutageCheck {
    /// Whether `LOCK.DOCTOR` has failed with `NOPERM`. It is then not sent again, so that refreshes do not fill the ACL
    /// log.
    is_denied: bool,
}

impl OutageCheck {
    /// Returns a line with the server's address and the cause, if an outage is detected.
    pub(super) fn run(
        &mut self,
        server: &mut Connection,
        snapshot: &Snapshot,
    ) -> Result<Option<String>> {
        // A server that is granting locks has no outage, unless it is quiet for longer TTLs. Skip `LOCK.DOCTOR` then,
        // which is costly, because it reads the configuration files.
        let is_granting = ["grants", "handovers", "votes"]
            .iter()
            .any(|name| snapshot.rates.get(*name).is_some_and(|rate| *rate > 0.0));
        if is_granting && snapshot.figure("quiet_reason").unwrap_or(0) == 0 || self.is_denied {
            return Ok(None);
        }
        let reply = server.send(&cmd("LOCK.DOCTOR"))?;
        self.is_denied = matches!(&reply, Value::ServerError(error) if error.code() == "NOPERM");
        Ok(items(&reply).iter().filter_map(text).find_map(|line| {
            let (locks, cause) = line.strip_prefix(PREFIX)?.split_once(" now: ")?;
            (!cause.starts_with(REPLICA))
                .then(|| format!("{} grants no locks{locks}: {cause}", server.node))
        }))
    }
}
