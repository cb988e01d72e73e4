//! Fuzzes the parsers of command arguments.

use arguments::{Error, Options, OwnerArg, Word};
use lock::engine::{Timeout, Wait};
use lock::lease::MAX_TTL_MS;
use lock::record::{MAX_OWNER_LEN, MAX_REQUEST_LEN};

/// The argument sequences to parse, modelled on those of the module's commands.
const SYNTAXES: [&[Part]; 7] = [
    &[
        Part::Key,
        Part::Owner,
        Part::Ttl,
        Part::Options(&[
            Word::Block,
            Word::Watchdog,
            Word::Request,
            Word::Shared,
            Word::Limit,
            Word::Permits,
            Word::Queue,
            Word::Notify,
        ]),
    ],
    &[
        Part::Keys,
        Part::Owner,
        Part::Ttl,
        Part::Options(&[Word::Block, Word::Watchdog]),
    ],
    &[
        Part::Key,
        Part::Owner,
        Part::Options(&[Word::Token, Word::Request]),
    ],
    &[
        Part::Key,
        Part::Owner,
        Part::Ttl,
        Part::Options(&[Word::Token, Word::Watchdog]),
    ],
    &[Part::Key, Part::Options(&[Word::Count])],
    &[
        Part::Key,
        Part::Owner,
        Part::Ttl,
        Part::Token,
        Part::Unsigned,
        Part::Unsigned,
        Part::Unsigned,
    ],
    &[Part::Keys, Part::Owner],
];

/// The value of `lock.max-keys` to parse with.
const MAX_KEYS: u64 = 5;

/// The value of `lock.max-keep` to parse with.
const MAX_KEEP_MS: u64 = 60_000;

/// An element of a command's syntax, which consumes one argument or a group of them.
enum Part {
    Key,
    Keys,
    Owner,
    Ttl,
    Token,
    Unsigned,
    /// The remaining arguments, parsed as options. Only the listed options are allowed.
    Options(&'static [Word]),
}

/// Parses `data` as a command's arguments. The first byte selects one of `SYNTAXES`, and the rest is split into
/// arguments at newlines.
pub(crate) fn parse(data: &[u8]) {
    let Some((first, rest)) = data.split_first() else {
        return;
    };
    let syntax = SYNTAXES[usize::from(*first) % SYNTAXES.len()];
    let words: Vec<&[u8]> = rest.split(|byte| *byte == b'\n').collect();
    if let Err(error) = read(syntax, &words) {
        // The error text becomes the reply, so it must be short and free of control characters, whatever the input.
        let text = error.to_string();
        assert!(text.len() < 500, "{text}");
        assert!(
            text.bytes().all(|byte| byte >= b' ' && byte != 0x7f),
            "{text:?}"
        );
        let code = text.split(' ').next().unwrap_or_default();
        assert!(code.bytes().all(|byte| byte.is_ascii_uppercase()), "{text}");
    }
}

fn read(syntax: &[Part], words: &[&[u8]]) -> Result<(), Error> {
    let mut args = words.iter().copied();
    for part in syntax {
        match part {
            Part::Key => {
                arguments::required(&mut args)?;
            }
            Part::Keys => {
                let given = args.len();
                let keys = arguments::keys(&mut args, MAX_KEYS)?;
                assert!((1..=MAX_KEYS).contains(&(keys.len() as u64)));
                assert_eq!(args.len() + keys.len() + 1, given);
                let mut names: Vec<&[u8]> = keys.clone();
                names.sort_unstable();
                assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
            }
            Part::Owner => {
                let word = arguments::required(&mut args)?;
                let owner = OwnerArg::parse(word)?;
                assert!((1..=MAX_OWNER_LEN).contains(&word.len()));
                assert_eq!(owner.is_generated(), word == b"*");
                assert!(owner.is_generated() || owner.owner()?.bytes() == word);
            }
            Part::Ttl => {
                let word = arguments::required(&mut args)?;
                let ttl = arguments::ttl(word)?.millis();
                assert!((1..=MAX_TTL_MS.unsigned_abs()).contains(&ttl));
                assert_eq!(ttl.to_string().as_bytes(), word);
            }
            Part::Token => {
                let word = arguments::required(&mut args)?;
                let token = arguments::token(word, "token")?;
                assert_eq!(token.get().to_string().as_bytes(), word);
            }
            Part::Unsigned => {
                let word = arguments::required(&mut args)?;
                let number = arguments::unsigned(word, "attempt")?;
                assert_eq!(number.to_string().as_bytes(), word);
            }
            Part::Options(allowed) => check_options(&mut args, allowed)?,
        }
    }
    arguments::end(&mut args)
}

/// Parses the remaining arguments as options, and checks the result against the raw arguments.
fn check_options<'a>(
    args: &mut (impl ExactSizeIterator<Item = &'a [u8]> + Clone),
    allowed: &[Word],
) -> Result<(), Error> {
    let words: Vec<&[u8]> = args.clone().collect();
    let options = Options::parse(args, allowed)?;
    let mut left = words.len();
    // Search all pairs of words, since the value of another option, such as `REQID`, can look like an option's name.
    let has_option = |name: &str, value: String| {
        words.windows(2).any(|pair| {
            pair[0].eq_ignore_ascii_case(name.as_bytes()) && pair[1] == value.as_bytes()
        })
    };
    if let Some(timeout) = options.timeout {
        left -= 2;
        let millis = match timeout {
            Timeout::Forever => 0,
            Timeout::Millis(millis) => millis.get(),
        };
        assert!(millis <= MAX_TTL_MS.unsigned_abs());
        assert!(has_option("BLOCK", millis.to_string()));
    }
    if let Some(request) = options.request {
        left -= 2;
        assert!((1..=MAX_REQUEST_LEN).contains(&request.bytes().len()));
        assert!(words.contains(&request.bytes()));
    }
    if let Some(token) = options.token {
        left -= 2;
        assert!(has_option("TOKEN", token.get().to_string()));
    }
    if let Some(count) = options.count {
        left -= 2;
        assert!(count > 0);
        assert!(has_option("COUNT", count.to_string()));
    }
    if let Some(keep_ms) = options.keep_ms {
        left -= 2;
        assert!(words.contains(&keep_ms.to_string().as_bytes()));
    }
    if let Some(channel) = options.channel {
        left -= 2;
        assert!(options.keep_ms.is_some() && words.contains(&channel));
    }
    left -= usize::from(options.watchdog);
    if let Some(shared) = options.shared {
        use lock::rules::Mode;
        left -= match shared {
            Mode::Shared {
                limit: Some(limit),
                permits,
            } => {
                assert!(u32::from(permits.get()) <= limit.get());
                // `PERMITS 1` leaves no trace in the options.
                let is_given = permits.are_several() || left == 4;
                assert!(!is_given || has_option("PERMITS", permits.to_string()));
                if is_given { 4 } else { 2 }
            }
            Mode::Shared {
                limit: None,
                permits,
            } => {
                assert!(!permits.are_several());
                1
            }
            Mode::Exclusive { .. } => panic!("SHARED is not exclusive"),
        };
    }
    // A request that waits with `QUEUE` must have a request id, and a keep time within `lock.max-keep`.
    if let Ok(Wait::Queue { keep_ms, .. }) = options.wait(MAX_KEEP_MS) {
        assert!(options.request.is_some() && (1..=MAX_KEEP_MS).contains(&keep_ms));
    }
    // The parsed options must account for every argument.
    assert_eq!(left, 0);
    assert_eq!(args.len(), 0);
    Ok(())
}
