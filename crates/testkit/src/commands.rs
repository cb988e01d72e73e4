//! The expected metadata of the modules' commands, for tests that iterate over them.

use crate::Flavour;

/// The expected metadata of a command.
pub struct Described {
    pub name: &'static str,
    pub summary: &'static str,
    pub complexity: &'static str,
    /// The arguments as in the hint that `redis-cli` shows, but with spaces around `|`.
    pub syntax: &'static str,
    /// Each argument's name, type and keyword, from which the expected reply of `COMMAND DOCS` is built. The keyword is
    /// empty for a required argument, and `...` for an optional one that can be repeated.
    pub args: &'static [(&'static str, &'static str, &'static str)],
    pub arity: i64,
    pub flags: &'static str,
    pub categories: &'static str,
    pub tips: &'static str,
    /// The key spec flags, or an empty string if the command has no keys.
    pub key: &'static str,
}

const KEY: (&str, &str, &str) = ("key", "key", "");
const OWNER: (&str, &str, &str) = ("owner", "string", "");
const TTL: (&str, &str, &str) = ("ttl", "integer", "");
const BLOCK: (&str, &str, &str) = ("timeout", "integer", "BLOCK");
const WATCHDOG: (&str, &str, &str) = ("watchdog", "pure-token", "WATCHDOG");
const MODE: (&str, &str, &str) = ("mode", "oneof", "SHARED LIMIT");
const PERMITS: (&str, &str, &str) = ("count", "integer", "PERMITS");
const NUMKEYS: (&str, &str, &str) = ("numkeys", "integer", "");
const KEYS: (&str, &str, &str) = ("key", "keys", "");
const QUEUE: (&str, &str, &str) = ("keep", "integer", "QUEUE");
const NOTIFY: (&str, &str, &str) = ("channel", "string", "NOTIFY");
const REQID: (&str, &str, &str) = ("id", "string", "REQID");
const TOKEN: (&str, &str, &str) = ("token", "integer", "TOKEN");
const MESSAGE: (&str, &str, &str) = ("message", "string", "");
const SHARED: (&str, &str, &str) = ("shared", "pure-token", "SHARED");
const COUNT: (&str, &str, &str) = ("count", "integer", "COUNT");

