//! Decides whether to refuse a request when memory is full.
//!
//! The server does not abort a transaction or script halfway for lack of memory. It refuses a transaction as a whole,
//! and a script only before its first write. `LOCK.ACQUIRE`, `LOCK.RACQUIRE` and `LOCK.GUARD` lack the `deny-oom` flag
//! that the server uses for this, so they must give the same guarantee themselves. The module API does not reveal where
//! a script begins or what a transaction contains, so a command filter tracks both while memory is full.
//!
//! When in doubt, the module allows the request. A half-applied transaction or script can lose data, which is worse
//! than exceeding the limit.

use crate::error::Error;
use crate::guardable::GuardableCommands;
use crate::keys::is_out_of_memory;
use foldhash::HashMap;
use module_api::{Context, Filter, Incoming, Memory, Module, info_numbers};
use std::marker::PhantomData;

/// Commands that can safely run in a transaction whose `LOCK.GUARD` commands are refused for lack of memory. Other
/// commands are assumed to write, which would leave the transaction half applied. `LOCK.RELEASE` is not listed, because
/// the client needs to keep its lock in order to retry the refused write.
const HARMLESS: [&[u8]; 3] = [b"EXEC", b"LOCK.RENEW", b"LOCK.MRENEW"];

/// The maximum number of tracked transactions. A limit is needed because disconnected clients leave their entries
/// behind.
const MAX_TRANSACTIONS: usize = 10_000;

/// Tracks scripts and transactions while memory is full.
#[derive(Default)]
pub(crate) struct MemoryGuard<M> {
    command_filter: Filter,
    /// The module that the filter reports to.
    module: PhantomData<fn(M)>,
    /// The server's write counters (`read_write_counters`), sampled between commands while memory is full. If they have
    /// changed since, the running script may have written.
    write_counters: Option<[u64; 2]>,
    /// The transactions whose `LOCK.GUARD` commands may be refused for lack of memory, by client id. Each contains only
    /// `LOCK.GUARD` and `HARMLESS` commands.
    refusable_transactions: HashMap<u64, RefusableTransaction>,
}

#[derive(Clone, Copy)]
enum RefusableTransaction {
    Queued {
        needs_memory: bool,
    },
    /// `EXEC` is running. Whether to refuse is decided at the first `LOCK.GUARD`, and applies to all later ones, since
    /// memory use can change during the transaction.
    Running {
        is_refused: bool,
    },
}

impl<M: Module> MemoryGuard<M> {
    /// Samples the server's write counters while memory is full, and otherwise stops the command filter. Call it
    /// periodically, between commands.
    pub(crate) fn sample_counters_or_stop_filter(&mut self, ctx: Context<'_>) {
        self.write_counters = ctx.is_out_of_memory().then(read_write_counters);
        if self.write_counters.is_none() {
            self.command_filter.stop(ctx);
            self.refusable_transactions = HashMap::default();
        }
    }

    /// Updates the tracked scripts and transactions for a command that the filter has seen.
    pub(crate) fn on_command(&mut self, command: Incoming<'_>, guardable: &GuardableCommands) {
        // The command may come from another of the module's filters.
        if !self.command_filter.is_listening() {
            return;
        }
        if command.starts_script() {
            self.write_counters = Some(read_write_counters());
        }
        let Some(client) = command.client_id() else {
            return;
        };
        let before = self.refusable_transactions.remove(&client);
        let needs_memory = match before {
            _ if command.is(b"MULTI") => Some(false),
            Some(RefusableTransaction::Queued { needs_memory }) if command.is(b"LOCK.GUARD") => {
                command
                    .word(3)
                    .and_then(|name| guardable.cached(name, command.word(4)))
                    .map(|guarded| needs_memory || guarded.needs_memory)
            }
            Some(RefusableTransaction::Queued { needs_memory }) => {
                let is_harmless = HARMLESS.into_iter().any(|name| command.is(name));
                is_harmless.then_some(needs_memory)
            }
            _ => None,
        };
        if let Some(needs_memory) = needs_memory {
            if self.refusable_transactions.len() >= MAX_TRANSACTIONS {
                self.refusable_transactions.clear();
            }
            self.refusable_transactions
                .insert(client, RefusableTransaction::Queued { needs_memory });
        }
    }

    /// Whether to refuse an acquire because memory is full. It is never refused in a transaction, or in a script that
    /// may already have written.
    pub(crate) fn refuses_acquire(&mut self, ctx: Context<'_>, key: &[u8]) -> bool {
        self.is_full(ctx, key) && !ctx.is_in_transaction() && !self.script_may_have_written(ctx)
    }

    /// Decides how `maxmemory` applies to a `LOCK.GUARD`. Either fails with `OOM`, or returns whether the server should
    /// apply its own memory check to the guarded command.
    pub(crate) fn memory_check_for_guard(
        &mut self,
        ctx: Context<'_>,
        key: &[u8],
    ) -> Result<Memory, Error> {
        if ctx.is_in_transaction() {
            let is_full = self.is_full(ctx, key);
            if let Some(transaction) = self.refusable_transactions.get_mut(&ctx.client_id()) {
                let is_refused = match *transaction {
                    RefusableTransaction::Queued { needs_memory } => needs_memory && is_full,
                    RefusableTransaction::Running { is_refused } => is_refused,
                };
                *transaction = RefusableTransaction::Running { is_refused };
                if is_refused {
                    return Err(Error::OutOfMemory);
                }
            }
            return Ok(Memory::Ignored);
        }
        // In a script, ask for the server's memory check only before the first write, since a script must not be
        // aborted halfway. Also skip the check if memory is not full now. The server goes by the memory state at the
        // script's start, so it could refuse a script that has freed memory since.
        let is_checked =
            !ctx.is_in_script() || self.is_full(ctx, key) && !self.script_may_have_written(ctx);
        Ok(if is_checked {
            Memory::Checked
        } else {
            Memory::Ignored
        })
    }

    /// Probes whether memory is full, and starts the command filter if so. A server that stays at `maxmemory` by
    /// evicting keys does not count as full, and is spared the filter's overhead.
    fn is_full(&mut self, ctx: Context<'_>, key: &[u8]) -> bool {
        let is_full = is_out_of_memory(ctx, key);
        if is_full {
            self.command_filter.listen::<M>(ctx);
        }
        is_full
    }

    /// Whether the request comes from a script that may already have written, and so must not be aborted.
    fn script_may_have_written(&self, ctx: Context<'_>) -> bool {
        ctx.is_in_script()
            && self
                .write_counters
                .is_none_or(|before| before != read_write_counters())
    }
}

/// Returns the number of writes since the last snapshot, and the number of snapshots. A snapshot resets the write
/// count, so that count alone cannot show whether anything was written.
pub(crate) fn read_write_counters() -> [u64; 2] {
    info_numbers(
        c"persistence",
        [c"rdb_changes_since_last_save", c"rdb_saves"],
    )
}
