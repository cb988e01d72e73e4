//! `LOCK.QUIET END [PROOF proof] | PROOF | HOLDBACK <ON | OFF>`

use crate::error::Error;
use crate::locks::Locks;
use crate::quiet::end_quiet;
use arguments::{Printable, end, required};
use lock::failover::Proof;
use module_api::{ArgKind, ArgSpec, Args, Command, Context, KeySpec, Reply, Spec};

const END: ArgSpec = ArgSpec::block(
    c"ending",
    &[
        ArgSpec::word(c"END", c"end").choice(),
        ArgSpec::option(c"PROOF", c"proof", ArgKind::Text),
    ],
);

const HOLD_BACK: ArgSpec = ArgSpec::block(
    c"holding-back",
    &[
        ArgSpec::word(c"HOLDBACK", c"holdback").choice(),
        ArgSpec::one_of(
            c"state",
            &[
                ArgSpec::word(c"ON", c"on").choice(),
                ArgSpec::word(c"OFF", c"off").choice(),
            ],
        )
        .choice(),
    ],
);

/// `LOCK.QUIET END` ends the quiet time, the pause in granting locks after a restart or failover.
///
/// To end it safely after a failover, send `LOCK.QUIET PROOF` to the demoted primary, and pass the reply to the new
/// primary with `LOCK.QUIET END PROOF`. The new primary uses it to verify that no lock is missing.
///
/// The stop hook sends `LOCK.QUIET HOLDBACK`: see [`crate::hold_back`].
pub(crate) struct Quiet;

impl Command<Locks> for Quiet {
    const SPEC: &'static Spec = &Spec {
        name: c"LOCK.QUIET",
        summary:
            c"Ends the pause in granting locks after a restart or failover; unsafe without a proof",
        complexity: c"O(1)",
        arity: -2,
        flags: c"admin fast",
        tips: None,
        keys: KeySpec::None,
        args: &[ArgSpec::one_of(
            c"action",
            &[
                END,
                ArgSpec::word(c"PROOF", c"get-proof").choice(),
                HOLD_BACK,
            ],
        )
        .choice()],
    };

    fn run(ctx: Context<'_>, mut args: Args<'_>, module: &mut Locks) -> Result<Reply, Error> {
        let subcommand = required(&mut args)?.bytes();
        if subcommand.eq_ignore_ascii_case(b"PROOF") {
            end(&mut args)?;
            return Ok(Reply::Bulk(module.proof(ctx)?.to_string().into_bytes()));
        }
        if subcommand.eq_ignore_ascii_case(b"HOLDBACK") {
            let state = required(&mut args)?.bytes();
            end(&mut args)?;
            let is_on = state.eq_ignore_ascii_case(b"ON");
            if !is_on {
                expect_word(state, b"OFF")?;
            }
            module.hold_back.set_leaving(ctx, is_on)?;
            return Ok(Reply::OK);
        }
        expect_word(subcommand, b"END")?;
        let Some(option) = args.next() else {
            end_quiet(ctx, module);
            return Ok(Reply::OK);
        };
        let text = required(&mut args)?.bytes();
        end(&mut args)?;
        expect_word(option.bytes(), b"PROOF")?;
        let proof =
            Proof::parse(text).ok_or_else(|| Error::MalformedProof(Printable::new(text)))?;
        module.end_quiet_on_proof(ctx, &proof)?;
        Ok(Reply::OK)
    }
}

fn expect_word(given: &[u8], word: &[u8]) -> Result<(), arguments::Error> {
    if given.eq_ignore_ascii_case(word) {
        Ok(())
    } else {
        Err(arguments::Error::UnknownOption(Printable::new(given)))
    }
}
