//! Generates random commands from templates.
//!
//! Words that start with `$` are placeholders: see [`Grammar::expand`].
//!
//! `MODULE UNLOAD` is never generated. It can crash the server itself if a client still has one of the module's
//! commands in its pipeline.

use testkit::random::Random;
use testkit::{Flavour, Words, unix_millis};

/// How many databases are used.
pub(super) const DATABASES: usize = 3;

/// The keys. There are only a few, to cause contention.
pub(super) const KEYS: [&[u8]; 6] = [b"k0", b"k1", b"k2", b"{k}3", b"\0\xff\r\n%s", b""];

/// The usual values of the `$owner` placeholder.
const OWNERS: [&[u8]; 6] = [b"o0", b"o1", b"o2", b"o3", b"\0\xff%n", b"*"];

/// Templates for lock commands.
const LOCK_COMMANDS: [&str; 58] = [
    "LOCK.ACQUIRE $key $owner $ttl",
    "LOCK.ACQUIRE $key $owner $ttl",
    "LOCK.ACQUIRE $key $owner $ttl BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl SHARED",
    "LOCK.ACQUIRE $key $owner $ttl SHARED BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl LIMIT 2 BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl LIMIT 5 PERMITS $permits $options",
    "LOCK.ACQUIRE $key $owner $ttl LIMIT 1500 PERMITS 1000",
    "LOCK.ACQUIRE $key $owner $ttl $options",
    "LOCK.ACQUIRE $key $owner $ttl $options",
    "LOCK.ACQUIRE $key $owner $ttl QUEUE $timeout REQID $request",
    "LOCK.ACQUIRE $key $owner $ttl QUEUE $timeout NOTIFY grants REQID $request BLOCK $timeout",
    "LOCK.ACQUIRE $key $owner $ttl QUEUE 0 REQID $request",
    "LOCK.RACQUIRE $key $owner $ttl QUEUE $timeout NOTIFY grants REQID $request",
    "LOCK.RACQUIRE $key $owner $ttl",
    "LOCK.RACQUIRE $key $owner $ttl BLOCK $timeout REQID $request",
    "LOCK.RACQUIRE $key $owner $ttl $options",
    "LOCK.RELEASE $key $owner",
    "LOCK.RELEASE $key $owner",
    "LOCK.RELEASE $key $owner",
    "LOCK.RELEASE $key $owner TOKEN $token",
    "LOCK.RELEASE $key $owner REQID $request",
    "LOCK.RENEW $key $owner $ttl",
    "LOCK.RENEW $key $owner $ttl WATCHDOG",
    "LOCK.RENEW $key $owner $ttl $options",
    "LOCK.MACQUIRE $keys $owner $ttl",
    "LOCK.MACQUIRE $keys $owner $ttl BLOCK $timeout",
    "LOCK.MACQUIRE $keys $owner $ttl $options",
    "LOCK.MRELEASE $keys $owner",
    "LOCK.MRENEW $keys $owner $ttl",
    "LOCK.GUARD $key $token $command",
    "LOCK.GUARD $key $token $command",
    "LOCK.QACQUIRE $key $owner $ttl",
    "LOCK.QACQUIRE $key $owner $long BLOCK $timeout",
    "LOCK.QACQUIRE $key $owner $long SHARED",
    "LOCK.QRENEW $key $owner $long",
    "LOCK.QRELEASE $key $owner",
    "LOCK.QINFO $key",
    "LOCK.NODE VOTE $key $owner $ttl $token $small",
    "LOCK.NODE VOTE $key $owner $long $token $small SHARED",
    "LOCK.NODE SETTLE $key $owner $long $small $token $token",
    "LOCK.NODE UNVOTE $key $owner $small",
    "LOCK.NODE EXTEND $key $owner $long TOKEN $token",
    "LOCK.NODE RELOCK $key $owner $long $token $small $soon $small",
    "LOCK.NODE END $key $owner",
    "LOCK.QUIET END",
    "LOCK.INFO $key",
    "LOCK.INFO $key",
    "LOCK.QUEUE $key COUNT $small",
    "LOCK.QUEUE $key",
    "LOCK.CONTENDED COUNT $small",
    "LOCK.WATCHED COUNT $small",
    "LOCK.SLOWLOG COUNT $small",
    "LOCK.SLOWLOG KEY $key",
    "LOCK.DOCTOR",
    "LOCK.HELP",
];

