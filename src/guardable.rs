//! Which commands `LOCK.GUARD` runs.

use super::error::Error;
use arguments::Printable;
use foldhash::HashMap;
use module_api::{Arg, Args, Context, Module, Value, call, is_valkey};

/// The command that stands in front of a guarded one. Under itself it would only nest.
const GUARD: &[u8] = b"LOCK.GUARD";

/// Commands that may run under a guard, as clients write them. To ask the server takes longer than most of
/// them do.
#[derive(Default)]
pub(crate) struct Guardable(HashMap<Vec<u8>, Guarded>);

/// What matters of a command that may run under a guard.
#[derive(Clone, Copy)]
pub(crate) struct Guarded {
    /// Whether a full server refuses it.
    pub(crate) needs_memory: bool,
    /// Whether it is another module's.
    pub(crate) is_foreign: bool,
    /// Whether it blocks on a primary with replicas, although it lacks the flag. Valkey's `CLUSTER SETSLOT` does.
    waits_for_replicas: bool,
}

/// Names can be written in upper and lower case. Nobody writes them in so many ways.
const MAX_KNOWN: usize = 1_000;

impl Guardable {
    /// A command that has passed [`check`](Self::check) before, by its name and its first argument.
    pub(crate) fn known(&self, name: &[u8], first: Option<&[u8]>) -> Option<Guarded> {
        let by_name = self.0.get(name);
        by_name
            .or_else(|| self.0.get(&full_name(name, first)?))
            .copied()
    }

    /// Refuses commands that make no sense under a guard, by what the server says of them: those that
    /// would wait, and those that change or are about the connection. So does the server for most of
    /// them when they come from a script, but not in words that a caller of `LOCK.GUARD` would expect.
    ///
    /// `args` begin with the command, and `M` is this module.
    pub(crate) fn check<M: Module>(
        &mut self,
        ctx: Context<'_>,
        mut args: Args<'_>,
    ) -> Result<Guarded, Error> {
        let name = args.next().ok_or(arguments::Error::WrongArity)?.bytes();
        let first = args.next().map(Arg::bytes);
        let guarded = match self.known(name, first) {
            Some(guarded) => guarded,
            None => self.look_up::<M>(ctx, name, first)?,
        };
        if guarded.waits_for_replicas && ctx.has_replicas() {
            let reason = "it may block until the replicas have it";
            return Err(Error::Unguardable(Printable::new(name), reason));
        }
        Ok(guarded)
    }

    /// Asks the server about a command, and remembers it if it may be guarded.
    fn look_up<M: Module>(
        &mut self,
        ctx: Context<'_>,
        name: &[u8],
        first: Option<&[u8]>,
    ) -> Result<Guarded, Error> {
        let refuse = |reason| Err(Error::Unguardable(Printable::new(name), reason));
        if name.eq_ignore_ascii_case(GUARD) {
            return refuse("guards can't be nested");
        }
        // The server compares names only up to a NUL, so it finds `SET` for "set\0" whenever their hashes collide.
        if is_divided(name) || name.contains(&0) {
            return Err(Error::UnknownCommand(Printable::new(name)));
        }
        let full_name = full_name(name, first);
        let names: Vec<Vec<u8>> = full_name.into_iter().chain([name.to_vec()]).collect();
        let mut words: Vec<&[u8]> = vec![b"INFO"];
        words.extend(names.iter().map(Vec::as_slice));
        let answer = call(ctx, c"COMMAND", c"", &words);
        if matches!(answer, Value::Nothing) {
            // `COMMAND` is renamed or switched off.
            return refuse("its flags can't be looked up");
        }
        let mut answers = names.iter().zip(answer.items());
        let known = answers.find(|(_, command)| !command.items().is_empty());
        let Some((known_as, command)) = known else {
            return Err(Error::UnknownCommand(Printable::new(name)));
        };
        let traits = [FLAGS, CATEGORIES].map(|index| command.item(index).items());
        let has = |word: &[u8]| {
            traits
                .iter()
                .any(|words| words.iter().any(|known| known.text() == word))
        };
        if has(b"blocking") || has(b"@blocking") {
            return refuse("it may block");
        }
        // The server gives the original name of a command that was renamed.
        let is = |original: &[u8]| command.item(NAME).text() == original;
        // `CLUSTER SYNCSLOTS` makes its connection the link of a slot migration.
        if has(b"@connection") || is(b"cluster|syncslots") {
            return refuse("it acts on the connection");
        }
        if has(b"noscript") {
            return refuse("it can't run in a script either");
        }
        let is_own = M::COMMANDS
            .iter()
            .any(|own| own.spec.name.to_bytes().eq_ignore_ascii_case(name));
        let guarded = Guarded {
            needs_memory: has(b"denyoom"),
            is_foreign: has(b"module") && !is_own,
            waits_for_replicas: is(b"cluster|setslot") && is_valkey(),
        };
        if command.item(SUBCOMMANDS).items().is_empty() {
            if self.0.len() >= MAX_KNOWN {
                self.0.clear();
            }
            self.0.insert(known_as.clone(), guarded);
        } else if first.is_some_and(|first| first.contains(&0)) {
            // As with names, the server may still find a subcommand for it, which has not been checked.
            return refuse("its subcommand is unknown");
        }
        Ok(guarded)
    }
}

/// No name has this byte, but the server takes a name to pieces by it: a key of millions of them, which is no
/// subcommand, would keep it busy for seconds.
fn is_divided(name: &[u8]) -> bool {
    name.contains(&b'|')
}

/// The name of the subcommand, if the first argument can be one.
fn full_name(name: &[u8], first: Option<&[u8]>) -> Option<Vec<u8>> {
    first
        .filter(|first| first.len() <= MAX_SUBCOMMAND && !is_divided(first))
        .map(|first| [name, b"|", first].concat())
}

/// Where a command's name stands in the answer of `COMMAND INFO`.
const NAME: usize = 0;
/// Where its flags stand.
const FLAGS: usize = 2;
/// Where its ACL categories stand.
const CATEGORIES: usize = 6;
/// Where its subcommands stand.
const SUBCOMMANDS: usize = 9;

/// No subcommand has a longer name.
const MAX_SUBCOMMAND: usize = 64;
