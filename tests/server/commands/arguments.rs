//! Tests argument validation. A command with an invalid argument gets an error that describes the mistake, and has no
//! side effects, whatever its key contains.

use testkit::{Reply, Server, ToWords, Words, on_every_server};

/// A command with its required arguments, and the options that it accepts.
struct Command {
    words: &'static str,
    options: &'static [&'static str],
}

/// The commands under test.
const COMMANDS: [Command; 19] = [
    Command {
        words: "LOCK.ACQUIRE key owner 100000",
        options: &[
            "BLOCK 0", "WATCHDOG", "REQID r", "SHARED", "QUEUE 9", "NOTIFY c",
        ],
    },
    Command {
        words: "LOCK.RACQUIRE key owner 100000",
        options: &[
            "BLOCK 0", "WATCHDOG", "REQID r", "QUEUE 9", "NOTIFY c", "TOKEN 5",
        ],
    },
    Command {
        words: "LOCK.RELEASE key owner",
        options: &["TOKEN 5", "REQID r"],
    },
    Command {
        words: "LOCK.RENEW key owner 100000",
        options: &["TOKEN 5", "WATCHDOG"],
    },
    Command {
        words: "LOCK.MACQUIRE 1 key owner 100000",
        options: &["BLOCK 0", "WATCHDOG"],
    },
    Command {
        words: "LOCK.MRELEASE 1 key owner",
        options: &[],
    },
    Command {
        words: "LOCK.MRENEW 1 key owner 100000",
        options: &[],
    },
    Command {
        words: "LOCK.NODE VOTE key owner 100000 5 7",
        options: &["SHARED", "PLACE 100:5:c"],
    },
    Command {
        words: "LOCK.NODE SETTLE key owner 100000 7 5 6",
        options: &["SHARED"],
    },
    Command {
        words: "LOCK.NODE UNVOTE key owner 7",
        options: &["PLACE 100:5:c"],
    },
    Command {
        words: "LOCK.NODE EXTEND key owner 100000",
        options: &["TOKEN 5"],
    },
    Command {
        words: "LOCK.NODE END key owner",
        options: &["TOKEN 5"],
    },
    Command {
        words: "LOCK.NODE RELOCK key owner 100000 5 7 5 5",
        options: &["SHARED"],
    },
    Command {
        words: "LOCK.INFO key",
        options: &["COUNT 5", "TOKEN 5"],
    },
    Command {
        words: "LOCK.QUEUE key",
        options: &["COUNT 5"],
    },
    Command {
        words: "LOCK.CONTENDED",
        options: &["COUNT 5"],
    },
    Command {
        words: "LOCK.WATCHED",
        options: &["COUNT 5"],
    },
    Command {
        words: "LOCK.SLOWLOG",
        options: &["COUNT 5", "KEY k"],
    },
    Command {
        words: "LOCK.HELP",
        options: &[],
    },
];

/// The key names that replace the word `key` in a command. They cover a free lock, locks of `owner` in several storage
/// formats, another owner's lock, values that are not locks, and unusual names.
const KEYS: [&[u8]; 12] = [
    b"free",
    b"held",
    b"held with a request",
    b"plain",
    b"hash",
    b"other's",
    b"list",
    b"two fields",
    b"",
    b"{a}b{",
    b"\0\xff\r\n",
    b"%s%n%s%n",
];

/// Creates the seven keys of [`KEYS`] that hold a lock or another value. The remaining keys stay free.
fn fill(server: &Server) {
    let owner = "owner";
    server.call(("LOCK.ACQUIRE", "held", owner, 1_000_000));
    server.call((
        "LOCK.RACQUIRE",
        "held with a request",
        owner,
        1_000_000,
        "REQID",
        "r",
    ));
    server.call(("SET", "plain", owner, "PX", 1_000_000));
    server.call(("HSET", "hash", owner, 2));
    server.call(("LOCK.ACQUIRE", "other's", "*", 1_000_000));
    server.call(("RPUSH", "list", owner));
    server.call(("HSET", "two fields", owner, 1, "f", 1));
    assert_eq!(server.dbsize(), 7);
}

/// A command and its expected error.
type Row = (Words, String);