/// The commands of the lock module and the coordinator module.
pub const COMMANDS: &[Described] = &[
    Described {
        name: "LOCK.ACQUIRE",
        summary: "Acquires a lock, optionally waiting for it; times are in milliseconds",
        complexity: "O(1), or O(K log N) for a share of K permits, N being the number of permits in use",
        syntax: "key owner ttl [BLOCK timeout] [QUEUE keep] [NOTIFY channel] \
                 [SHARED | LIMIT n] [PERMITS count] [WATCHDOG] [REQID id]",
        args: &[
            KEY, OWNER, TTL, BLOCK, QUEUE, NOTIFY, MODE, PERMITS, WATCHDOG, REQID,
        ],
        arity: -4,
        flags: "write module blocking fast",
        categories: "@write @fast @blocking @lock",
        tips: "",
        key: "RW access insert",
    },
    Described {
        name: "LOCK.RACQUIRE",
        summary: "Acquires a lock, or re-enters it if the owner already holds it; times are in milliseconds",
        complexity: "O(1)",
        syntax: "key owner ttl [BLOCK timeout] [QUEUE keep] [NOTIFY channel] [WATCHDOG] [REQID id] \
                 [TOKEN token]",
        args: &[
            KEY, OWNER, TTL, BLOCK, QUEUE, NOTIFY, WATCHDOG, REQID, TOKEN,
        ],
        arity: -4,
        flags: "write module blocking fast",
        categories: "@write @fast @blocking @lock",
        tips: "",
        key: "RW access insert",
    },
    Described {
        name: "LOCK.RELEASE",
        summary: "Releases a lock; a re-entered lock needs one release per acquire",
        complexity: "O(1), or O(K log N) for a share of K permits, N being the number of permits in use",
        syntax: "key owner [TOKEN token] [REQID id]",
        args: &[KEY, OWNER, TOKEN, REQID],
        arity: -3,
        flags: "write module fast",
        categories: "@write @fast @lock",
        tips: "",
        key: "RW access delete",
    },
    Described {
        name: "LOCK.RENEW",
        summary: "Renews a lock by resetting its TTL; ttl is in milliseconds",
        complexity: "O(1), or O(K log N) for a share of K permits, N being the number of permits in use",
        syntax: "key owner ttl [TOKEN token] [WATCHDOG]",
        args: &[KEY, OWNER, TTL, TOKEN, WATCHDOG],
        arity: -4,
        flags: "write module fast",
        categories: "@write @fast @lock",
        tips: "",
        key: "RW access update",
    },
    Described {
        name: "LOCK.MACQUIRE",
        summary: "Acquires several locks, all or none, optionally waiting for them; times are in milliseconds",
        complexity: "O(N) where N is the number of keys",
        syntax: "numkeys key [key ...] owner ttl [BLOCK timeout] [WATCHDOG]",
        args: &[NUMKEYS, KEYS, OWNER, TTL, BLOCK, WATCHDOG],
        arity: -5,
        flags: "write denyoom module blocking movablekeys",
        categories: "@write @slow @blocking @lock",
        tips: "",
        key: "RW access insert",
    },
    Described {
        name: "LOCK.MRELEASE",
        summary: "Releases several locks",
        complexity: "O(N) where N is the number of keys",
        syntax: "numkeys key [key ...] owner",
        args: &[NUMKEYS, KEYS, OWNER],
        arity: -4,
        flags: "write module movablekeys",
        categories: "@write @slow @lock",
        tips: "",
        key: "RW access delete",
    },
    Described {
        name: "LOCK.MRENEW",
        summary: "Renews several locks by resetting their TTLs; ttl is in milliseconds",
        complexity: "O(N) where N is the number of keys",
        syntax: "numkeys key [key ...] owner ttl",
        args: &[NUMKEYS, KEYS, OWNER, TTL],
        arity: -5,
        flags: "write module movablekeys",
        categories: "@write @slow @lock",
        tips: "",
        key: "RW access update",
    },
    Described {
        name: "LOCK.GUARD",
        summary: "Runs a command only if the lock is still held with the given token",
        complexity: "That of the command",
        syntax: "key token command [arg [arg ...]]",
        args: &[
            KEY,
            ("token", "integer", ""),
            ("command", "string", ""),
            ("arg", "string", "..."),
        ],
        arity: -4,
        flags: "write module",
        categories: "@write @slow @lock",
        tips: "",
        key: "RO access",
    },
    Described {
        name: "LOCK.QACQUIRE",
        summary: "Acquires a lock on a quorum, optionally waiting for it; times are in milliseconds",
        complexity: "O(N) where N is the number of nodes",
        syntax: "key owner ttl [BLOCK timeout] [SHARED]",
        args: &[KEY, OWNER, TTL, BLOCK, SHARED],
        arity: -4,
        flags: "write module blocking",
        categories: "@write @slow @blocking @lock",
        tips: "",
        key: "RW access insert",
    },
    Described {
        name: "LOCK.QRENEW",
        summary: "Renews a lock on a quorum; ttl is in milliseconds",
        complexity: "O(N) where N is the number of nodes",
        syntax: "key owner ttl [TOKEN token]",
        args: &[KEY, OWNER, TTL, TOKEN],
        arity: -4,
        flags: "write module blocking",
        categories: "@write @slow @blocking @lock",
        tips: "",
        key: "RW access update",
    },
    Described {
        name: "LOCK.QRELEASE",
        summary: "Releases a lock on a quorum",
        complexity: "O(N) where N is the number of nodes",
        syntax: "key owner [TOKEN token]",
        args: &[KEY, OWNER, TOKEN],
        arity: -3,
        flags: "write module blocking",
        categories: "@write @slow @blocking @lock",
        tips: "",
        key: "RW access delete",
    },
    Described {
        name: "LOCK.QINFO",
        summary: "Shows a lock's owners on a quorum, and each node's view of it",
        complexity: "O(N) where N is the number of nodes",
        syntax: "key",
        args: &[KEY],
        arity: 2,
        flags: "readonly module blocking",
        categories: "@read @slow @blocking @lock",
        tips: "nondeterministic_output",
        key: "RO access",
    },
    Described {
        name: "LOCK.NODE",
        summary: "Internal command that a quorum's coordinator sends to its nodes",
        complexity: "O(1), or O(log N) for a share, N being the number of holders",
        syntax: "message key owner [arg [arg ...]]",
        args: &[MESSAGE, KEY, OWNER, ("arg", "string", "...")],
        arity: -2,
        flags: "write module fast",
        categories: "@write @fast @lock",
        tips: "",
        key: "RW access insert",
    },
    Described {
        name: "LOCK.QUIET",
        summary: "Ends the pause in granting locks after a restart or failover; unsafe without a proof",
        complexity: "O(1)",
        syntax: "END [PROOF proof] | PROOF | HOLDBACK state [RUNID id] | HELDBACK",
        args: &[("action", "oneof", "")],
        arity: -2,
        flags: "module admin fast",
        categories: "@admin @fast @dangerous @lock",
        tips: "",
        key: "",
    },
    Described {
        name: "LOCK.INFO",
        summary: "Shows a lock's owners, hold count, TTL and token",
        complexity: "O(N) where N is the number of holders shown, plus those with several permits",
        syntax: "key [COUNT count] [TOKEN token]",
        args: &[KEY, COUNT, TOKEN],
        arity: -2,
        flags: "readonly module",
        categories: "@read @slow @lock",
        tips: "nondeterministic_output",
        key: "RO access",
    },
    Described {
        name: "LOCK.QUEUE",
        summary: "Lists a lock's waiters in queue order",
        complexity: "O(N) where N is the number of waiters shown",
        syntax: "key [COUNT count]",
        args: &[KEY, COUNT],
        arity: -2,
        flags: "readonly module",
        categories: "@read @slow @lock",
        tips: "nondeterministic_output",
        key: "RO access",
    },
    Described {
        name: "LOCK.CONTENDED",
        summary: "Lists this database's locks that have waiters, longest queue first",
        complexity: "O(N) where N is the number of locks shown",
        syntax: "[COUNT count]",
        args: &[COUNT],
        arity: -1,
        flags: "readonly module",
        categories: "@read @slow @lock",
        tips: "nondeterministic_output request_policy:all_shards response_policy:special",
        key: "",
    },
    Described {
        name: "LOCK.WATCHED",
        summary: "Lists this database's locks that WATCHDOG renews",
        complexity: "O(log N + M) where N is the number of watched holds and M of those shown",
        syntax: "[COUNT count]",
        args: &[COUNT],
        arity: -1,
        flags: "readonly module",
        categories: "@read @slow @lock",
        tips: "nondeterministic_output request_policy:all_shards response_policy:special",
        key: "",
    },
    Described {
        name: "LOCK.SLOWLOG",
        summary: "Shows recent long holds, long waits, expired leases and deadlocks, newest first",
        complexity: "O(N) where N is the length of the log",
        syntax: "[KEY name] [COUNT count]",
        args: &[("name", "string", "KEY"), COUNT],
        arity: -1,
        flags: "readonly module",
        categories: "@read @slow @lock",
        tips: "nondeterministic_output request_policy:all_shards response_policy:special",
        key: "",
    },
    Described {
        name: "LOCK.DOCTOR",
        summary: "Reports this server's problems with locks, and how to fix them",
        complexity: "O(1)",
        syntax: "[SETTINGS]",
        args: &[("settings", "pure-token", "SETTINGS")],
        arity: -1,
        flags: "module admin",
        categories: "@admin @slow @dangerous @lock",
        tips: "",
        key: "",
    },
    Described {
        name: "LOCK.HELP",
        summary: "Shows one line for each lock command",
        complexity: "O(N) where N is the number of lock commands",
        syntax: "",
        args: &[],
        arity: 1,
        flags: "readonly module loading stale fast",
        categories: "@read @fast @lock",
        tips: "",
        key: "",
    },
    // Exists in debug builds only.
    #[cfg(debug_assertions)]
    Described {
        name: "LOCK.DEBUG",
        summary: "Panics on purpose, in debug builds",
        complexity: "O(1)",
        syntax: "subcommand",
        args: &[("subcommand", "string", "")],
        arity: 2,
        flags: "module admin",
        categories: "@admin @slow @dangerous @lock",
        tips: "",
        key: "",
    },
];

