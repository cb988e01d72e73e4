//! Command metadata, as used by clients, proxies, `redis-cli` and ACLs.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use testkit::commands::COMMANDS;
use testkit::{Raw, Reply, Server, on_every_server, wait_until};

/// Formats a reply as one line, with nested arrays in parentheses.
fn text(reply: &Reply) -> String {
    match reply {
        Reply::Int(number) => number.to_string(),
        Reply::Array(items) => {
            let words: Vec<String> = items
                .iter()
                .map(|item| match item {
                    Reply::Array(_) => format!("({})", text(item)),
                    _ => text(item),
                })
                .collect();
            words.join(" ")
        }
        other => other.as_text().to_owned(),
    }
}

/// Runs `command`, and returns whether the ACL allowed it. Any reply other than `NOPERM` counts as allowed.
fn is_allowed(client: &mut Raw, command: &[String]) -> bool {
    client.call(command).error_code() != Some("NOPERM")
}

/// Creates a user that has only the ACL `rules`, and returns a connection authenticated as that user.
fn user(server: &Server, rules: &str) -> Raw {
    let rules = format!("ACL SETUSER worker reset on nopass -@all {rules}");
    assert_eq!(server.call(rules), "OK");
    let mut client = server.raw();
    assert_eq!(client.call("AUTH worker any"), "OK");
    client
}

/// An interactive `redis-cli` process in a pseudo-terminal.
struct Cli {
    process: Child,
    keyboard: ChildStdin,
    screen: Receiver<Vec<u8>>,
    shown: String,
}

impl Cli {
    /// Starts `redis-cli` in a pseudo-terminal created by `script`, and waits for its prompt.
    fn start(server: &Server) -> Self {
        // Without a width, `redis-cli` would query the terminal and never get a reply.
        let command = format!("stty cols 200; exec redis-cli -p {}", server.port());
        let mut process = Command::new("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("TERM", "xterm")
            .env("HOME", server.dir())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program `script`");
        let keyboard = process.stdin.take().unwrap();
        let mut output = process.stdout.take().unwrap();
        let (sender, screen) = channel();
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                if sender.send(buffer[..length].to_vec()).is_err() {
                    return;
                }
            }
        });
        let mut cli = Self {
            process,
            keyboard,
            screen,
            shown: String::new(),
        };
        cli.wait_for(&format!("{}> ", server.port()));
        cli
    }

    /// Waits until the output since the previous call contains `wanted`.
    fn wait_for(&mut self, wanted: &str) {
        wait_until(&format!("redis-cli to show {wanted:?}"), || {
            for bytes in self.screen.try_iter() {
                self.shown.push_str(&String::from_utf8_lossy(&bytes));
            }
            self.shown.contains(wanted)
        });
        self.shown.clear();
    }

    /// Types `keys` into the terminal.
    fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
        self.keyboard.flush().unwrap();
    }
}

