//! `LOCK.QVOTE` and five other deprecated aliases of `LOCK.NODE` messages.
//!
//! They are separate commands, so that ACL rules which name them still work. The timestamps of `LOCK.QEXTEND` and
//! `LOCK.QRELOCK` are on the wall clock, while their `LOCK.NODE` equivalents use the monotonic clock. Also,
//! `LOCK.QEXTEND` replies 0 if only other readers hold the lock, and `LOCK.QUNVOTE` has no `PLACE` option.

use crate::commands::node::{end, extend, relock, settle, unvote, vote};
use crate::commands::{FIRST, PrimaryOnly};
use crate::error::Error;
use crate::locks::Locks;
use crate::reply;
use lock::rules::ReleaseOrRenewResult;
use lock::time::Now;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, Entry, KeySpec, KeyUse, Reply, Spec};
use quorum::node::Window;
use std::ffi::CStr;

pub(crate) const COMMANDS: &[Entry<Locks>] = &[
    Entry::of::<PrimaryOnly<QVote>>(FIRST),
    Entry::of::<PrimaryOnly<QSettle>>(FIRST),
    Entry::of::<PrimaryOnly<QUnvote>>(FIRST),
    Entry::of::<PrimaryOnly<QExtend>>(FIRST),
    Entry::of::<PrimaryOnly<QRelock>>(FIRST),
    Entry::of::<PrimaryOnly<QEnd>>(FIRST),
];

const KEY: ArgSpec = ArgSpec::new(c"key", ArgKind::Key);
const OWNER: ArgSpec = ArgSpec::new(c"owner", ArgKind::Text);
const TTL: ArgSpec = integer_arg(c"ttl");
const ATTEMPT: ArgSpec = integer_arg(c"attempt");
const SHARED: ArgSpec = ArgSpec::word(c"SHARED", c"shared");
const TOKEN: ArgSpec = ArgSpec::option(c"TOKEN", c"token", ArgKind::Integer);

const fn integer_arg(name: &'static CStr) -> ArgSpec {
    ArgSpec::new(name, ArgKind::Integer)
}

const fn spec(name: &'static CStr, arity: i32, key: KeyUse, args: &'static [ArgSpec]) -> Spec {
    Spec {
        name,
        summary: c"Deprecated: use LOCK.NODE",
        complexity: c"O(1), or O(log N) for a share, N being the number of holders",
        arity,
        flags: match key {
            KeyUse::Insert => c"write deny-oom fast",
            _ => c"write fast",
        },
        tips: None,
        keys: KeySpec::First(key),
        args,
    }
}

fn wall_ms(now: Now) -> u64 {
    now.wall.0 / 1_000
}

struct QVote;

impl Command<Locks> for QVote {
    const SPEC: &'static Spec = &spec(
        c"LOCK.QVOTE",
        -6,
        KeyUse::Insert,
        &[KEY, OWNER, TTL, integer_arg(c"token"), ATTEMPT, SHARED],
    );

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        vote::run(ctx, args, module)
    }
}

struct QSettle;

impl Command<Locks> for QSettle {
    const SPEC: &'static Spec = &spec(
        c"LOCK.QSETTLE",
        -7,
        KeyUse::Update,
        &[
            KEY,
            OWNER,
            TTL,
            ATTEMPT,
            integer_arg(c"from"),
            integer_arg(c"to"),
            SHARED,
        ],
    );

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        settle::run(ctx, args, module)
    }
}

struct QUnvote;

impl Command<Locks> for QUnvote {
    const SPEC: &'static Spec = &spec(c"LOCK.QUNVOTE", 4, KeyUse::Delete, &[KEY, OWNER, ATTEMPT]);

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        unvote::run(ctx, args, module)
    }
}

struct QExtend;

impl Command<Locks> for QExtend {
    const SPEC: &'static Spec = &spec(
        c"LOCK.QEXTEND",
        -4,
        KeyUse::Update,
        &[KEY, OWNER, TTL, TOKEN],
    );

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        extend::run_with_missing_reply(ctx, args, module, |_, now, has_other_readers| {
            if has_other_readers {
                reply::hold_update(ReleaseOrRenewResult::NotYours)
            } else {
                extend::no_lock_reply(wall_ms(now))
            }
        })
    }
}

struct QRelock;

impl Command<Locks> for QRelock {
    const SPEC: &'static Spec = &spec(
        c"LOCK.QRELOCK",
        -8,
        KeyUse::Insert,
        &[
            KEY,
            OWNER,
            TTL,
            integer_arg(c"token"),
            ATTEMPT,
            integer_arg(c"at"),
            integer_arg(c"within"),
            SHARED,
        ],
    );

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        // The lock may be restored only for `within` ms after `at`. This command gives `at` on the wall clock, but
        // `Window` uses the monotonic clock. So start the window now, and subtract the time that has elapsed since
        // `at`. The wall clock can be set back, so a difference in either direction counts as elapsed time.
        relock::run_with_restore_window(ctx, args, module, |at, within, now| Window {
            at: now.monotonic.as_millis(),
            within: within.saturating_sub(wall_ms(now).abs_diff(at)),
        })
    }
}

struct QEnd;

impl Command<Locks> for QEnd {
    const SPEC: &'static Spec = &spec(c"LOCK.QEND", -3, KeyUse::Delete, &[KEY, OWNER, TOKEN]);

    fn run(ctx: Context<'_>, args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        end::run(ctx, args, module)
    }
}