impl Described {
    /// The expected reply of `COMMAND INFO`, as text with nested arrays in parentheses.
    pub fn info(&self, flavour: Flavour) -> String {
        let Self {
            name,
            arity,
            flags,
            tips,
            key,
            ..
        } = self;
        // Modules can assign ACL categories since Redis 7.2, and add their own since 7.4.
        let categories = if flavour.has_lock_category() {
            self.categories
        } else if flavour.at_least_7_2() {
            self.categories.trim_end_matches(" @lock")
        } else {
            ""
        };
        let (positions, key_specs) = if key.is_empty() {
            ("0 0 0", String::new())
        } else {
            let spec = |index, find: &str| {
                let search = format!("begin_search (type index spec (index {index}))");
                format!("(flags ({key}) {search} find_keys (type {find}))")
            };
            let first = "range spec (lastkey 0 keystep 1 limit 0)";
            if self.has_several() {
                let all = "keynum spec (keynumidx 0 firstkey 1 keystep 1)";
                ("2 2 1", format!("{} {}", spec(2, first), spec(1, all)))
            } else if self.args.first() == Some(&MESSAGE) {
                ("2 2 1", spec(2, first))
            } else {
                ("1 1 1", spec(1, first))
            }
        };
        format!("{name} {arity} ({flags}) {positions} ({categories}) ({tips}) ({key_specs}) ()")
    }