/// A key that only `SEMAPHORE_COMMANDS` name, so that it must never have more than [`SEMAPHORE_LIMIT`] permits in use.
pub(super) const SEMAPHORE: &str = "semaphore";
pub(super) const SEMAPHORE_LIMIT: i64 = 5;

/// Templates for the commands on [`SEMAPHORE`]. They are never corrupted, since that could change the limit.
const SEMAPHORE_COMMANDS: [&str; 6] = [
    "LOCK.ACQUIRE $semaphore $owner $ttl LIMIT $limit PERMITS $permits",
    "LOCK.ACQUIRE $semaphore $owner 100000 LIMIT $limit PERMITS $permits",
    "LOCK.ACQUIRE $semaphore $owner $ttl LIMIT $limit PERMITS $permits REQID $request",
    "LOCK.ACQUIRE $semaphore $owner $ttl LIMIT $limit PERMITS $permits BLOCK 5",
    "LOCK.RENEW $semaphore $owner $ttl",
    "LOCK.RELEASE $semaphore $owner",
];

/// Templates for the options of lock commands, both valid and invalid.
const OPTIONS: [&str; 13] = [
    "BLOCK $timeout",
    "block $timeout",
    "WATCHDOG",
    "WATCHDOG",
    "SHARED",
    "LIMIT $small",
    "PERMITS $small",
    "REQID $request",
    "QUEUE $timeout",
    "NOTIFY $request",
    "TOKEN $token",
    "COUNT $small",
    "$garbage",
];

