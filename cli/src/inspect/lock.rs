//! The state of one lock, parsed from the server's replies. Keys and owners are escaped, so that they are safe to print
//! to a terminal.

use crate::connect::Node;
use crate::reply::{bytes, field, items, number, pairs, text};
use crate::text::escape;
use redis::Value;
use serde::Serialize;
use std::collections::BTreeMap;

/// The state of one lock: its holders, waiters and watchdogs (server-side automatic renewals). The lock may be free.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Lock {
    pub(crate) key: String,
    /// The address of the server that stores the lock.
    pub(crate) node: String,
    /// `exclusive` or `shared`. `None` if the lock is free.
    pub(crate) mode: Option<String>,
    /// The storage format: `module`, or the format of a lock written by other software.
    pub(crate) layout: Option<String>,
    pub(crate) holder_count: i64,
    /// The holders that the server listed, which may be fewer than `holder_count`.
    pub(crate) holders: Vec<Holder>,
    /// The number of waiters, or `None` if it is unknown.
    pub(crate) waiters: Option<i64>,
    /// The waiters at the front of the queue, which may be fewer than `waiters`.
    pub(crate) queue: Vec<Waiter>,
    pub(crate) watches: Vec<Watch>,
    /// Milliseconds until the lock expires: -1 if it never does, -2 if it is free.
    pub(crate) ttl: i64,
    /// Milliseconds since the lock was granted, if known. For a shared lock, this is the age of its newest share.
    pub(crate) age: Option<i64>,
    /// The total number of permits in use. `None` unless some holder has more than one permit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Holder {
    pub(crate) owner: String,
    pub(crate) holds: i64,
    pub(crate) token: Option<i64>,
    pub(crate) ttl: i64,
    /// The number of permits that this holder has, if it is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Waiter {
    pub(crate) owner: String,
    /// `None` for a client that waits through a quorum coordinator.
    pub(crate) client_id: Option<i64>,
    pub(crate) waited: i64,
    pub(crate) mode: String,
    /// The number of permits that this waiter has requested, if it is more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Watch {
    pub(crate) owner: String,
    pub(crate) client_id: i64,
    pub(crate) ttl: i64,
    pub(crate) until: i64,
}

impl Lock {
    /// Builds a lock from a `LOCK.INFO` reply. An error reply gives a lock without holders.
    pub(crate) fn new(
        node: &Node,
        key: &[u8],
        info: &Value,
        queue: Vec<Waiter>,
        watches: Vec<Watch>,
    ) -> Self {
        let text_of = |name| field(info, name).and_then(text);
        let number_of = |name| field(info, name).and_then(number);
        let holds = field(info, "owners").into_iter().flat_map(pairs);
        let grants = field(info, "grants").map(items).unwrap_or_default();
        let holders = grants
            .iter()
            .zip(holds)
            .map(|(grant, (owner, holds))| Holder {
                owner: text(owner).unwrap_or_default(),
                holds: number(holds).unwrap_or_default(),
                token: field(grant, "token").and_then(number),
                ttl: field(grant, "ttl").and_then(number).unwrap_or(-2),
                permits: field(grant, "permits").and_then(number),
            })
            .collect();
        Self {
            key: escape(key),
            node: node.to_string(),
            holder_count: number_of("holders").unwrap_or_default(),
            mode: text_of("mode"),
            layout: text_of("layout"),
            holders,
            waiters: number_of("waiters"),
            queue,
            watches,
            ttl: number_of("ttl").unwrap_or(-2),
            age: number_of("age"),
            permits: number_of("permits"),
        }
    }

    pub(crate) fn is_contended(&self) -> bool {
        self.waiters > Some(0)
    }

    /// Changes a waiter count of 0 to unknown. Used for a quorum node that may not know about all clients that are
    /// waiting.
    pub(crate) fn doubt_waiters(&mut self) {
        self.waiters = self.waiters.filter(|count| *count > 0);
    }
}

/// Parses a `LOCK.QUEUE` reply.
pub(crate) fn waiters_of(queue: &Value) -> Vec<Waiter> {
    let number_of = |waiter, name| field(waiter, name).and_then(number).unwrap_or_default();
    let text_of = |waiter, name| field(waiter, name).and_then(text).unwrap_or_default();
    items(queue)
        .iter()
        .map(|waiter| Waiter {
            owner: text_of(waiter, "owner"),
            client_id: field(waiter, "client-id").and_then(number),
            waited: number_of(waiter, "waited"),
            mode: text_of(waiter, "mode"),
            permits: field(waiter, "permits").and_then(number),
        })
        .collect()
}

/// Parses a `LOCK.WATCHED` reply, and groups the watchdogs by key.
pub(crate) fn watches_of(watched: &Value) -> BTreeMap<Vec<u8>, Vec<Watch>> {
    let number_of = |watch, name| field(watch, name).and_then(number).unwrap_or_default();
    let mut watches: BTreeMap<Vec<u8>, Vec<Watch>> = BTreeMap::new();
    for watch in items(watched) {
        if let Some(key) = field(watch, "key").and_then(bytes) {
            watches.entry(key.to_vec()).or_default().push(Watch {
                owner: field(watch, "owner").and_then(text).unwrap_or_default(),
                client_id: number_of(watch, "client-id"),
                ttl: number_of(watch, "ttl"),
                until: number_of(watch, "until"),
            });
        }
    }
    watches
}
