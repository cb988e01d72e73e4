//! Pauses the primary's writes while its whole shard is stopping.
//!
//! The pause is short, and ends by itself unless a hook renews it. No hook sends `CLIENT UNPAUSE`, which would also end
//! the pause of another hook, a failover or an operator.

use crate::connect::Node;
use crate::deployment::{Server, wait_for};
use crate::failure::Result;
use std::time::Duration;

/// Longer than the observer's `REPLY_TIMEOUT`, so that the pause lasts while the hooks wait for a silent server.
const LENGTH_MS: u32 = 2_500;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Pause {
    primary: Server,
}

impl Pause {
    pub(super) fn of(primary: Node) -> Self {
        Self {
            primary: Server::new(primary),
        }
    }

    pub(super) fn is_of(&self, primary: &Node) -> bool {
        self.primary.node.to_string() == primary.to_string()
    }

    /// Begins the pause, or extends it.
    pub(super) fn renew(&mut self) -> Result<()> {
        let request = ("CLIENT", "PAUSE", LENGTH_MS, "WRITE");
        let outcome = self.primary.call_idempotent(request).map(drop);
        outcome.map_err(|failure| failure.context("cannot pause the writes of a stopping shard"))
    }

    /// Pauses writes, and waits until `server` has all those that the primary has accepted.
    pub(super) fn catch_up(&mut self, server: Node) -> Result<()> {
        self.renew()?;
        let offset = self.primary.info()?.offset();
        let mut server = Server::new(server);
        wait_for("the primary's last writes", CATCH_UP_TIMEOUT, || {
            self.renew()?;
            Ok((server.info()?.offset() >= offset).then_some(()))
        })
    }
}