/// Runs the command of each row, and asserts that it gets the row's error and has no side effects. A command whose
/// first argument is `key` runs once for each of [`KEYS`].
fn play(server: &Server, rows: impl IntoIterator<Item = Row>) {
    fill(server);
    let mut witness = server.witness();
    let mut last = String::new();
    for (command, error) in rows {
        let keys = if command.get(1).is_some_and(|word| word == b"key") {
            &KEYS[..]
        } else {
            &[]
        };
        let with_key = |key: &&[u8]| {
            let mut command = command.clone();
            command.0[1] = key.to_vec();
            command
        };
        let commands: Vec<Words> = keys.iter().map(with_key).collect();
        for command in if commands.is_empty() {
            vec![command]
        } else {
            commands
        } {
            last = command.to_string();
            assert_eq!(server.call(&command), Reply::Error(error.clone()), "{last}");
        }
    }
    witness.saw_nothing(&format!("one of the commands up to {last}"));
    assert_eq!(server.call("PING"), "PONG");
    assert!(!last.is_empty(), "the table has rows");
}

impl Command {
    /// The command with `words` appended.
    fn and(&self, words: impl ToWords) -> Words {
        Words([self.words.to_words().0, words.to_words().0].concat())
    }

    /// The command with the placeholder `place` replaced by `value`, or `None` if it has no such placeholder.
    fn with(&self, place: &str, value: &[u8]) -> Option<Words> {
        let mut words = self.words.to_words();
        let found = words.0.iter_mut().find(|word| *word == place.as_bytes())?;
        *found = value.to_vec();
        Some(words)
    }
}

/// Builds test cases by replacing the word `place` in each command that has it. `values` pairs each invalid replacement
/// with its expected error.
fn rows_for<'v>(place: &str, values: &[(&'v [u8], &'v str)]) -> Vec<Row> {
    let row = |command: &Command, (value, error): &(&[u8], &str)| {
        Some((command.with(place, value)?, format!("ERR {error}")))
    };
    values
        .iter()
        .flat_map(|value| {
            COMMANDS
                .iter()
                .filter_map(move |command| row(command, value))
        })
        .collect()
}

/// Builds test cases by appending `option` and an invalid value to each entry of `COMMANDS` that lists the option.
/// `values` pairs each value with its expected error.
fn rows_for_option(option: &str, values: &[(&[u8], &str)]) -> Vec<Row> {
    let has_it = |command: &&Command| {
        command
            .options
            .iter()
            .any(|own| own.split(' ').next() == Some(option))
    };
    let row = |command: &Command, (value, error): &(&[u8], &str)| {
        (command.and((option, *value)), format!("ERR {error}"))
    };
    values
        .iter()
        .flat_map(|value| {
            COMMANDS
                .iter()
                .filter(has_it)
                .map(move |command| row(command, value))
        })
        .collect()
}

