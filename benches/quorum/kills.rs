//! Two clients want a lock while a random node is killed, possibly the one that is asked, and started again.

use super::{NODE_TIMEOUT, NODES, configure, configure_all, ports, start};
use redis::{Client, Connection, RedisResult, Value, cmd};
use std::hash::{BuildHasher, RandomState};
use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};
use testkit::{Flavour, Server};

/// Milliseconds of a lock, and for which a client waits for it.
const TTL: u64 = 200;
const BLOCK: u64 = 150;

/// When a client had a lock, as it may believe, and under which token.
struct Hold {
    token: i64,
    from: Instant,
    to: Instant,
}

/// What has come of the rounds.
#[derive(Default)]
struct Tally {
    grants: usize,
    refusals: usize,
    no_quorum: usize,
    asked_dead: usize,
    slowest: Duration,
}

/// Two clients want a lock, by different nodes, while a node is killed.
pub(crate) fn kills(flavour: Flavour, rounds: usize) {
    let mut nodes = start(flavour, true);
    let ports = ports(&nodes);
    configure_all(&nodes, &ports, NODE_TIMEOUT);
    let mut tally = Tally::default();
    let mut keys = Vec::new();
    let start = Instant::now();
    for round in 0..rounds {
        let key = format!("round:{round}");
        let victim = random(NODES);
        let delay = Duration::from_micros(random(3_000) as u64);
        let killed = nodes.swap_remove(victim);
        let asked = [random(NODES), random(NODES)].map(|asked| ports[asked]);
        let dead = killed.port();
        let (killed, holds) = thread::scope(|scope| {
            let killed = scope.spawn(|| {
                thread::sleep(delay);
                killed.kill()
            });
            let clients: Vec<_> = asked
                .into_iter()
                .enumerate()
                .map(|(owner, port)| {
                    let key = &key;
                    scope.spawn(move || hold(key, owner, port, port == dead))
                })
                .collect();
            let mut holds = Vec::new();
            for client in clients {
                let (hold, took) = client.join().expect("a client");
                tally.slowest = tally.slowest.max(took);
                match hold {
                    Ok(hold) => {
                        tally.grants += 1;
                        holds.push(hold);
                    }
                    Err(why) => *why.of(&mut tally) += 1,
                }
            }
            (killed.join().expect("a kill"), holds)
        });
        if let [one, other] = holds.as_slice() {
            let (first, second) = if one.from < other.from {
                (one, other)
            } else {
                (other, one)
            };
            assert!(first.to <= second.from, "two had {key} at once");
            assert!(first.token < second.token, "tokens rise");
        }
        nodes.push(killed.start());
        let node = &nodes[NODES - 1];
        configure(node, &ports, NODE_TIMEOUT);
        keys.push(key);
        if keys.len() == 100 || round + 1 == rounds {
            // The last message of a round may still be on its way when its client is answered.
            thread::sleep(Duration::from_millis(TTL + 2 * NODE_TIMEOUT));
            for node in &nodes {
                for key in &keys {
                    assert_eq!(node.call(format!("EXISTS {key}")), 0, "{key} is left");
                }
                assert_eq!(node.blocked_clients(), 0);
            }
            keys.clear();
        }
    }
    println!(
        "  {rounds} rounds with a kill in {:.0?}: {} grants, {} refusals, {} without a quorum, {} \
         by the node that was killed; slowest answer {:.1?}; no lock and no client was left",
        start.elapsed(),
        tally.grants,
        tally.refusals,
        tally.no_quorum,
        tally.asked_dead,
        tally.slowest,
    );
}

/// Why a client did not get its lock.
enum Why {
    Refused,
    NoQuorum,
    AskedDead,
}

impl Why {
    fn of<'t>(&self, tally: &'t mut Tally) -> &'t mut usize {
        match self {
            Self::Refused => &mut tally.refusals,
            Self::NoQuorum => &mut tally.no_quorum,
            Self::AskedDead => &mut tally.asked_dead,
        }
    }
}

/// One client: waits for a lock, has it for a moment, and releases it or, now and then, does not.
/// Also returns how long an answer took at most.
fn hold(key: &str, owner: usize, port: u16, is_victim: bool) -> (Result<Hold, Why>, Duration) {
    let start = Instant::now();
    let client = match connect(port) {
        Ok(client) => client,
        Err(_) if is_victim => return (Err(Why::AskedDead), Duration::ZERO),
        Err(error) => panic!("{error}"),
    };
    let mut client = client;
    let acquire = format!("LOCK.QACQUIRE {key} {owner} {TTL} BLOCK {BLOCK}");
    let acquired = ask(&mut client, &acquire);
    let from = Instant::now();
    let took = start.elapsed();
    let (token, validity) = match acquired {
        Ok(Value::Nil) => return (Err(Why::Refused), took),
        Ok(value) => redis::from_redis_value::<(i64, u64)>(value).expect("a grant"),
        Err(error) if error.code() == Some("NOQUORUM") => return (Err(Why::NoQuorum), took),
        Err(_) if is_victim => return (Err(Why::AskedDead), took),
        Err(error) => panic!("{error} after {took:?}"),
    };
    assert!((1..TTL).contains(&validity));
    let lapse = from + Duration::from_millis(validity);
    thread::sleep(Duration::from_micros(random(2_000) as u64));
    if random(4) == 0 {
        return (
            Ok(Hold {
                token,
                from,
                to: lapse,
            }),
            took,
        );
    }
    let to = lapse.min(Instant::now());
    let released = ask(&mut client, &format!("LOCK.QRELEASE {key} {owner}"));
    match released {
        // A majority of those that granted it is enough to have it, but not all of them may be left.
        Ok(Value::Int(-1..=1)) => {}
        Err(error) if is_victim || error.code() == Some("NOQUORUM") => {}
        other => panic!("{other:?}"),
    }
    (Ok(Hold { token, from, to }), took.max(to.elapsed()))
}

fn connect(port: u16) -> RedisResult<Connection> {
    let connection = Client::open((Ipv4Addr::LOCALHOST.to_string(), port))?.get_connection()?;
    // Longer than anything that a client may be made to wait for.
    connection.set_read_timeout(Some(Duration::from_millis(BLOCK + TTL + 2_000)))?;
    Ok(connection)
}

fn ask(client: &mut Connection, command: &str) -> RedisResult<Value> {
    let mut words = command.split(' ');
    let mut request = cmd(words.next().unwrap_or_default());
    words.for_each(|word| {
        request.arg(word);
    });
    request.query(client)
}

/// A random number below `limit`.
fn random(limit: usize) -> usize {
    let random = RandomState::new().hash_one(0);
    usize::try_from(random % limit as u64).expect("a small number")
}
