//! Which commands `LOCK.GUARD` runs.

use super::error::Error;
use arguments::Printable;
use foldhash::HashSet;
use module_api::{Arg, Args, Context, Value, call};

/// The command that stands in front of a guarded one. Under itself it would only nest.
const GUARD: &[u8] = b"LOCK.GUARD";

/// Commands that may run under a guard, as clients write them. To ask the server takes longer than most of
/// them do.
#[derive(Default)]
pub(crate) struct Guardable(HashSet<Vec<u8>>);

/// Names can be written in upper and lower case. Nobody writes them in so many ways.
const MAX_KNOWN: usize = 1_000;

impl Guardable {
    /// Refuses commands that make no sense under a guard, by what the server says of them: those that
    /// would wait, and those that change or are about the connection. So does the server for most of
    /// them when they come from a script, but not in words that a caller of `LOCK.GUARD` would expect.
    ///
    /// `args` begin with the command.
    pub(crate) fn check(&mut self, ctx: Context<'_>, mut args: Args<'_>) -> Result<(), Error> {
        let name = args.next().ok_or(arguments::Error::WrongArity)?.bytes();
        if self.0.contains(name) {
            return Ok(());
        }
        let refuse = |reason| Err(Error::Unguardable(Printable::new(name), reason));
        if name.eq_ignore_ascii_case(GUARD) {
            return refuse("it is a guard itself");
        }
        // No name has this byte, but the server takes a name to pieces by it: a key of millions of them,
        // which is no subcommand, would keep it busy for seconds.
        let is_divided = |name: &[u8]| name.contains(&b'|');
        // The server compares names only up to a NUL, so it finds `SET` for "set\0" whenever their hashes collide.
        if is_divided(name) || name.contains(&0) {
            return Err(Error::UnknownCommand(Printable::new(name)));
        }
        let subcommand = args.next().map(Arg::bytes);
        let full_name = subcommand
            .filter(|subcommand| subcommand.len() <= MAX_SUBCOMMAND && !is_divided(subcommand))
            .map(|subcommand| [name, b"|", subcommand].concat());
        if full_name.as_ref().is_some_and(|name| self.0.contains(name)) {
            return Ok(());
        }
        let names: Vec<Vec<u8>> = full_name.into_iter().chain([name.to_vec()]).collect();
        let mut words: Vec<&[u8]> = vec![b"INFO"];
        words.extend(names.iter().map(Vec::as_slice));
        let answer = call(ctx, c"COMMAND", c"", &words);
        if matches!(answer, Value::Nothing) {
            // `COMMAND` is renamed or switched off.
            return refuse("the server does not say what it is");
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
        if has(b"@connection") {
            return refuse("it is about the connection");
        }
        if has(b"noscript") {
            return refuse("it can't run in a script either");
        }
        if command.item(SUBCOMMANDS).items().is_empty() {
            if self.0.len() >= MAX_KNOWN {
                self.0.clear();
            }
            self.0.insert(known_as.clone());
        }
        Ok(())
    }
}

/// Where a command's flags stand in the answer of `COMMAND INFO`.
const FLAGS: usize = 2;
/// Where its ACL categories stand.
const CATEGORIES: usize = 6;
/// Where its subcommands stand.
const SUBCOMMANDS: usize = 9;

/// No subcommand has a longer name.
const MAX_SUBCOMMAND: usize = 64;