on_every_server! {
    fn a_wrong_number_of_arguments_is_refused(flavour) {
        let server = Server::start(flavour);
        let mut rows = Vec::new();
        for command in &COMMANDS {
            let words = command.words.to_words();
            let name = words.text(0).to_owned();
            let error = format!("ERR wrong number of arguments for '{name}' command");
            for length in 1..words.len() {
                rows.push((Words(words[..length].to_vec()), error.clone()));
            }
            if command.options.is_empty() {
                rows.push((command.and("more"), error.clone()));
                rows.push((command.and(["", ""]), error.clone()));
                rows.push((command.and(vec!["more"; 10_000]), error));
            }
        }
        play(&server, rows);
    }

    fn an_owner_that_is_too_short_or_too_long_is_refused(flavour) {
        let server = Server::start(flavour);
        let error = "owner must be 1 to 512 bytes long";
        play(&server, rows_for("owner", &[
            (b"", error),
            (&[b'o'; 513], error),
            (&[b'*'; 513], error),
            (&[0; 513], error),
            (&[0xff; 10_000], error),
        ]));
    }

    fn ttl_in_the_wrong_place_gets_an_error_that_says_where_it_belongs(flavour) {
        let server = Server::start(flavour);
        let error = "ERR ttl is not an integer or out of range; give it in milliseconds, as a plain number right after \
                     the owner";
        for command in ["ACQUIRE k", "RACQUIRE k", "RENEW k", "MACQUIRE 1 k", "MRENEW 1 k", "QACQUIRE k", "QRENEW k"] {
            for rest in ["30000 alice", "alice NX PX 30000", "alice PX 30000"] {
                let request = format!("LOCK.{command} {rest}");
                assert_eq!(server.call(&*request), Reply::Error(error.to_owned()), "{request}");
            }
        }
        assert!(server.call("LOCK.ACQUIRE k alice 30000").as_int() > 0);
    }

    fn ttl_that_is_not_a_positive_integer_is_refused(flavour) {
        let server = Server::start(flavour);
        let no_integer = "ttl is not an integer or out of range; give it in milliseconds, as a plain number right after the owner";
        play(&server, rows_for("100000", &[
            (b"0", "ttl must be positive; give it in milliseconds"),
            (b"-1", "ttl must be positive; give it in milliseconds"),
            (b"-9223372036854775808", "ttl must be positive; give it in milliseconds"),
            (b"1.5", no_integer),
            (b"1e3", no_integer),
            (b"9007199254740992", no_integer),
            (b"9223372036854775807", no_integer),
            (b"9223372036854775808", no_integer),
            (b"18446744073709551616", no_integer),
            (b"-9223372036854775809", no_integer),
            (&[b'9'; 10_000], no_integer),
            (b"", no_integer),
            (b" 1", no_integer),
            (b"1 ", no_integer),
            (b"1\0", no_integer),
            (b"\x001", no_integer),
            (b"+1", no_integer),
            (b"-0", no_integer),
            (b"01", no_integer),
            (b"0x10", no_integer),
            (b"1_000", no_integer),
            (b"1,000", no_integer),
            (b"10s", no_integer),
            (b"inf", no_integer),
            (b"nan", no_integer),
            (b"o", no_integer),
            (b"%d", no_integer),
            (b"\xff", no_integer),
            ("\u{661}".as_bytes(), no_integer),
        ]));
    }

    fn unknown_option_is_refused(flavour) {
        let server = Server::start(flavour);
        let mut rows = Vec::new();
        for command in COMMANDS.iter().filter(|command| !command.options.is_empty()) {
            for (word, shown) in [
                (&b"NOPE"[..], "NOPE"),
                (b"PX", "PX"),
                (b"NX", "NX"),
                (b"BLOCKS", "BLOCKS"),
                (b"BLOC", "BLOC"),
                (b"WATCHDOG\0", "WATCHDOG\\x00"),
                (b" TOKEN", " TOKEN"),
                (b"--reqid", "--reqid"),
                (b"1", "1"),
                (b"", ""),
                (b"%s%n", "%s%n"),
                (b"a\r\nb", "a\\r\\nb"),
                (b"\0\xff", "\\x00\\xff"),
                // A long word is truncated to keep the error readable.
                (&[b'x'; 10_000], &"x".repeat(64)),
            ] {
                let error = format!("ERR unknown option '{shown}'");
                rows.push((command.and([word]), error.clone()));
                rows.push((command.and([word, b"1"]), error.clone()));
                // The unknown option is also rejected after a valid one.
                let option: Vec<&[u8]> =
                    command.options[0].split(' ').map(str::as_bytes).collect();
                rows.push((command.and([&option[..], &[word]].concat()), error));
            }
            // Options of other commands are rejected.
            let has_limit = |option: &str| option == "LIMIT 5" && command.words.starts_with("LOCK.ACQUIRE");
            for option in [
                "BLOCK 0", "WATCHDOG", "REQID r", "TOKEN 5", "COUNT 5", "SHARED", "LIMIT 5", "QUEUE 9",
                "NOTIFY c",
            ] {
                if !command.options.contains(&option) && !has_limit(option) {
                    let word = option.split(' ').next().unwrap();
                    rows.push((command.and(option), format!("ERR unknown option '{word}'")));
                }
            }
        }
        play(&server, rows);
    }

    fn an_option_that_is_repeated_or_has_no_value_is_refused(flavour) {
        let server = Server::start(flavour);
        let mut rows = Vec::new();
        for command in &COMMANDS {
            for option in command.options {
                let (word, value) = option.split_once(' ').unwrap_or((option, ""));
                // Convert to lower case, but spell the option `KEY` as `Key`: `play` would treat `key` as its
                // placeholder for a key name.
                let to_lower = |text: &str| text.to_lowercase().replace("key", "Key");
                let lower = to_lower(option);
                let twice = format!("ERR option {word} is given twice");
                rows.push((command.and(format!("{option} {option}")), twice.clone()));
                rows.push((command.and(format!("{option} {lower}")), twice.clone()));
                rows.push((command.and(vec![*option; 1_000].join(" ")), twice.clone()));
                for other in command.options.iter().filter(|other| *other != option) {
                    let words = format!("{option} {other} {option}");
                    rows.push((command.and(words), twice.clone()));
                }
                if value.is_empty() {
                    // A value after a flag is parsed as another option.
                    rows.push((command.and((word, "1")), "ERR unknown option '1'".to_owned()));
                } else {
                    let without = format!("ERR option {word} needs a value");
                    rows.push((command.and(word), without.clone()));
                    rows.push((command.and(to_lower(word)), without.clone()));
                    for other in command.options.iter().filter(|other| *other != option) {
                        rows.push((command.and(format!("{other} {word}")), without.clone()));
                    }
                }
            }
        }
        play(&server, rows);
    }

    fn an_option_with_a_wrong_value_is_refused(flavour) {
        let server = Server::start(flavour);
        let mut rows = Vec::new();
        for (option, name, positive) in [
            ("BLOCK", "timeout", None),
            ("TOKEN", "TOKEN", Some("TOKEN must be positive")),
            ("COUNT", "COUNT", Some("COUNT must be positive")),
        ] {
            let unit = if option == "BLOCK" { "; give it in milliseconds" } else { "" };
            let no_integer = format!("{name} is not an integer or out of range{unit}");
            let negative = format!("{name} is negative{unit}");
            let negative = positive.unwrap_or(&negative);
            rows.extend(rows_for_option(option, &[
                (b"-1", negative),
                (b"-9223372036854775808", negative),
                (b"", &no_integer),
                (b"1.5", &no_integer),
                (b"1e3", &no_integer),
                (b"01", &no_integer),
                (b"+1", &no_integer),
                (b"1 ", &no_integer),
                (b"x", &no_integer),
                (b"%s%n", &no_integer),
                (b"\0\xff", &no_integer),
                (b"9223372036854775808", &no_integer),
                (b"18446744073709551616", &no_integer),
                (b"-9223372036854775809", &no_integer),
            ]));
            if let Some(positive) = positive {
                rows.extend(rows_for_option(option, &[(b"0", positive)]));
            }
            rows.extend(rows_for_option(option, &[
                (b"9007199254740992", &no_integer),
                (b"9223372036854775807", &no_integer),
            ]));
        }
        let length = "REQID must be 1 to 64 bytes long";
        rows.extend(rows_for_option("REQID", &[
            (b"", length),
            (&[b'r'; 65], length),
            (&[0xff; 10_000], length),
        ]));
        for command in &COMMANDS[..2] {
            let mut command = command.and("REQID r");
            command.0[2] = b"*".to_vec();
            rows.push((command, "ERR REQID needs an owner of yours, not '*'".to_owned()));
        }
        let keep = "QUEUE is not an integer or out of range; give it in milliseconds";
        rows.extend(rows_for_option("QUEUE", &[
            (b"-1", "QUEUE is negative; give it in milliseconds"),
            (b"", keep),
            (b"1.5", keep),
            (b"9223372036854775808", keep),
        ]));
        let channel = "NOTIFY must be 1 to 512 bytes long";
        let place = "invalid PLACE, expected keep:since:id";
        rows.extend(rows_for_option("PLACE", &[
            (b"", place),
            (b"100:5", place),
            (b"100:5:", place),
            (b"-1:5:c", place),
            (b"100:0:c", place),
            (b"100:9007199254740992:c", place),
        ]));
        rows.extend(rows_for_option("NOTIFY", &[(b"", channel), (&[0xff; 10_000], channel)]));
        for command in &COMMANDS[..2] {
            for (words, error) in [
                ("QUEUE 9", "REQID is needed with QUEUE"),
                ("QUEUE 0", "REQID is needed with QUEUE"),
                ("NOTIFY c", "NOTIFY needs QUEUE"),
                ("REQID r BLOCK 0 NOTIFY c", "NOTIFY needs QUEUE"),
                ("QUEUE 9 REQID r WATCHDOG", "QUEUE and WATCHDOG can't be given together"),
                ("QUEUE 60001 REQID r", "QUEUE is longer than lock.max-keep allows: 60000 ms"),
            ] {
                rows.push((command.and(words), format!("ERR {error}")));
            }
        }
        play(&server, rows);
    }

    fn invalid_arguments_in_transaction_or_script_return_error_and_change_nothing(flavour) needs(cross_slot) {
        let server = Server::start(flavour);
        fill(&server);
        let mut witness = server.witness();
        let bad = [
            ("LOCK.ACQUIRE free owner 0", "ERR ttl must be positive; give it in milliseconds"),
            ("LOCK.RACQUIRE free owner 1.5", "ERR ttl is not an integer or out of range; give it in milliseconds, as a plain number right after the owner"),
            ("LOCK.RELEASE held owner TOKEN", "ERR option TOKEN needs a value"),
            ("LOCK.RENEW held owner 5 NOPE", "ERR unknown option 'NOPE'"),
        ];
        let mut transaction = server.raw();
        transaction.call("MULTI");
        for (command, _) in bad {
            assert_eq!(transaction.call(command), "QUEUED", "{command}");
        }
        let errors = bad.map(|(_, error)| Reply::Error(error.to_owned()));
        assert_eq!(transaction.call("EXEC"), Reply::Array(errors.to_vec()));
        witness.saw_nothing("a transaction of bad commands");

        transaction.call("MULTI");
        assert_eq!(transaction.call("LOCK.RELEASE held owner"), "QUEUED");
        assert_eq!(transaction.call("LOCK.RELEASE held").error_code(), Some("ERR"));
        assert_eq!(transaction.call("EXEC").error_code(), Some("EXECABORT"));
        witness.saw_nothing("a transaction that was given up");

        for (command, error) in bad {
            let words = command.replace(' ', "', '");
            let script = format!("return redis.pcall('{words}')");
            let reply = server.call(("EVAL", script, 0));
            assert_eq!(reply, Reply::Error(error.to_owned()), "{command}");
            let script = format!("return redis.call('{words}')");
            let reply = server.call(("EVAL", script, 0));
            let message = error.strip_prefix("ERR ").unwrap();
            assert!(reply.as_text().contains(message), "{command}: {reply:?}");
        }
        witness.saw_nothing("scripts of bad commands");
    }

    /// Owners and keys with unusual bytes get ordinary replies rather than errors. None of these owners holds a lock,
    /// so nothing changes.
    fn owners_and_keys_with_unusual_bytes_get_ordinary_replies(flavour) {
        let server = Server::start(flavour);
        fill(&server);
        let mut witness = server.witness();
        for owner in [&b"%s%n%s%n"[..], b"\0", b"\xff\xfe", b"a b\r\n", b"*x", &[b'o'; 512]] {
            for key in [&b"held"[..], b"held with a request", b"plain", b"hash", b"other's"] {
                let shown = owner.escape_ascii();
                for command in ["LOCK.ACQUIRE", "LOCK.RACQUIRE"] {
                    let reply = server.call((command, key, owner, 100_000));
                    assert_eq!(reply, Reply::NilBulk, "{command} of {shown}");
                }
                assert_eq!(server.call(("LOCK.RELEASE", key, owner)), 0, "{shown}");
                assert_eq!(server.call(("LOCK.RENEW", key, owner, 100_000)), 0, "{shown}");
            }
            for key in [&b""[..], b"{a}b{", b"\0\xff\r\n", b"%s%n%s%n"] {
                let shown = owner.escape_ascii();
                assert_eq!(server.call(("LOCK.RELEASE", key, owner)), -1, "{shown}");
                assert_eq!(server.call(("LOCK.RENEW", key, owner, 100_000)), -1, "{shown}");
                assert_eq!(server.call(("LOCK.INFO", key)).field("state"), "free");
            }
        }
        witness.saw_nothing("the odd owners");
    }
}