/// Templates for native commands, most of which read or modify a lock's key.
const KEY_COMMANDS: [&str; 111] = [
    "SET $key $value",
    "SET $key $value PX $ttl",
    "SET $key $value NX PX $ttl",
    "SET $key $value XX KEEPTTL GET",
    "SET $key $value PXAT $soon",
    "SETEX $key 1 $value",
    "SETNX $key $value",
    "MSET $key $value $key $value",
    "MSETNX $key $value $key $value",
    "GET $key",
    "GETDEL $key",
    "GETEX $key PX $ttl",
    "GETEX $key PERSIST",
    "GETSET $key $value",
    "APPEND $key $value",
    "SETRANGE $key $small $value",
    "INCR $key",
    "INCRBYFLOAT $key 1.5",
    "SETBIT $key $small 1",
    "BITOP NOT $key $key",
    "PFADD $key $value",
    "DEL $key",
    "DEL $key $key $key",
    "UNLINK $key $key",
    "EXPIRE $key 1",
    "PEXPIRE $key $ttl",
    "PEXPIRE $key $ttl",
    "PEXPIRE $key $ttl NX",
    "PEXPIRE $key $ttl GT",
    "PEXPIREAT $key $soon",
    "PEXPIREAT $key $small",
    "PERSIST $key",
    "PTTL $key",
    "TYPE $key",
    "RENAME $key $key",
    "RENAME $key $key",
    "RENAMENX $key $key",
    "COPY $key $key",
    "COPY $key $key REPLACE",
    "COPY $key $key DB $db REPLACE",
    "MOVE $key $db",
    "MOVE $key $db",
    "SWAPDB $db $db",
    "DUMP $key",
    "RESTORE $key 0 $dump REPLACE",
    "RESTORE $key $ttl $dump",
    "RESTORE $key $ttl $dump REPLACE",
    "RESTORE $key $soon $dump ABSTTL REPLACE",
    "TOUCH $key $key",
    "EXISTS $key",
    "OBJECT ENCODING $key",
    "OBJECT FREQ $key",
    "OBJECT IDLETIME $key",
    "MEMORY USAGE $key",
    "SORT $key STORE $key",
    "SORT $key BY nosort GET # STORE $key",
    "SCAN 0 TYPE zset",
    "KEYS *",
    "RANDOMKEY",
    "HSET $key $owner $count",
    "HSET $key $owner $count",
    "HSET $key $owner $count $member $value",
    "HSETNX $key $owner $value",
    "HDEL $key $owner",
    "HINCRBY $key $owner $count",
    "HGETALL $key",
    "HPEXPIRE $key $ttl FIELDS 1 $owner",
    "ZADD $key $score $member",
    "ZADD $key $score $member",
    "ZADD $key 0 lk1s $score $member $score $member",
    "ZADD $key 0 lk1s $soon o:o0 -5 t:o0",
    "ZADD $key XX GT $score $member",
    "ZINCRBY $key $score $member",
    "ZREM $key $member",
    "ZREM $key $member $member lk1s",
    "ZPOPMIN $key",
    "ZPOPMAX $key 2",
    "ZREMRANGEBYSCORE $key -inf $score",
    "ZREMRANGEBYRANK $key 0 -1",
    "ZRANGE $key 0 -1 WITHSCORES",
    "ZRANGESTORE $key $key 0 -1",
    "ZUNIONSTORE $key 2 $key $key",
    "ZINTERSTORE $key 2 $key $key WEIGHTS 2 -1",
    "ZDIFFSTORE $key 2 $key $key",
    "GEOADD $key 1 2 $member",
    "SADD $key $value $member",
    "SMOVE $key $key $value",
    "SPOP $key",
    "SUNIONSTORE $key $key $key",
    "LPUSH $key $value",
    "RPUSH $key $value $value",
    "LPOP $key",
    "LMOVE $key $key LEFT RIGHT",
    "LTRIM $key 1 0",
    "XADD $key * f $value",
    "XTRIM $key MAXLEN 0",
    "BLPOP $key $key 0.01",
    "BLMOVE $key $key LEFT LEFT 0.01",
    "BZPOPMIN $key $key 0.01",
    "FLUSHDB",
    "FLUSHDB ASYNC",
    "FLUSHALL",
    "DBSIZE",
    "WAIT 1 5",
    "DEBUG OBJECT $key",
    "DELIFEQ $key $value",
    "DELEX $key IFEQ $value",
    "SELECT $db",
    "SELECT $db",
    "PUBLISH c $value",
    "EXPIRETIME $key",
];

/// Lua scripts, each with a template for its arguments.
const SCRIPTS: [(&str, &str); 7] = [
    ("return redis.pcall(unpack(ARGV))", "0 $command"),
    ("return redis.call(unpack(ARGV))", "0 $command"),
    (
        "redis.pcall(unpack(ARGV)) return redis.pcall(unpack(ARGV))",
        "0 $command",
    ),
    (
        "redis.setresp(3) return redis.pcall(unpack(ARGV))",
        "1 $key $command",
    ),
    (
        "local t = redis.call('LOCK.ACQUIRE', KEYS[1], 'o1', 1000) \
         if t then return redis.pcall('LOCK.GUARD', KEYS[1], t, unpack(ARGV)) end",
        "1 $key $command",
    ),
    (
        "redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[1], ARGV[1]) \
         return redis.pcall('LOCK.RELEASE', KEYS[1], ARGV[1])",
        "1 $key $owner",
    ),
    (
        "local r = {} for i = 1, 20 do r[i] = redis.pcall('LOCK.RACQUIRE', KEYS[1], ARGV[1], 50) end \
         return r",
        "1 $key $owner",
    ),
];

