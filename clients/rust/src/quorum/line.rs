//! The callers of this process that wait for one key. `BLOCK` takes a connection, so only the
//! first of them asks.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use redis::aio::MultiplexedConnection;

use crate::sync::locked;

/// A connection for `BLOCK` with no request on it, and the index of its coordinator.
pub(super) type Idle = Option<(usize, MultiplexedConnection)>;

#[derive(Default)]
pub(super) struct Line {
    /// Held by the first caller. Tokio's mutex serves the others in order of arrival.
    pub(super) head: tokio::sync::Mutex<Idle>,
    /// Whether a coordinator has refused the lock, and none has failed since.
    pub(super) is_contended: AtomicBool,
}

/// The lines that are not empty, with their lengths.
#[derive(Default)]
pub(crate) struct Lines(Mutex<HashMap<String, (Arc<Line>, usize)>>);

pub(super) struct Place<'a> {
    pub(super) line: Arc<Line>,
    lines: &'a Lines,
    key: &'a str,
}

impl Lines {
    pub(super) fn join<'a>(&'a self, key: &'a str) -> Place<'a> {
        let mut lines = locked(&self.0);
        let (line, length) = lines.entry(key.to_owned()).or_default();
        *length += 1;
        Place {
            line: line.clone(),
            lines: self,
            key,
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut lines = locked(&self.lines.0);
        match lines.get_mut(self.key) {
            Some((_, length @ 2..)) => *length -= 1,
            _ => drop(lines.remove(self.key)),
        }
    }
}
