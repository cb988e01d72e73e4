//! The arguments of all commands.

use arguments::{Error, Options, OwnerArg, Word};
use lock::engine::{Timeout, Wait};
use lock::lease::MAX_TTL_MS;
use lock::record::{MAX_OWNER_LEN, MAX_REQUEST_LEN};

/// What stands behind each other in commands.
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

/// As `lock.max-keys` is set.
const MAX_KEYS: u64 = 5;

/// As `lock.max-keep` is set.
const MAX_KEEP_MS: u64 = 60_000;

/// One or more arguments.
enum Part {
    Key,
    Keys,
    Owner,
    Ttl,
    Token,
    Unsigned,
    /// All that is left.
    Options(&'static [Word]),
}

/// Reads the arguments of a command. The first byte says of which; the words end with newlines.
pub(crate) fn parse(data: &[u8]) {
    let Some((first, rest)) = data.split_first() else {
        return;
    };
    let syntax = SYNTAXES[usize::from(*first) % SYNTAXES.len()];
    let words: Vec<&[u8]> = rest.split(|byte| *byte == b'\n').collect();
    if let Err(error) = read(syntax, &words) {
        // What becomes the reply is one line without a NUL, however long the argument.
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

/// Reads options, and reads them once more by hand: what is said to be there is there once.
fn check_options<'a>(
    args: &mut (impl ExactSizeIterator<Item = &'a [u8]> + Clone),
    allowed: &[Word],
) -> Result<(), Error> {
    let words: Vec<&[u8]> = args.clone().collect();
    let options = Options::parse(args, allowed)?;
    let mut left = words.len();
    let value_of = |name: &str| {
        let place = words
            .iter()
            .position(|word| word.eq_ignore_ascii_case(name.as_bytes()));
        place.map(|place| words.get(place + 1).copied().unwrap_or_default())
    };
    if let Some(timeout) = options.timeout {
        left -= 2;
        let millis = match timeout {
            Timeout::Forever => 0,
            Timeout::Millis(millis) => millis.get(),
        };
        assert!(millis <= MAX_TTL_MS.unsigned_abs());
        // An id may be `BLOCK`, and then its place is not that of the option.
        assert!(
            options.request.is_some() || value_of("BLOCK") == Some(millis.to_string().as_bytes())
        );
    }
    if let Some(request) = options.request {
        left -= 2;
        assert!((1..=MAX_REQUEST_LEN).contains(&request.bytes().len()));
        assert!(words.contains(&request.bytes()));
    }
    if let Some(token) = options.token {
        left -= 2;
        assert_eq!(value_of("TOKEN"), Some(token.get().to_string().as_bytes()));
    }
    if let Some(count) = options.count {
        left -= 2;
        assert!(count > 0);
        assert_eq!(value_of("COUNT"), Some(count.to_string().as_bytes()));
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
            Mode::Shared { limit: Some(_) } => 2,
            Mode::Shared { limit: None } => 1,
            Mode::Exclusive { .. } => panic!("SHARED is not exclusive"),
        };
    }
    // A place that is kept has an id, and no longer than is allowed.
    if let Ok(Wait::Keep { keep_ms, .. }) = options.wait(MAX_KEEP_MS) {
        assert!(options.request.is_some() && (1..=MAX_KEEP_MS).contains(&keep_ms));
    }
    // Each word was one of an option.
    assert_eq!(left, 0);
    assert_eq!(args.len(), 0);
    Ok(())
}
