//! Decides which commands may run under `LOCK.GUARD`.

use super::error::Error;
use arguments::Printable;
use foldhash::HashMap;
use module_api::{Arg, Args, Context, Module, Value, call, is_valkey};

/// The name of `LOCK.GUARD` itself, which must not be nested.
const GUARD: &[u8] = b"LOCK.GUARD";

/// A cache of the commands that may run under `LOCK.GUARD`, keyed by the name as the client spelled it. It avoids
/// repeated calls of `COMMAND INFO`, which takes longer than most of those commands.
#[derive(Default)]
pub(crate) struct GuardableCommands(HashMap<Vec<u8>, CommandProperties>);

/// The cached properties of a command that may run under `LOCK.GUARD`.
#[derive(Clone, Copy)]
pub(crate) struct CommandProperties {
    /// Whether the command has the `denyoom` flag.
    pub(crate) needs_memory: bool,
    /// Whether the command belongs to another module.
    pub(crate) is_from_other_module: bool,
    /// Whether the command blocks on a primary with replicas despite lacking the `blocking` flag, as Valkey's
    /// `CLUSTER SETSLOT` does.
    waits_for_replicas: bool,
}

/// The cache's size limit. Each mix of upper and lower case in a name is a separate entry, so a client could otherwise
/// make the cache very large.
const MAX_KNOWN: usize = 1_000;

impl GuardableCommands {
    /// Looks up a command in the cache, by its name and possible subcommand.
    pub(crate) fn cached(&self, name: &[u8], first: Option<&[u8]>) -> Option<CommandProperties> {
        let by_name = self.0.get(name);
        by_name
            .or_else(|| self.0.get(&name_with_subcommand(name, first)?))
            .copied()
    }

    /// Rejects commands that may block, act on the connection, or are not allowed in scripts. The server would reject
    /// most of them too, but with an error about scripts that would confuse a `LOCK.GUARD` user.
    ///
    /// `args` starts with the command's name, and `M` is this module.
    pub(crate) fn check<M: Module>(
        &mut self,
        ctx: Context<'_>,
        mut args: Args<'_>,
    ) -> Result<CommandProperties, Error> {
        let name = args.next().ok_or(arguments::Error::WrongArity)?.bytes();
        let first = args.next().map(Arg::bytes);
        let guarded = match self.cached(name, first) {
            Some(guarded) => guarded,
            None => self.check_with_command_info::<M>(ctx, name, first)?,
        };
        if guarded.waits_for_replicas && ctx.has_replicas() {
            let reason = "it may block until the replicas have it";
            return Err(Error::Unguardable(Printable::new(name), reason));
        }
        Ok(guarded)
    }

    /// Checks with `COMMAND INFO` whether a command may run under `LOCK.GUARD`. An allowed command is cached, unless it
    /// is a container of subcommands.
    fn check_with_command_info<M: Module>(
        &mut self,
        ctx: Context<'_>,
        name: &[u8],
        first: Option<&[u8]>,
    ) -> Result<CommandProperties, Error> {
        let refuse = |reason| Err(Error::Unguardable(Printable::new(name), reason));
        if name.eq_ignore_ascii_case(GUARD) {
            return refuse("guards can't be nested");
        }
        // Reject names that contain `|` (see `has_separator`) or NUL. The server hashes the whole name but compares it
        // only up to a NUL, so looking up "set\0" would unpredictably find `SET`, whenever their hashes collide.
        if has_separator(name) || name.contains(&0) {
            return Err(Error::UnknownCommand(Printable::new(name)));
        }
        let full_name = name_with_subcommand(name, first);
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
        // `COMMAND INFO` reports a command's original name, so this comparison also recognizes renamed commands.
        let is = |original: &[u8]| command.item(NAME).text() == original;
        // `CLUSTER SYNCSLOTS` also acts on the connection: it turns it into the link for a slot migration.
        if has(b"@connection") || is(b"cluster|syncslots") {
            return refuse("it acts on the connection");
        }
        if has(b"noscript") {
            return refuse("it can't run in a script either");
        }
        let is_own = M::COMMANDS
            .iter()
            .any(|own| own.spec.name.to_bytes().eq_ignore_ascii_case(name));
        let guarded = CommandProperties {
            needs_memory: has(b"denyoom"),
            is_from_other_module: has(b"module") && !is_own,
            waits_for_replicas: is(b"cluster|setslot") && is_valkey(),
        };
        if command.item(SUBCOMMANDS).items().is_empty() {
            if self.0.len() >= MAX_KNOWN {
                self.0.clear();
            }
            self.0.insert(known_as.clone(), guarded);
        } else if first.is_some_and(|first| first.contains(&0)) {
            // The subcommand contains a NUL, and `COMMAND INFO` did not find it. The server compares names only up to a
            // NUL, so it might still match and run a real subcommand whose flags we have not checked.
            return refuse("its subcommand is unknown");
        }
        Ok(guarded)
    }
}

/// Whether `name` contains the subcommand separator `|`. `COMMAND INFO` splits names on it, so an argument with
/// millions of them would block the server for seconds.
fn has_separator(name: &[u8]) -> bool {
    name.contains(&b'|')
}

/// Builds `name|subcommand`, if the first argument could be a subcommand.
fn name_with_subcommand(name: &[u8], first: Option<&[u8]>) -> Option<Vec<u8>> {
    first
        .filter(|first| first.len() <= MAX_SUBCOMMAND && !has_separator(first))
        .map(|first| [name, b"|", first].concat())
}

/// The index of the name in a `COMMAND INFO` entry.
const NAME: usize = 0;
/// The index of the flags in a `COMMAND INFO` entry.
const FLAGS: usize = 2;
/// The index of the ACL categories in a `COMMAND INFO` entry.
const CATEGORIES: usize = 6;
/// The index of the subcommands in a `COMMAND INFO` entry.
const SUBCOMMANDS: usize = 9;

/// The maximum length of an argument that is looked up as a subcommand.
const MAX_SUBCOMMAND: usize = 64;