/// Commands about the server and about connections.
const SERVER_COMMANDS: [&str; 53] = [
    "CLIENT KILL ID $client",
    "CLIENT KILL ID $client SKIPME no",
    "CLIENT KILL ID $client",
    "CLIENT UNBLOCK $client ERROR",
    "CLIENT UNBLOCK $client ERROR",
    "CLIENT UNBLOCK $client TIMEOUT",
    "CLIENT UNBLOCK $client TIMEOUT",
    "CLIENT PAUSE $small WRITE",
    "CLIENT PAUSE $small ALL",
    "CLIENT UNPAUSE",
    "CLIENT LIST",
    "CLIENT NO-EVICT on",
    "CLIENT TRACKING ON BCAST",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING OFF",
    "CLIENT SETNAME n",
    "WATCH $key $key",
    "WATCH $key",
    "UNWATCH",
    "MULTI",
    "EXEC",
    "EXEC",
    "DISCARD",
    "RESET",
    "QUIT",
    "PING",
    "TIME",
    "ROLE",
    "COMMAND INFO LOCK.ACQUIRE",
    "COMMAND GETKEYS LOCK.MACQUIRE $keys $owner $ttl",
    "COMMAND GETKEYS $command",
    "INFO lock",
    "INFO everything",
    "ACL DRYRUN default $command",
    "CONFIG SET lock.max-waiters $small",
    "CONFIG SET lock.max-waiters 100000",
    "CONFIG SET lock.max-waiters-per-key $small",
    "CONFIG SET lock.max-waiters-per-key 10000",
    "CONFIG SET lock.max-waiters-per-user $small",
    "CONFIG SET lock.max-waiters-per-user 100000",
    "CONFIG SET lock.watchdog-max-hold $ttl",
    "CONFIG SET lock.watchdog-max-hold 86400000",
    "CONFIG SET lock.quorum-max-ttl $ttl",
    "CONFIG SET quorum.nodes $nodes",
    "CONFIG SET quorum.nodes $nodes",
    "CONFIG GET lock.*",
    "CONFIG SET lazyfree-lazy-user-del yes",
    "CONFIG SET lazyfree-lazy-user-del no",
    "CONFIG SET lazyfree-lazy-expire yes lazyfree-lazy-server-del yes",
    "CONFIG SET notify-keyspace-events $events",
    "CONFIG SET maxmemory-policy $policy",
    "MEMORY DOCTOR",
    "SCRIPT FLUSH",
];

/// Commands that block the server for a while, or change the timing of its background work. They are picked rarely.
const SLOW_COMMANDS: [&str; 8] = [
    "DEBUG RELOAD",
    "DEBUG RELOAD",
    "DEBUG SLEEP 0.003",
    "DEBUG SET-ACTIVE-EXPIRE 0",
    "DEBUG SET-ACTIVE-EXPIRE 1",
    "SAVE",
    "CONFIG SET hz 500",
    "CONFIG SET hz 10",
];

/// A word of a command.
#[derive(Clone, Debug)]
enum Word {
    Is(Vec<u8>),
    /// The `CLIENT ID` of the connection with this index.
    ClientId(usize),
    /// The latest token recorded for this key, or an arbitrary one if there is none.
    Token(Vec<u8>),
    /// The Unix time this many milliseconds after sending.
    Soon(i64),
    /// The `DUMP` payload with this index.
    Dump(usize),
}

/// A command in which some words are known only when it is sent.
#[derive(Clone, Debug)]
pub(super) struct Command(Vec<Word>);

/// Supplies the values that are known only when a command is sent.
pub(super) trait Known {
    fn client_id(&self, client: usize) -> i64;
    fn token(&self, key: &[u8]) -> i64;
    fn dump(&self, number: usize) -> Vec<u8>;
}

impl Command {
    /// Builds the arguments to send, filling in the current client ids, tokens, times and `DUMP` payloads.
    pub(super) fn words(&self, known: &impl Known) -> Words {
        let word = |word: &Word| match word {
            Word::Is(bytes) => bytes.clone(),
            Word::ClientId(client) => known.client_id(*client).to_string().into_bytes(),
            Word::Token(key) => known.token(key).to_string().into_bytes(),
            Word::Soon(ms) => (unix_millis() + ms).to_string().into_bytes(),
            Word::Dump(number) => known.dump(*number),
        };
        Words(self.0.iter().map(word).collect())
    }

    fn is_of_locks(&self) -> bool {
        matches!(self.0.first(), Some(Word::Is(name)) if name.starts_with(b"LOCK."))
    }

    fn of(words: &[&[u8]]) -> Self {
        Self(words.iter().map(|word| Word::Is(word.to_vec())).collect())
    }
}

