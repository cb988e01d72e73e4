//! Replays the `redis` blocks on real servers.

use std::collections::{BTreeMap, HashMap};

use testkit::{Flavour, Raw, Server, address, on_every_server};

use crate::loopback;
use crate::pages::{Block, blocks_in};
use crate::transcript::{Line, Names, show, split};

/// Starts a quorum of `count` servers, with a node timeout long enough for a busy machine.
fn quorum_of(count: usize, flavour: Flavour) -> Vec<Server> {
    let start = |_| {
        let server = Server::build(flavour).aof();
        let server = server.config("quorum.node-timeout", "3000");
        server.start().into_new_node()
    };
    let servers: Vec<Server> = (0..count).map(start).collect();
    let addresses: Vec<String> = servers.iter().map(address).collect();
    let nodes = addresses.join(",");
    for server in &servers {
        let reply = server.call(("CONFIG", "SET", "quorum.nodes", nodes.as_str()));
        assert_eq!(reply, "OK");
        // `LOCK.QINFO` waits until this server has connected to all nodes. Otherwise a node could miss the first grant,
        // and an example that then stops another node would lose its majority.
        let info = server.call("LOCK.QINFO any");
        assert_eq!(usize::try_from(info.field("reachable").as_int()), Ok(count));
    }
    servers
}

/// The servers and client connections on which one example session is replayed.
pub(crate) struct Scene<'a> {
    is_resp3: bool,
    /// An entry is `None` after its server has shut down.
    pub(crate) servers: Vec<Option<Server>>,
    /// The index of each client's server. New clients are assigned round-robin.
    places: HashMap<&'a str, usize>,
    clients: BTreeMap<&'a str, Raw>,
}

impl<'a> Scene<'a> {
    fn new(language: &str, flavour: Flavour) -> Self {
        let servers = match language {
            "redis quorum" => quorum_of(3, flavour),
            _ => vec![Server::start(flavour)],
        };
        // An example shows the slow log, which must not include the set-up, such as a replica's `PSYNC`.
        for server in &servers {
            assert_eq!(server.call("SLOWLOG RESET"), "OK");
        }
        Self::on(servers, language != "redis")
    }

    pub(crate) fn on(servers: Vec<Server>, is_resp3: bool) -> Self {
        Self {
            is_resp3,
            servers: servers.into_iter().map(Some).collect(),
            places: HashMap::new(),
            clients: BTreeMap::new(),
        }
    }

    /// The index of a client's server, assigned on first use.
    fn place(&mut self, name: &'a str) -> usize {
        let next = self.places.len() % self.servers.len();
        *self.places.entry(name).or_insert(next)
    }

    fn client(&mut self, name: &'a str) -> &mut Raw {
        let place = self.place(name);
        let server = self.servers[place].as_ref();
        let is_resp3 = self.is_resp3;
        self.clients.entry(name).or_insert_with(|| {
            let server = server.expect("a server that is up");
            if is_resp3 {
                server.raw_resp3()
            } else {
                server.raw()
            }
        })
    }
}

/// Replays an example `redis-cli` session on the servers of `scene`, and compares every reply.
///
/// - `> COMMAND` is sent. The lines below it give the expected reply, as `redis-cli --no-raw` shows it. With
///   several clients, each has a name: `alice> COMMAND`.
/// - `(waits)` instead of a reply means that the client blocks. Its reply appears later, as `alice: REPLY`.
/// - `alice: (hung up)` means that the server closes the connection. As the reply to a command, `(hung up)` means that
///   the server exits.
/// - `<name>` in a reply matches a varying value, and stands for that value in all later replies and commands.
/// - `...` at the end of a line matches the rest of it, for text that differs between servers.
/// - Lines that begin with `# ` are comments.
///
/// A session must show every reply.
pub(crate) fn play<'a>(block: &'a Block, scene: &mut Scene<'a>) {
    let mut waiting: Vec<&str> = Vec::new();
    let mut names = Names::default();
    let is_text = |line: &&String| !line.is_empty() && !line.starts_with("# ");
    let mut lines = block
        .lines
        .iter()
        .filter(is_text)
        .map(|line| Line::read(line))
        .peekable();
    while let Some(line) = lines.next() {
        let (name, command, mut expected) = match line {
            Line::Command(name, command) => (name, Some(command), Vec::new()),
            Line::Late(name, reply) => (name, None, vec![reply]),
            Line::Reply(line) => panic!("{}: {line} answers no command", block.place),
        };
        while let Some(Line::Reply(line)) = lines.next_if(|line| matches!(line, Line::Reply(_))) {
            expected.push(line);
        }
        let command = command.map(|command| names.fill_in(command));
        let place = scene.place(name);
        let client = scene.client(name);
        if let Some(command) = &command {
            let words = split(command);
            let outcome = loopback::check_command(&words);
            outcome.unwrap_or_else(|problem| panic!("{}: {problem}", block.place));
            client.send(words);
        }
        if expected == ["(hung up)"] {
            scene.clients.remove(name).unwrap().wait_until_closed();
            if command.is_some() {
                scene.servers[place].take().unwrap().wait_for_end();
            }
            continue;
        }
        if command.is_some() && expected == ["(waits)"] {
            waiting.push(name);
            let here = waiting
                .iter()
                .filter(|waiter| scene.places[*waiter] == place);
            let here = here.count() as u64;
            scene.servers[place]
                .as_ref()
                .unwrap()
                .wait_for_blocked(here);
            continue;
        }
        let reply = client.read();
        waiting.retain(|waiter| *waiter != name);
        let is_info = command
            .as_deref()
            .is_some_and(|command| command.starts_with("INFO "));
        let found = if is_info {
            reply.as_text().replace('\r', "")
        } else {
            show(&reply, "")
        };
        let found: Vec<&str> = found
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with("# "))
            .collect();
        let is_same = expected.len() == found.len()
            && expected
                .iter()
                .zip(&found)
                .all(|(expected, found)| names.accept(expected, found));
        assert!(
            is_same,
            "{}: {}\nexpected:\n{}\nfound:\n{}",
            block.place,
            command.as_deref().unwrap_or("a late reply"),
            expected.join("\n"),
            found.join("\n")
        );
    }
    // Ping each server, so that it has sent any pending replies before we check that no client has an unread one.
    for server in scene.servers.iter().flatten() {
        server.call("PING");
    }
    for (name, client) in &mut scene.clients {
        assert!(
            !client.has_reply(),
            "{}: `{name}` has got a reply that is not shown",
            block.place
        );
    }
}

on_every_server! {
    fn redis_blocks_get_the_documented_replies(flavour) {
        let mut blocks = blocks_in("redis");
        blocks.extend(blocks_in("redis resp3"));
        blocks.extend(blocks_in("redis quorum"));
        assert!(!blocks.is_empty());
        for block in blocks {
            play(&block, &mut Scene::new(&block.language, flavour));
        }
    }
}
