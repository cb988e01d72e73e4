//! Whether a full server refuses a request.
//!
//! The server never cuts a transaction or a script in half: it refuses a transaction as a whole, and a script only
//! before its first write. It does that by a command's flag `deny-oom`, which the commands that decide for themselves
//! lack. So these have to do the same. The server does not tell them where a script begins or what a transaction
//! contains, so a command filter finds out while the server is full. Whatever the filter has not seen is let through:
//! lost data is worse than a passed limit.

use crate::error::Error;
use crate::guardable::Guardable;
use crate::keys::is_out_of_memory;
use foldhash::HashMap;
use module_api::{Context, Filter, Incoming, Memory, Module, info_numbers};
use std::marker::PhantomData;

/// Commands that may stand between guards that are refused: they carry no data, so nothing is left half done.
/// A release is not among them, since its client could not repeat the refused write without the lock.
const HARMLESS: [&[u8]; 3] = [b"EXEC", b"LOCK.RENEW", b"LOCK.MRENEW"];

/// Clients that disconnect leave their entries behind.
const MAX_TRANSACTIONS: usize = 10_000;

/// What is known of scripts and transactions while the server is full.
#[derive(Default)]
pub(crate) struct FullServer<M> {
    filter: Filter,
    /// The module that the filter reports to.
    module: PhantomData<fn(M)>,
    /// How many changes the server had made at a moment outside of any script.
    changes: Option<[u64; 2]>,
    /// By client, the last transaction if all of its writes are guarded.
    transactions: HashMap<u64, Transaction>,
}

#[derive(Clone, Copy)]
enum Transaction {
    Queued {
        needs_memory: bool,
    },
    /// The first guard decides for all, since the memory in use changes in between.
    Running {
        is_refused: bool,
    },
}

impl<M: Module> FullServer<M> {
    /// To be called now and then, between commands.
    pub(crate) fn review(&mut self, ctx: Context<'_>) {
        self.changes = ctx.is_out_of_memory().then(count_changes);
        if self.changes.is_none() {
            self.filter.stop(ctx);
            self.transactions = HashMap::default();
        }
    }

    /// A client has sent a command.
    pub(crate) fn on_command(&mut self, command: Incoming<'_>, guardable: &Guardable) {
        if command.starts_script() {
            self.changes = Some(count_changes());
        }
        let Some(client) = command.client_id() else {
            return;
        };
        let before = self.transactions.remove(&client);
        let needs_memory = match before {
            _ if command.is(b"MULTI") => Some(false),
            Some(Transaction::Queued { needs_memory }) if command.is(b"LOCK.GUARD") => command
                .word(3)
                .and_then(|name| guardable.known(name, command.word(4)))
                .map(|guarded| needs_memory || guarded.needs_memory),
            Some(Transaction::Queued { needs_memory }) => {
                let is_harmless = HARMLESS.into_iter().any(|name| command.is(name));
                is_harmless.then_some(needs_memory)
            }
            _ => None,
        };
        if let Some(needs_memory) = needs_memory {
            if self.transactions.len() >= MAX_TRANSACTIONS {
                self.transactions.clear();
            }
            self.transactions
                .insert(client, Transaction::Queued { needs_memory });
        }
    }

    /// Whether to refuse an acquire.
    pub(crate) fn refuses(&mut self, ctx: Context<'_>, key: &[u8]) -> bool {
        self.is_full(ctx, key) && !ctx.is_in_transaction() && !self.may_have_written(ctx)
    }

    /// Refuses a guard, or says whether the server is to check the memory for its command.
    pub(crate) fn admit_guard(&mut self, ctx: Context<'_>, key: &[u8]) -> Result<Memory, Error> {
        if ctx.is_in_transaction() {
            let is_full = self.is_full(ctx, key);
            if let Some(transaction) = self.transactions.get_mut(&ctx.client_id()) {
                let is_refused = match *transaction {
                    Transaction::Queued { needs_memory } => needs_memory && is_full,
                    Transaction::Running { is_refused } => is_refused,
                };
                *transaction = Transaction::Running { is_refused };
                if is_refused {
                    return Err(Error::OutOfMemory);
                }
            }
            return Ok(Memory::Ignored);
        }
        // A script that has freed memory is no longer seen as full, and must finish all the same.
        let is_checked =
            !ctx.is_in_script() || self.is_full(ctx, key) && !self.may_have_written(ctx);
        Ok(if is_checked {
            Memory::Checked
        } else {
            Memory::Ignored
        })
    }

    /// Asks the server. The filter starts only here, so a cache that evicts at its limit never pays for it.
    fn is_full(&mut self, ctx: Context<'_>, key: &[u8]) -> bool {
        let is_full = is_out_of_memory(ctx, key);
        if is_full {
            self.filter.listen::<M>(ctx);
        }
        is_full
    }

    /// Whether the request comes from a script that has to run to its end. Any change since the count may be its own.
    fn may_have_written(&self, ctx: Context<'_>) -> bool {
        ctx.is_in_script() && self.changes.is_none_or(|before| before != count_changes())
    }
}

/// A snapshot resets the first number, and raises the second.
fn count_changes() -> [u64; 2] {
    info_numbers(
        c"persistence",
        [c"rdb_changes_since_last_save", c"rdb_saves"],
    )
}