/// The random command generator.
pub(super) struct Grammar {
    flavour: Flavour,
    /// The port of the server under test. It is used in `quorum.nodes`, so that the server acts as its own quorum node.
    port: u16,
    clients: usize,
    dumps: usize,
    /// Whether this round uses `CLIENT PAUSE` rather than `CLIENT UNBLOCK`.
    ///
    /// A round never uses both: unblocking a paused client crashes several server versions, even without a module.
    pauses: bool,
    /// Whether the current pipeline will be wrapped in a transaction.
    is_transaction: bool,
    /// The key most recently generated for the current command. The template placeholder `$token` usually expands to
    /// this key's token.
    last_key: Vec<u8>,
    /// How deeply the command being generated is nested in others, such as `LOCK.GUARD` or `EVAL`.
    depth: usize,
}

impl Grammar {
    pub(super) fn new(
        flavour: Flavour,
        port: u16,
        clients: usize,
        dumps: usize,
        random: &mut Random,
    ) -> Self {
        Self {
            flavour,
            port,
            clients,
            dumps,
            pauses: random.chance(50),
            is_transaction: false,
            last_key: Vec::new(),
            depth: 0,
        }
    }

    /// Generates one pipeline of commands.
    pub(super) fn pipeline(&mut self, random: &mut Random) -> Vec<Command> {
        self.is_transaction = random.chance(12);
        let mut commands = Vec::new();
        for _ in 0..=random.below(8) {
            if random.chance(1) {
                commands.extend(self.out_of_memory(random));
            } else if random.chance(6) {
                let templates = [random.pick(&SEMAPHORE_COMMANDS), "LOCK.INFO $semaphore"];
                commands.extend(templates.map(|template| Command(self.expand(template, random))));
            } else {
                commands.push(self.command(random));
            }
        }
        if self.is_transaction {
            commands.insert(0, Command::of(&[b"MULTI"]));
            commands.push(Command::of(&[random.pick(&[
                &b"EXEC"[..],
                b"EXEC",
                b"DISCARD",
            ])]));
        }
        commands
    }

    /// Generates two random commands with `maxmemory` temporarily set to 1 byte, to cause `OOM` errors or eviction.
    fn out_of_memory(&mut self, random: &mut Random) -> [Command; 4] {
        let set = |value: &[u8]| Command::of(&[b"CONFIG", b"SET", b"maxmemory", value]);
        [
            set(b"1"),
            self.command(random),
            self.command(random),
            set(b"0"),
        ]
    }

    /// Generates one random command, which may be malformed.
    fn command(&mut self, random: &mut Random) -> Command {
        self.last_key.clear();
        let words = self.some_command(random);
        let mut command = Command(words);
        // Corrupt only lock commands, since a corrupted `DEBUG SLEEP` could hang the server.
        if command.is_of_locks() && random.chance(10) {
            damage(&mut command.0, random);
        }
        command
    }

    fn some_command(&mut self, random: &mut Random) -> Vec<Word> {
        let template = match random.below(1_000) {
            0..500 => random.pick(&LOCK_COMMANDS),
            500..830 => random.pick(&KEY_COMMANDS),
            830..880 => return self.script(random),
            880..996 => random.pick(&SERVER_COMMANDS),
            _ => random.pick(&SLOW_COMMANDS),
        };
        if self.is_left_out(template) {
            return self.some_command(random);
        }
        self.expand(template, random)
    }

