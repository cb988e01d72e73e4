//! The settings of the module.

use super::clients::Clients;
use crate::settings::{
    MAX_TIME_MS, NODE_TIMEOUT_MS, RETRY_DELAY_MS, RETRY_JITTER_MS, normalize_nodes,
};
use module_api::Setting;

/// The largest value that the waiter limits accept. It exceeds any realistic number of connections.
const MAX_WAITERS: i64 = 10_000_000;

/// All settings.
pub(crate) const SETTINGS: &[Setting<Clients>] = &[
    Setting::number(
        c"node-timeout",
        NODE_TIMEOUT_MS,
        1..=MAX_TIME_MS,
        |clients| &mut clients.settings.node_timeout_ms,
    ),
    Setting::number(c"retry-delay", RETRY_DELAY_MS, 1..=MAX_TIME_MS, |clients| {
        &mut clients.settings.retry_delay_ms
    }),
    Setting::number(
        c"retry-jitter",
        RETRY_JITTER_MS,
        0..=MAX_TIME_MS,
        |clients| &mut clients.settings.retry_jitter_ms,
    ),
    Setting::number(c"max-waiters", 100_000, 0..=MAX_WAITERS, |clients| {
        &mut clients.waiters.max
    }),
    Setting::number(
        c"max-waiters-per-user",
        100_000,
        0..=MAX_WAITERS,
        |clients| &mut clients.waiters.max_per_user,
    ),
    Setting::text_by(c"nodes", normalize_nodes, |clients| {
        &mut clients.settings.nodes
    }),
    Setting::text(c"user", |clients| &mut clients.settings.user),
    // `CONFIG GET` returns the real password, as it does for `requirepass`. The value cannot be masked, because
    // `CONFIG REWRITE` uses the same getter and would save the mask.
    Setting::secret(c"password", |clients| &mut clients.settings.password),
    Setting::text(c"tls-ca-cert-file", |clients| &mut clients.settings.tls_ca),
    Setting::text(c"tls-cert-file", |clients| &mut clients.settings.tls_cert),
    Setting::text(c"tls-key-file", |clients| &mut clients.settings.tls_key),
    Setting::switch(c"tls", false, |clients| &mut clients.settings.tls),
];