    /// The name of the module that implements the command.
    pub fn module(&self) -> &'static str {
        if self.name.starts_with("LOCK.Q") && self.flags.contains("blocking") {
            "quorum"
        } else {
            "lock"
        }
    }

    /// Whether the command takes `numkeys` and several keys.
    pub fn has_several(&self) -> bool {
        self.args.contains(&KEYS)
    }

    /// The expected reply of `COMMAND DOCS`, as text with nested arrays in parentheses.
    pub fn docs(&self, flavour: Flavour) -> String {
        let argument = |(name, kind, word): &(&str, &str, &str)| {
            let shown = if flavour.at_least_7_2() {
                format!(" display_text {name}")
            } else {
                String::new()
            };
            let display = |name: &str| {
                if shown.is_empty() {
                    String::new()
                } else {
                    format!(" display_text {name}")
                }
            };
            match (*kind, *word) {
                ("oneof", "") => {
                    let [end, proof, get] = ["end", "proof", "get-proof"].map(display);
                    let [state, id, list] = ["state", "id", "list-held-back"].map(display);
                    format!(
                        "(name action type oneof arguments ((name ending type block arguments \
                         ((name end type pure-token{end} token END) \
                         (name proof type string{proof} token PROOF flags (optional)))) \
                         (name get-proof type pure-token{get} token PROOF) \
                         (name holding-back type block arguments \
                         ((name state type string{state} token HOLDBACK) \
                         (name id type string{id} token RUNID flags (optional)))) \
                         (name list-held-back type pure-token{list} token HELDBACK)))"
                    )
                }
                ("oneof", _) => {
                    let shared = display("shared");
                    let limit = display("n");
                    format!(
                        "(name mode type oneof flags (optional) arguments \
                         ((name shared type pure-token{shared} token SHARED) \
                         (name n type integer{limit} token LIMIT)))"
                    )
                }
                ("keys", _) => {
                    format!("(name {name} type key{shown} key_spec_index 0 flags (multiple))")
                }
                ("key", _) => format!("(name {name} type key{shown} key_spec_index 0)"),
                (_, "") => format!("(name {name} type {kind}{shown})"),
                (_, "...") => format!("(name {name} type {kind}{shown} flags (optional multiple))"),
                _ => format!("(name {name} type {kind}{shown} token {word} flags (optional))"),
            }
        };
        let args: Vec<String> = self.args.iter().map(argument).collect();
        format!(
            "{} (summary {} since 0.1.0 group module complexity {} module {} arguments ({}))",
            self.name,
            self.summary,
            self.complexity,
            self.module(),
            args.join(" ")
        )
    }

    /// Whether the command has the `write` flag.
    pub fn writes(&self) -> bool {
        self.flags.split(' ').any(|flag| flag == "write")
    }

    /// Builds a call with the command's required arguments, using `key` for any key and placeholders for the rest.
    pub fn call(&self, key: &str) -> Vec<String> {
        let value = |(name, kind, _): &(&str, &str, &str)| match (*name, *kind) {
            (_, "key" | "keys") => key.to_owned(),
            ("numkeys", _) => "1".to_owned(),
            ("command", _) => "LOCK.HELP".to_owned(),
            ("action" | "message", _) => "END".to_owned(),
            (_, "integer") => "100000".to_owned(),
            _ => "o".to_owned(),
        };
        let mandatory = self.args.iter().filter(|(_, _, word)| word.is_empty());
        [self.name.to_owned()]
            .into_iter()
            .chain(mandatory.map(value))
            .collect()
    }
}
