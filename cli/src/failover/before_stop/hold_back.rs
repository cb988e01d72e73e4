//! Tells the stopping server whether to hold itself back after its restart, so that Sentinel does not promote it before
//! it has synced.
//!
//! The server is told after every poll rather than at the end, because the hook can time out or be killed at any moment.

use super::observer::id;
use crate::connect::Node;
use crate::deployment::{Info, Server};
use crate::failure::{report, status};
use std::fmt::Display;
use std::mem;

pub(super) struct HoldBack {
    server: Server,
    run_id: String,
    is_supported: bool,
    /// What the server last confirmed.
    is_on: bool,
    /// The primary that was last told `is_on`, and that value.
    told: Option<(String, bool)>,
    has_warned: bool,
}

impl HoldBack {
    pub(super) fn new(node: Node, info: &Info) -> Self {
        Self {
            server: Server::new(node),
            run_id: id(info).to_owned(),
            is_supported: info.can_be_held_back(),
            is_on: false,
            told: None,
            has_warned: false,
        }
    }

    /// Returns whether the server has changed its note, which takes a write to its disk.
    pub(super) fn set(&mut self, is_wanted: bool) -> bool {
        // `ON` is repeated, since it expires on a server that goes on running.
        if !is_wanted && !self.is_on {
            return false;
        }
        if !self.is_supported {
            self.warn("its module is too old to hold it back");
            return false;
        }
        let word = if is_wanted { "ON" } else { "OFF" };
        match self
            .server
            .call_idempotent(("LOCK.QUIET", "HOLDBACK", word))
        {
            Ok(_) => mem::replace(&mut self.is_on, is_wanted) != is_wanted,
            Err(failure) if is_wanted => {
                // A server that is loading, or has no link yet, may accept the next attempt.
                self.is_supported = failure.status != status::REFUSED;
                self.warn(failure);
                false
            }
            Err(failure) => {
                if !mem::replace(&mut self.has_warned, true) {
                    report(format!("WARNING: cannot undo the hold-back: {failure}"));
                }
                false
            }
        }
    }

    /// Tells `primary` what the server has confirmed, for the hooks of the other replicas. Returns whether that took a
    /// request. A failure is not reported: the last replica then just stays eligible, as with an older primary.
    pub(super) fn tell(&mut self, primary: Node) -> bool {
        let news = Some((primary.to_string(), self.is_on));
        if self.told == news || self.told.is_none() && !self.is_on {
            return false;
        }
        self.told = news;
        let word = if self.is_on { "ON" } else { "OFF" };
        let request = ("LOCK.QUIET", "HOLDBACK", word, "RUNID", &self.run_id);
        let _ = Server::new(primary).send(request);
        true
    }

    fn warn(&mut self, cause: impl Display) {
        if !mem::replace(&mut self.has_warned, true) {
            report(format!(
                "WARNING: after its restart, Sentinel could promote {} before it has synced: {cause}",
                self.server.node
            ));
        }
    }
}