    /// Whether a template must be skipped because a server bug would cause a crash or a missing reply.
    fn is_left_out(&self, template: &str) -> bool {
        // Redis can crash if a transaction starts a pause and then writes to an expired key. The Valkey versions under
        // test do not.
        let is_redis = self.flavour.is_redis();
        if template.starts_with("CLIENT PAUSE") {
            return !self.pauses || is_redis && self.is_transaction;
        }
        if template == "MULTI" && is_redis && self.pauses {
            return true;
        }
        // The next two server bugs occur only if the command blocks. A command never blocks when it runs inside
        // another command, such as `EVAL`.
        let may_block = self.depth == 0;
        // Redis 7.2.11 and 8.0.2 and Valkey 8.1.1 lose the timeout of a blocking pop that was postponed by
        // `CLIENT PAUSE`, so the pop waits forever.
        let name = template.split(' ').next();
        if matches!(name, Some("BLPOP" | "BLMOVE" | "BZPOPMIN")) {
            let forgets = ["redis-7.2", "redis-8.0", "valkey-8.1"]
                .iter()
                .any(|series| self.flavour.is(series));
            return forgets && self.pauses && may_block;
        }
        // In Redis 8.0.2, `CLIENT UNBLOCK` can unblock a client that is waiting for `FLUSHDB` or `FLUSHALL`. With
        // `TIMEOUT`, the server crashes. With `ERROR`, the flush's `OK` is sent as the reply to the client's next
        // blocking command.
        if matches!(template, "FLUSHDB" | "FLUSHALL") {
            return self.flavour.is("redis-8.0") && !self.pauses && may_block;
        }
        // Redis 7.0 sends a waiter no reply if `CLIENT UNBLOCK ... TIMEOUT` follows its grant in the same event loop
        // iteration.
        let is_lost = self.flavour.is("redis-7.0") && template.ends_with("TIMEOUT");
        template.starts_with("CLIENT UNBLOCK") && (self.pauses || is_lost)
    }

    fn script(&mut self, random: &mut Random) -> Vec<Word> {
        let (script, arguments) = random.pick(&SCRIPTS);
        let mut words = vec![is("EVAL"), is(script)];
        words.extend(self.expand(arguments, random));
        words
    }

    /// Expands a template's placeholders with random values.
    fn expand(&mut self, template: &str, random: &mut Random) -> Vec<Word> {
        let mut words = Vec::new();
        for word in template.split(' ') {
            match word {
                "$keys" => {
                    let count = 1 + random.below(4);
                    let given = if random.chance(95) {
                        count
                    } else {
                        random.below(9)
                    };
                    words.push(is(&given.to_string()));
                    for _ in 0..count {
                        words.push(self.key(random));
                    }
                }
                "$options" => {
                    for _ in 0..random.below(4) {
                        let option = random.pick(&OPTIONS);
                        words.extend(self.expand(option, random));
                    }
                }
                "$command" => {
                    self.depth += 1;
                    if self.depth > 3 {
                        words.push(is("PING"));
                    } else {
                        words.extend(self.some_command(random));
                    }
                    self.depth -= 1;
                }
                _ if word.starts_with('$') => words.push(self.word(word, random)),
                _ => words.push(is(word)),
            }
        }
        words
    }

