//! Finds out whether another module could block a guarded command's client in a keyspace event.
//!
//! Valkey allows that, and its search module does it until an index is up to date. But the client of an `RM_Call` must
//! not be blocked. Valkey 8 refuses the attempt, and Valkey 9 crashes. Nothing reveals which modules block, so any
//! unknown one counts.

use module_api::{Context, Value, call, is_module_loaded};

/// The modules that never block a client in a keyspace event: ours, and Valkey's script engine.
const HARMLESS: [&[u8]; 3] = [b"lock", b"quorum", b"lua"];

/// Caches the result of [`others_may_block_clients`] until a module is loaded or unloaded.
#[derive(Default)]
pub(crate) struct OtherModules(Option<bool>);

impl OtherModules {
    /// Whether another module could block a client in a keyspace event.
    pub(crate) fn may_block_clients(&mut self, ctx: Context<'_>) -> bool {
        *self.0.get_or_insert_with(|| others_may_block_clients(ctx))
    }

    pub(crate) fn clear_cache(&mut self) {
        self.0 = None;
    }
}

/// A warning for `LOCK.DOCTOR`, if guarded commands need the protection of a script and cannot get it.
pub(crate) fn unprotected_guards_warning(ctx: Context<'_>) -> Option<String> {
    (others_may_block_clients(ctx) && !ctx.can_run_script()).then(|| {
        "LOCK.GUARD can crash this server if another module blocks clients in keyspace events, as valkey-search \
         does. The module prevents that with a script, but EVAL_RO is disabled or renamed, or Lua is missing. Remove \
         the line rename-command EVAL_RO, and deny that command by ACL rules instead. Until then, send LOCK.GUARD \
         only between MULTI and EXEC."
            .to_owned()
    })
}

/// A warning for `LOCK.DOCTOR` beside valkey-search. That module postpones the writes of a script, and then waits for
/// threads that it has suspended for a snapshot (valkey-search#1260). No version is known to be free of that.
pub(crate) fn guard_freeze_warning(ctx: Context<'_>) -> Option<String> {
    (is_valkey_9_or_later(ctx) && is_module_loaded(c"search")).then(|| {
        String::from(
            "Beside valkey-search, guarded writes of indexed keys can freeze this server for good during a \
             snapshot, as can such writes in a transaction or a script. Do not use LOCK.GUARD to write keys that a \
             search index covers."
        )
    })
}

fn others_may_block_clients(ctx: Context<'_>) -> bool {
    is_valkey_9_or_later(ctx) && has_unknown_module(ctx)
}

fn is_valkey_9_or_later(ctx: Context<'_>) -> bool {
    let version = ctx.info(c"server", c"valkey_version");
    version.is_some_and(|version| !version.starts_with("8."))
}

/// Asks `MODULE LIST`, or `INFO` if that is disabled or renamed. Returns true if both are.
fn has_unknown_module(ctx: Context<'_>) -> bool {
    let is_unknown = |name: &[u8]| !HARMLESS.contains(&name);
    if let Value::List(modules) = call(ctx, c"MODULE", c"", &[b"LIST"]) {
        return modules.iter().any(|it| is_unknown(it.item(1).text()));
    }
    let Value::Text(info) = call(ctx, c"INFO", c"", &[b"module_list"]) else {
        return true;
    };
    info.split(|byte| matches!(byte, b'\n' | b','))
        .filter_map(|field| field.strip_prefix(b"module:name="))
        .any(is_unknown)
}
