//! `LOCK.INFO key [COUNT count] [TOKEN token]`

use super::node::waiter_count;
use crate::clock::wall_clock;
use crate::error::Error;
use crate::keys::{HoldersSummary, summarize_holders, summarize_holders_with_token};
use crate::locks::Locks;
use crate::reply;
use arguments::{Options, Word, required};
use lock::lease::Deadline;
use lock::name::Lock;
use lock::time::UnixMillis;
use lock::token::Token;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, KeyUse, OpenKey, Reply, Spec};

/// Shows who holds a lock.
pub(crate) struct Info;

impl Command<Locks> for Info {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.INFO",
        summary: c"Shows a lock's owners, hold count, TTL and token",
        complexity: c"O(N) where N is the number of holders shown, plus those with several permits",
        arity: -2,
        flags: c"readonly",
        tips: Some(c"nondeterministic_output"),
        keys: KeySpec::First(KeyUse::Read),
        args: &[
            ArgSpec::new(c"key", ArgKind::Key),
            ArgSpec::option(c"COUNT", c"count", ArgKind::Integer),
            ArgSpec::option(c"TOKEN", c"token", ArgKind::Integer),
        ],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let key = required(&mut args)?;
        let options = Options::parse(&mut args, &[Word::Count, Word::Token])?;

        let lock = Lock {
            db: ctx.db(),
            key: key.bytes(),
        };
        let waiters = waiter_count(module, lock);
        let now = wall_clock().as_millis();
        let count = options.count.unwrap_or(SHOWN);
        let mut key = OpenKey::new(ctx, key);
        let holders = match options.token {
            Some(token) => summarize_holders_with_token(&mut key, now, token)?,
            None => summarize_holders(&mut key, now, count)?,
        };
        drop(key);
        if let Some(token) = holders.token {
            module
                .engine
                .token_generator
                .raise_highest_if_plausible(token, now.as_micros());
        }
        Ok(info_reply(&holders, waiters, now))
    }
}

/// The maximum number of holders that `LOCK.INFO` lists when `COUNT` is not given.
const SHOWN: usize = 100;

/// Builds the reply, whose fields always come in the same order. `ttl` follows `PTTL`: -1 without a TTL, -2 for a free
/// lock. For a shared lock, `token` and `age` describe the share with the highest token, and `ttl` is the key's TTL.
/// `permits` is added at the end only if a holder has several.
fn info_reply(holders: &HoldersSummary, waiters: usize, now: UnixMillis) -> Reply {
    let some = &holders.listed;
    let is_held = holders.is_held;
    let if_held = |reply| if is_held { reply } else { Reply::Nil };
    let mode = if holders.is_shared {
        "shared"
    } else {
        "exclusive"
    };
    let token = |token: Option<Token>| token.map_or(Reply::Nil, reply::token);
    let age = |token: Token| Reply::Integer(token.age_ms(now));
    let ttl = |deadline: Option<Deadline>| deadline.map_or(-1, |deadline| deadline.left_ms(now));
    let owners = some.iter().map(|holder| {
        let owner = Reply::Bulk(holder.owner.clone());
        (owner, Reply::unsigned(holder.holds))
    });
    let grants = some.iter().map(|holder| {
        let grant = Reply::fields([
            ("owner", Reply::Bulk(holder.owner.clone())),
            ("token", token(holder.token)),
            ("ttl", Reply::Integer(ttl(holder.deadline))),
        ]);
        reply::with_permits(grant, holder.permits)
    });
    let longest = if is_held { ttl(holders.deadline) } else { -2 };
    let info = Reply::fields([
        ("state", Reply::Word(if is_held { "held" } else { "free" })),
        ("mode", if_held(Reply::Word(mode))),
        ("owners", Reply::Map(owners.collect())),
        ("token", token(holders.token)),
        ("ttl", Reply::Integer(longest)),
        ("waiters", Reply::count(waiters)),
        ("layout", if_held(Reply::Word(holders.layout))),
        ("age", holders.token.map_or(Reply::Nil, age)),
        ("grants", Reply::Array(grants.collect())),
        ("holders", Reply::count(holders.holder_count)),
    ]);
    if holders.extra_permits == 0 {
        return info;
    }
    let in_use = holders.holder_count + holders.extra_permits;
    info.with_field("permits", Reply::count(in_use))
}