    /// Expands a placeholder that stands for one word.
    fn word(&mut self, name: &str, random: &mut Random) -> Word {
        match name {
            "$key" => self.key(random),
            "$owner" => match random.below(100) {
                0 => Word::Is(vec![b'o'; 512]),
                1 => Word::Is(vec![b'o'; 513]),
                _ => Word::Is(random.pick(&OWNERS).to_vec()),
            },
            "$semaphore" => is(SEMAPHORE),
            "$limit" => number(SEMAPHORE_LIMIT),
            "$permits" => number(random.pick(&[1, 2, 2, 3, 4, 5])),
            "$request" => is(random.pick(&["r", "s", "r:1"])),
            "$token" => match random.below(10) {
                0 => is(random.pick(&["1", "0", "-1", "9007199254740991", "9007199254740992"])),
                1 => Word::Soon(0),
                _ => Word::Token(self.last_key.clone()),
            },
            "$ttl" => match random.below(100) {
                0..70 => number(random.brief()),
                70..90 => number(100_000),
                90..94 => number(9_007_199_254_740_991),
                94..97 => is(random.pick(&["0", "-1", "1.5", "x", "9007199254740992"])),
                _ => number(1),
            },
            "$long" => number(10 * (2 + random.brief())),
            "$timeout" => match random.below(100) {
                0..85 => number(random.brief()),
                85..92 => number(0),
                92..97 => number(1),
                _ => is(random.pick(&["-1", "x", "9007199254740991", "9223372036854775807"])),
            },
            "$small" => number(random.brief() / 3),
            "$count" => is(random.pick(&["1", "2", "0", "-1", "x", "9223372036854775807"])),
            "$soon" => Word::Soon(random.brief() - 3),
            "$db" => number(i64::try_from(random.below(DATABASES)).unwrap()),
            "$value" => value(random),
            "$score" => match random.below(10) {
                0..5 => Word::Soon(random.brief()),
                _ => is(random.pick(&[
                    "0",
                    "-0",
                    "1",
                    "-1",
                    "-5",
                    "1.5",
                    "-1.5",
                    "1e300",
                    "inf",
                    "-inf",
                    "9007199254740991",
                    "-9007199254740991",
                    "-9007199254740992",
                ])),
            },
            "$member" => is(random.pick(&[
                "lk1s", "o:o0", "o:o1", "o:o2", "o:o3", "t:o0", "t:o1", "t:o2", "r:1:r:o0",
                "r:1:s:o1", "r:9:r:o0", "o:", "t:", "x", "",
            ])),
            "$dump" => Word::Dump(random.below(self.dumps)),
            "$client" => Word::ClientId(random.below(self.clients)),
            "$nodes" => {
                let own = format!("127.0.0.1:{}", self.port);
                match random.below(6) {
                    0 => is(""),
                    // Configure three quorum nodes, of which only this server is reachable: nothing listens on ports 1
                    // and 2. Quorum requests then cannot get a majority.
                    1 => is(&format!("{own},127.0.0.1:1,127.0.0.1:2")),
                    2 => is("x"),
                    _ => is(&own),
                }
            }
            "$events" => is(random.pick(&["KEA", "", "Kd", "Exg"])),
            "$policy" => is(random.pick(&[
                "noeviction",
                "allkeys-lru",
                "allkeys-lfu",
                "allkeys-random",
                "volatile-ttl",
            ])),
            "$garbage" => garbage(random),
            other => panic!("no word {other}"),
        }
    }

    fn key(&mut self, random: &mut Random) -> Word {
        // Favour two keys, to build up queues.
        let keys = if random.chance(60) {
            &KEYS[..2]
        } else {
            &KEYS[..]
        };
        self.last_key = random.pick(keys).to_vec();
        Word::Is(self.last_key.clone())
    }
}

/// A random string value: a valid or malformed lock record, or something else.
fn value(random: &mut Random) -> Word {
    match random.below(12) {
        0 => is("lk1:5:1:o0"),
        1 => is("lk1:5:4294967295:o0"),
        2 => is("lk1:9007199254740991:2:o1"),
        3 => is("lk1r:5:2:1:r:o1"),
        4 => is("lk1:5:0:o1"),
        5 => is("lk1r:5:1:9:r:o"),
        6 => is("10"),
        7 => garbage(random),
        _ => Word::Is(random.pick(&OWNERS).to_vec()),
    }
}

fn is(text: &str) -> Word {
    Word::Is(text.as_bytes().to_vec())
}

fn number(number: i64) -> Word {
    is(&number.to_string())
}

fn garbage(random: &mut Random) -> Word {
    match random.below(6) {
        0 => is(""),
        1 => is("%s%n%s"),
        2 => Word::Is(vec![0xff; random.below(700)]),
        3 => is(&"9".repeat(random.below(40))),
        _ => {
            let byte = |_| u8::try_from(random.below(256)).unwrap();
            Word::Is((0..5).map(byte).collect())
        }
    }
}

/// Tries to corrupt a command by truncating it, or by inserting, replacing or duplicating a word.
fn damage(words: &mut Vec<Word>, random: &mut Random) {
    let place = 1 + random.below(words.len());
    match random.below(4) {
        0 => words.truncate(place),
        1 => words.insert(place, garbage(random)),
        2 => {
            if let Some(word) = words.get_mut(place) {
                *word = garbage(random);
            }
        }
        _ => {
            if let Some(word) = words.get(place).cloned() {
                words.insert(place, word);
            }
        }
    }
}