impl Drop for Cli {
    fn drop(&mut self) {
        // Killing `script` closes the terminal, which ends `redis-cli`.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

on_every_server! {
    fn command_info_and_docs_match_expected_metadata_for_every_command(flavour) {
        let server = Server::start(flavour);
        for command in COMMANDS {
            let reply = server.call(("COMMAND", "INFO", command.name));
            assert_eq!(text(&reply.items()[0]), command.info(flavour));
            let reply = server.call(("COMMAND", "DOCS", command.name));
            assert_eq!(text(&reply), command.docs(flavour));
        }
    }

    fn modules_register_exactly_the_expected_commands(flavour) {
        let server = Server::start(flavour);
        let bare = Server::build(flavour).without_module().start();
        let sorted = |reply: &Reply| {
            let mut names: Vec<String> =
                reply.items().iter().map(|name| name.as_text().to_uppercase()).collect();
            names.sort();
            names
        };
        let mut names: Vec<&str> = COMMANDS.iter().map(|command| command.name).collect();
        names.sort_unstable();
        for module in ["lock", "quorum"] {
            let own = COMMANDS.iter().filter(|command| command.module() == module);
            let mut own: Vec<&str> = own.map(|command| command.name).collect();
            own.sort_unstable();
            let listed = server.call(("COMMAND", "LIST", "FILTERBY", "MODULE", module));
            assert_eq!(sorted(&listed), own);
        }
        let count = |server: &Server| sorted(&server.call("COMMAND LIST")).len();
        assert_eq!(count(&server), count(&bare) + COMMANDS.len());
        if flavour.has_lock_category() {
            assert_eq!(sorted(&server.call(flavour.list_lock_category())), names);
        }
    }

    // `COMMAND GETKEYS` reports the key of each command that has one. Proxies and cluster clients need the key to route
    // a command (python-redis-lock#59, node-redlock#64).
    fn command_getkeys_reports_key_and_flags_of_every_command(flavour) {
        let server = Server::start(flavour);
        for command in COMMANDS {
            let words = command.call("k");
            let ask = |subcommand: &str| {
                let mut ask = vec!["COMMAND".to_owned(), subcommand.to_owned()];
                ask.extend(words.clone());
                server.call(ask)
            };
            let (keys, flags) = (ask("GETKEYS"), ask("GETKEYSANDFLAGS"));
            if command.key.is_empty() {
                assert_eq!(keys.error_code(), Some("ERR"), "{words:?}: {keys:?}");
                assert_eq!(flags.error_code(), Some("ERR"), "{words:?}: {flags:?}");
            } else {
                // A multi-key command reports its first key twice, since two key specs match it.
                let times = if command.has_several() { 2 } else { 1 };
                assert_eq!(text(&keys), vec!["k"; times].join(" "), "{words:?}");
                let key = format!("(k ({}))", command.key);
                assert_eq!(text(&flags), vec![key; times].join(" "), "{words:?}");
            }
        }
    }

    // A cluster node without slots refuses exactly those commands that declare a key (python-redis-lock#59,
    // node-redlock#64).
    fn commands_with_keys_get_clusterdown_on_node_without_slots(flavour) {
        let server = Server::build(flavour).config("cluster-enabled", "yes").start();
        for command in COMMANDS {
            let reply = server.call(command.call("k"));
            let is_refused = reply.error_code() == Some("CLUSTERDOWN");
            assert_eq!(is_refused, !command.key.is_empty(), "{}: {reply:?}", command.name);
        }
    }

    fn acl_user_with_lock_category_can_run_only_lock_commands_on_allowed_keys(flavour) {
        let server = Server::start(flavour);
        let names: Vec<String> =
            COMMANDS.iter().map(|command| format!("+{}", command.name.to_lowercase())).collect();
        let by_name = names.join(" ");
        let rules = if flavour.has_lock_category() { "+@lock" } else { by_name.as_str() };
        for rules in [rules, &by_name] {
            let mut client = user(&server, &format!("~lock:* {rules}"));
            for command in COMMANDS {
                let own = command.call("lock:1");
                assert!(is_allowed(&mut client, &own), "{own:?} with {rules}");
                if !command.key.is_empty() {
                    for key in ["other", "lock", "", "LOCK:1"] {
                        let foreign = command.call(key);
                        assert!(!is_allowed(&mut client, &foreign), "{foreign:?} with {rules}");
                    }
                }
            }
            for command in ["GET lock:1", "DEL lock:1", "SET lock:1 v", "KEYS *", "CONFIG GET *"] {
                assert_eq!(client.call(command).error_code(), Some("NOPERM"), "{command}");
            }
            // A script cannot bypass the key patterns either.
            server.call("ACL SETUSER worker +eval");
            let script = "return redis.pcall('LOCK.ACQUIRE', 'other', 'o', 1)";
            let reply = client.call(("EVAL", script, 0));
            assert!(reply.as_text().contains("access"), "{reply:?}");
        }
        assert_eq!(server.dbsize(), 0, "the last of them release what the first acquired");
    }

    /// Read access to a key allows inspecting its lock. Write-only access allows no lock command on the key, because
    /// the commands' key specs have the `access` flag, which requires read permission.
    fn acl_key_permissions_and_categories_allow_exactly_the_matching_commands(flavour) {
        let server = Server::start(flavour);
        for (rules, may_use) in [
            ("%R~lock:* +@all", "RO"),
            ("%W~lock:* +@all", ""),
            ("%RW~lock:* +@all", "RO RW"),
        ] {
            let mut client = user(&server, rules);
            for command in COMMANDS.iter().filter(|command| !command.key.is_empty()) {
                let words = command.call("lock:1");
                let may = may_use.contains(&command.key[..2]);
                assert_eq!(is_allowed(&mut client, &words), may, "{words:?} with {rules}");
            }
        }
        if flavour.at_least_7_2() {
            for category in ["write", "read", "fast", "slow", "blocking", "dangerous", "admin"] {
                let mut client = user(&server, &format!("~* +@{category}"));
                for command in COMMANDS {
                    let words = command.call("lock:1");
                    let may = command.categories.contains(&format!("@{category}"));
                    assert_eq!(is_allowed(&mut client, &words), may, "{words:?} in {category}");
                }
            }
        }
    }

    fn redis_cli_shows_argument_hints_for_lock_commands(flavour) needs(plaintext) {
        let server = Server::start(flavour);
        let mut cli = Cli::start(&server);
        // `redis-cli` prints the hint after the typed text, using the ANSI escape code for grey.
        let hinted = |typed: &str, hint: &str| format!("> {typed}\x1b[0;90;49m{hint}\x1b[0m");
        for command in COMMANDS.iter().filter(|command| !command.syntax.is_empty()) {
            for name in [command.name.to_owned(), command.name.to_lowercase()] {
                let typed = format!("{name} ");
                cli.press(&typed);
                // `redis-cli` prints no spaces around `|`.
                cli.wait_for(&hinted(&typed, &command.syntax.replace(" | ", "|")));
                // Ctrl-U empties the line.
                cli.press("\x15");
                cli.wait_for("> \r");
            }
        }
        let typed = "LOCK.ACQUIRE lock:1 me ";
        cli.press(typed);
        cli.wait_for(&hinted(typed, "ttl [BLOCK timeout] [QUEUE keep] [NOTIFY channel] [SHARED|LIMIT n] [PERMITS count] [WATCHDOG] [REQID id]"));
        assert_eq!(server.dbsize(), 0);
    }
}
