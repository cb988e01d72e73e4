//! `lock.quorum-NAME`: aliases of the coordinator module's `quorum.NAME`.
//!
//! A module can only register settings under its own name. So the `lock` module stores the aliases, and keeps them in
//! sync with the coordinator's settings. This starts only once an alias has a non-default value. Otherwise
//! `CONFIG REWRITE` would write deprecated names into every coordinator's configuration file.

use crate::locks::Locks;
use module_api::{Context, Event, Setting, SharedSettings};
use quorum::settings::{
    MAX_TIME_MS, NODE_TIMEOUT_MS, RETRY_DELAY_MS, RETRY_JITTER_MS, normalize_nodes,
};
use std::ffi::CStr;

pub(crate) const SETTINGS: &[Setting<Locks>] = &[
    Setting::number(
        c"quorum-node-timeout",
        NODE_TIMEOUT_MS,
        1..=MAX_TIME_MS,
        |locks| &mut locks.deprecated.settings.node_timeout_ms,
    ),
    Setting::number(
        c"quorum-retry-delay",
        RETRY_DELAY_MS,
        1..=MAX_TIME_MS,
        |locks| &mut locks.deprecated.settings.retry_delay_ms,
    ),
    Setting::number(
        c"quorum-retry-jitter",
        RETRY_JITTER_MS,
        0..=MAX_TIME_MS,
        |locks| &mut locks.deprecated.settings.retry_jitter_ms,
    ),
    Setting::text_by(c"quorum-nodes", normalize_nodes, |locks| {
        &mut locks.deprecated.settings.nodes
    }),
    Setting::text(c"quorum-user", |locks| &mut locks.deprecated.settings.user),
    Setting::secret(c"quorum-password", |locks| {
        &mut locks.deprecated.settings.password
    }),
    Setting::text(c"quorum-tls-ca-cert-file", |locks| {
        &mut locks.deprecated.settings.tls_ca
    }),
    Setting::text(c"quorum-tls-cert-file", |locks| {
        &mut locks.deprecated.settings.tls_cert
    }),
    Setting::text(c"quorum-tls-key-file", |locks| {
        &mut locks.deprecated.settings.tls_key
    }),
    Setting::switch(c"quorum-tls", |locks| &mut locks.deprecated.settings.tls),
];

/// Synchronizes each deprecated `lock.quorum-NAME` setting with `quorum.NAME`, after a `CONFIG SET` or a module load.
/// Does nothing until one of the deprecated settings has been changed from its default.
pub(crate) fn sync_aliases_on_event(ctx: Context<'_>, locks: &mut Locks, event: &Event<'_>) {
    let is_loading = match event {
        Event::ModuleLoaded => true,
        Event::SettingsChanged(_) => false,
        _ => return,
    };
    if !locks.deprecated.was_ever_changed {
        let is_set = |alias: &&Setting<Locks>| alias.get(locks) != alias.default_value();
        let Some(alias) = SETTINGS.iter().find(is_set) else {
            return;
        };
        locks.deprecated.was_ever_changed = true;
        ctx.log(&format!(
            "redis-lock: lock.{} is a deprecated name for a setting of the module quorum, see docs/reference/compatibility.md",
            alias.name().to_string_lossy()
        ));
    }
    if let Some(coordinator) = ctx.shared_settings() {
        for alias in SETTINGS {
            sync_alias(ctx, locks, alias, &coordinator, is_loading);
        }
    }
}

/// Gives the alias `lock.quorum-NAME` and the coordinator's `quorum.NAME` the same value. The alias wins if it has
/// changed since the last synchronization. At load time, however, a non-default `quorum.NAME` takes precedence.
fn sync_alias(
    ctx: Context<'_>,
    locks: &mut Locks,
    alias: &Setting<Locks>,
    coordinator: &SharedSettings<'_>,
    is_loading: bool,
) -> Option<()> {
    let name = alias.name().to_bytes_with_nul().strip_prefix(b"quorum-")?;
    let name = CStr::from_bytes_with_nul(name).ok()?;
    let (own, default) = (alias.get(locks), alias.default_value());
    let mut value = coordinator.get(name)?;
    let was_set = own != *locks.deprecated.synced_values.get(name).unwrap_or(&default);
    if was_set && own != value {
        if is_loading && value != default {
            let name = name.to_string_lossy();
            ctx.warn(&format!(
                "redis-lock: lock.quorum-{name} is ignored, because quorum.{name} has another value"
            ));
        } else if coordinator.set(name, &own) {
            value = own;
        }
    }
    alias.set(locks, &value)?;
    locks.deprecated.synced_values.insert(name, value);
    Some(())
}
