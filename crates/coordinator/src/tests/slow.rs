//! Tests of exactly when a coordinator replies if nodes are slow. Nodes, connections and time (in milliseconds) are
//! simulated.

use crate::coordinator::{Coordinator, Tag};
use crate::job::{Finished, Job, Number, Task};
use crate::link::{Report, Sent};
use crate::settings::{Settings, parse_nodes};
use lock::engine::Timeout;
use lock::lease::Ttl;
use lock::time::{MonotonicMicros, UnixMicros};
use quorum::info::{State, state};
use quorum::round::Outcome;
use redis::{Arg, Value};
use std::collections::BTreeMap;

const TIMEOUT: u64 = 100;
const LONGEST: u64 = 1_900;

/// The behaviour of a simulated node.
#[derive(Clone, Copy)]
enum Node {
    /// Agrees after this delay, in milliseconds.
    Yes(u64),
    /// Agrees after this delay, but with a lower token than the others.
    Behind(u64),
    /// Refuses votes, renewals and releases after this delay. Its `LOCK.INFO` reports the lock as free.
    No(u64),
    /// Has a slow disk: agrees after this delay, but replies at once to `STATUS`, which writes nothing.
    Disk(u64),
    /// Completes the login at this time, and agrees at once from then on.
    Login(u64),
    Frozen,
    Dead,
}

use Node::{Behind, Dead, Disk, Frozen, Login, No, Yes};

struct Play {
    coordinator: Coordinator,
    nodes: [Node; 3],
    timeout: u64,
    now: u64,
    reports: BTreeMap<u64, Vec<(Tag, Report)>>,
    /// The commands that have reached each node.
    sent: [Vec<Vec<String>>; 3],
    requests: u64,
}

impl Play {
    /// A coordinator that has probed three healthy nodes, which from now on behave as `nodes` says.
    fn new(nodes: [Node; 3]) -> Self {
        Self::with_timeout(nodes, TIMEOUT)
    }

    fn with_timeout(nodes: [Node; 3], node_timeout_ms: u64) -> Self {
        let settings = Settings {
            node_timeout_ms,
            retry_delay_ms: 50,
            ..Settings::default()
        };
        let addresses = parse_nodes("a:1,b:1,c:1").expect("nodes");
        let mut play = Self {
            coordinator: Coordinator::new(&settings, &addresses, None).expect("nodes"),
            nodes: [Yes(0); 3],
            timeout: node_timeout_ms,
            now: 0,
            reports: BTreeMap::new(),
            sent: Default::default(),
            requests: 0,
        };
        play.turn();
        play.nodes = nodes;
        play
    }

    fn clocks(&self) -> (MonotonicMicros, UnixMicros) {
        (
            MonotonicMicros(self.now * 1_000),
            UnixMicros(1_000_000 + self.now * 1_000),
        )
    }

    /// Processes all events of the current millisecond.
    fn turn(&mut self) {
        let (now, wall) = self.clocks();
        if self.now.is_multiple_of(100) {
            self.coordinator.watch(now);
        }
        for _ in 0..1_000 {
            for (tag, report) in self.reports.remove(&self.now).unwrap_or_default() {
                self.coordinator.reported(tag, report, now);
            }
            self.coordinator.run_timers(now, wall);
            let outgoing = self.coordinator.take_outgoing();
            if outgoing.is_empty() {
                return;
            }
            for message in outgoing {
                let words = message.command.args_iter().filter_map(|arg| match arg {
                    Arg::Simple(word) => Some(String::from_utf8_lossy(word).into_owned()),
                    _ => None,
                });
                self.carry(message.tag, words.collect());
            }
        }
        panic!("messages without end, which would stop the server");
    }

    fn carry(&mut self, tag: Tag, words: Vec<String>) {
        let node = self.nodes[tag.node];
        let overdue = Report::Overdue(Sent::Unknown("timed out".to_owned()));
        let took = match node {
            Dead => return self.report(0, tag, Report::Final(Sent::Failed("refused".to_owned()))),
            Frozen => return self.report(self.timeout, tag, overdue),
            Login(at) if self.now < at => {
                let overdue = Report::Overdue(Sent::Failed("timed out".to_owned()));
                self.report(0, tag, overdue);
                return self.report(at - self.now, tag, Report::Unsent);
            }
            Disk(_) if words[1] == "STATUS" => 0,
            Login(_) => 0,
            Yes(took) | Behind(took) | No(took) | Disk(took) => took,
        };
        let reply = Sent::Replied(self.reply(tag.node, &words));
        self.sent[tag.node].push(words);
        if took < self.timeout {
            self.report(took, tag, Report::Final(reply));
        } else {
            self.report(self.timeout, tag, overdue);
            self.report(took, tag, Report::Late(reply, took * 1_000));
        }
    }

    fn reply(&self, node: usize, words: &[String]) -> Value {
        let text = |text: &str| Value::BulkString(text.into());
        let time = self.clocks().1.0.cast_signed();
        match (words[1].as_str(), self.nodes[node]) {
            ("STATUS", _) => Value::Array(vec![Value::Int(time), text(&node.to_string())]),
            ("VOTE", No(_)) => Value::Nil,
            ("VOTE", Behind(_)) => Value::Int(1),
            ("VOTE", _) => text(&words[5]),
            ("SETTLE", _) => text(&words[7]),
            ("EXTEND" | "END", No(_)) => Value::Int(0),
            ("EXTEND", _) => Value::Array(vec![Value::Int(5), Value::Int(7), text("exclusive")]),
            ("END" | "UNVOTE", _) => Value::Int(7),
            (_, node) => Value::Map(vec![
                (
                    text("state"),
                    text(if matches!(node, No(_)) {
                        "free"
                    } else {
                        "held"
                    }),
                ),
                (text("owners"), Value::Map(Vec::new())),
                (text("ttl"), Value::Int(9)),
            ]),
        }
    }

    fn report(&mut self, after: u64, tag: Tag, report: Report) {
        self.reports
            .entry(self.now + after)
            .or_default()
            .push((tag, report));
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            self.turn();
        }
    }

    /// Runs a request, and returns its outcome and its duration.
    fn submit(&mut self, task: Task) -> (&'static str, u64) {
        self.requests += 1;
        let (number, start, (now, wall)) = (Number(self.requests), self.now, self.clocks());
        self.coordinator
            .submit(number, Job::new(b"k", b"o", task), now, wall);
        self.turn();
        let done = loop {
            if let Some(done) = self.coordinator.take_done().pop() {
                break done;
            }
            assert!(self.now < start + 20_000, "no answer");
            self.pass(1);
        };
        self.coordinator.reply_delivered(number);
        let told = match done.result {
            Finished::Round(
                Outcome::Acquired { .. } | Outcome::Renewed { .. } | Outcome::Released,
                _,
            ) => "yes",
            Finished::Round(Outcome::NoQuorum(_), _) => "no quorum",
            Finished::Info { infos, nodes, .. } => match state(&infos, nodes) {
                State::Held(_) => "yes",
                State::Free => "no",
                State::Unknown => "no quorum",
            },
            _ => "no",
        };
        (told, self.now - start)
    }

    fn slow_nodes(&self) -> usize {
        self.coordinator.health().slow(self.clocks().0)
    }

    /// The last command of this name that has reached a node.
    fn last(&self, node: usize, name: &str) -> Option<&[String]> {
        let found = self.sent[node].iter().rfind(|words| words[1] == name);
        found.map(Vec::as_slice)
    }
}

fn ttl() -> Ttl {
    Ttl::from_millis(30_000).expect("a ttl")
}

fn acquire() -> Task {
    Task::Acquire {
        ttl: ttl(),
        timeout: None,
    }
}

/// An acquire with `BLOCK 1`, which is not retried if its first round takes a millisecond or more.
fn one_round() -> Task {
    let timeout = Some(Timeout::Millis(1.try_into().expect("not 0")));
    Task::Acquire {
        ttl: ttl(),
        timeout,
    }
}

fn renew() -> Task {
    Task::Renew {
        ttl: ttl(),
        token: None,
    }
}

const RELEASE: Task = Task::Release { token: None };

#[test]
fn replies_after_node_timeout_count_until_a_majority_has_replied() {
    for nodes in [
        [Yes(0), Yes(500), Yes(550)],
        [Yes(500), Yes(500), Yes(500)],
        [Yes(0), Yes(500), Dead],
        [Yes(0), Yes(500), Frozen],
    ] {
        let mut play = Play::new(nodes);
        for _ in 0..5 {
            assert_eq!(play.submit(acquire()), ("yes", 500));
            assert_eq!(play.submit(renew()), ("yes", 500));
            assert_eq!(play.submit(Task::Info).0, "yes");
            assert_eq!(play.submit(RELEASE), ("yes", 500));
            play.pass(1_700);
        }
        assert!(play.coordinator.health().voting() >= 2);
        assert!(play.coordinator.is_idle() && play.coordinator.next_wakeup().is_none());
    }
}

#[test]
fn a_round_ends_one_timeout_after_a_majority_has_answered() {
    let ask = |third| Play::new([Yes(0), No(500), third]).submit(one_round());
    assert_eq!(ask(Yes(599)), ("yes", 599));
    assert_eq!(ask(Yes(601)), ("no", 600));
    assert_eq!(ask(Frozen), ("no", 600));
}

#[test]
fn noquorum_comes_without_extra_wait_when_nodes_are_down_or_known_silent() {
    for task in [acquire(), renew(), RELEASE, Task::Info] {
        assert_eq!(
            Play::new([Yes(0), Dead, Dead]).submit(task),
            ("no quorum", 0)
        );
        let mut play = Play::new([Yes(0), Frozen, Frozen]);
        assert_eq!(play.submit(task), ("no quorum", LONGEST));
        assert_eq!(play.submit(task), ("no quorum", TIMEOUT));

        let mut idle = Play::new([Yes(0), Dead, Frozen]);
        idle.pass(LONGEST);
        assert_eq!(idle.submit(task), ("no quorum", TIMEOUT));
        idle.nodes[2] = Yes(500);
        idle.pass(2_000);
        assert_eq!(idle.submit(task), ("yes", 500));
    }
}

#[test]
fn round_waits_for_the_whole_of_a_five_second_node_timeout() {
    let mut play = Play::with_timeout([Yes(0), Yes(4_000), Frozen], 5_000);
    assert_eq!(play.submit(renew()), ("yes", 4_000));
    play.nodes[1] = Frozen;
    assert_eq!(play.submit(renew()), ("no quorum", 5_000));
}

#[test]
fn slow_minority_delays_a_split_vote_by_at_most_one_node_timeout() {
    for third in [Yes(500), Disk(500), Frozen] {
        let mut play = Play::new([Yes(30), Yes(30), third]);
        assert_eq!(play.submit(renew()), ("yes", 30));
        play.pass(500);
        play.nodes[1] = No(30);
        for _ in 0..5 {
            assert_eq!(play.submit(one_round()), ("no", TIMEOUT));
            assert_eq!(play.submit(RELEASE), ("no quorum", TIMEOUT));
        }
    }
    let mut play = Play::new([Yes(30), No(30), Login(10_000)]);
    play.pass(1_000);
    assert_eq!(play.submit(one_round()), ("no", 30));
}

/// Nodes 1 and 2 have slow disks, and the lock is on nodes 0 and 2. Node 1 has lost the lock, and refuses at once
/// because it has nothing to write. So a majority (nodes 0 and 1) replies quickly, but with only one confirmation. Each
/// request must keep waiting for node 2, and then succeed.
#[test]
fn renew_info_and_release_wait_for_slow_node_needed_for_majority() {
    let mut play = Play::new([Yes(0), Disk(500), Disk(500)]);
    assert_eq!(play.submit(acquire()), ("yes", 500));
    play.nodes[1] = No(0);
    for task in [renew(), Task::Info, renew(), RELEASE] {
        assert_eq!(play.submit(task), ("yes", 500));
    }
}

#[test]
fn a_renewal_waits_for_one_slow_node_only_if_its_vote_decides() {
    let mut play = Play::new([Yes(0), No(0), Disk(500)]);
    assert_eq!(play.submit(renew()), ("no quorum", TIMEOUT));
    play.pass(500);
    assert_eq!(play.submit(renew()), ("yes", 500));
    play.nodes[1] = Yes(0);
    assert_eq!(play.submit(renew()), ("yes", 0));
    play.nodes = [No(0), No(0), Disk(500)];
    assert_eq!(play.submit(renew()), ("no", 0));
}

#[test]
fn renewal_but_not_release_waits_longer_for_a_frozen_node_that_was_slow_before() {
    for (before, renewal) in [(Yes(0), TIMEOUT), (Disk(500), LONGEST)] {
        let mut play = Play::new([Yes(0), Yes(0), before]);
        play.submit(renew());
        play.pass(500);
        play.nodes = [Yes(0), No(0), Frozen];
        assert_eq!(play.submit(RELEASE), ("no quorum", TIMEOUT));
        assert_eq!(play.submit(renew()), ("no quorum", renewal));
        assert_eq!(play.submit(renew()), ("no quorum", TIMEOUT));
    }
}

#[test]
fn acquire_succeeds_when_slow_node_needs_second_round_trip_to_store_token() {
    let mut play = Play::new([Yes(0), Behind(500), No(400)]);
    assert_eq!(play.submit(acquire()), ("yes", 1_000));
}

#[test]
fn no_vote_is_sent_to_nodes_too_slow_to_reply_within_a_round() {
    let mut play = Play::new([Yes(2_500); 3]);
    play.pass(3_000);
    for _ in 0..50 {
        assert_eq!(play.submit(acquire()), ("no quorum", TIMEOUT));
    }
    assert_eq!(play.last(0, "VOTE"), None);
    assert_eq!(play.coordinator.health().voting(), 0);
}

#[test]
fn message_delayed_by_login_is_sent_only_while_its_round_is_undecided() {
    let mut play = Play::new([Yes(0), Login(700), Login(750)]);
    assert_eq!(play.submit(RELEASE), ("yes", 700));
    play.pass(1_000);
    assert_eq!(play.last(2, "END"), None);
    assert_eq!(
        Play::new([Yes(0), Login(700), Dead]).submit(Task::Info),
        ("yes", 700)
    );
}

/// A release that was held up by a slow login is not sent once its client has disconnected. The client may since have
/// released and reacquired the lock through another coordinator, and the old release would end that new hold.
#[test]
fn release_delayed_by_login_is_dropped_after_its_client_disconnects() {
    let mut play = Play::new([Yes(0), Login(700), Login(700)]);
    let (now, wall) = play.clocks();
    play.coordinator
        .submit(Number(0), Job::new(b"k", b"o", RELEASE), now, wall);
    play.pass(500);
    play.coordinator.client_gone(Number(0), play.clocks().0);
    play.pass(1_000);
    assert_eq!(play.last(1, "END"), None);
}

#[test]
fn acquire_gets_noquorum_when_login_hangs_on_a_majority() {
    let mut play = Play::new([Yes(0), Login(60_000), Login(60_000)]);
    assert_eq!(play.submit(acquire()), ("no quorum", LONGEST));
    assert_eq!(play.submit(acquire()), ("no quorum", 0));
}

#[test]
fn rounds_end_within_two_seconds_and_leak_no_state_under_random_node_faults() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut play = Play::new([Yes(0); 3]);
    for _ in 0..400 {
        let ms = [0, 50, 150, 700, 1_850, 2_500][random.usize(..6)];
        let kinds = [
            Yes(ms),
            Behind(ms),
            No(ms),
            Disk(ms),
            Login(play.now + 2 * ms),
            Frozen,
            Dead,
        ];
        play.nodes[random.usize(..3)] = kinds[random.usize(..kinds.len())];
        let task = [one_round(), renew(), RELEASE, Task::Info][random.usize(..4)];
        let (_, took) = play.submit(task);
        // Allow 1 ms extra for `one_round()`, which is an acquire with `BLOCK 1`. If its first round fails at once, a
        // second round starts 1 ms later, and can take the full time.
        assert!(took <= LONGEST + TIMEOUT + 1, "{task:?} took {took} ms");
    }
    play.pass(6_000);
    assert!(play.coordinator.is_idle() && play.coordinator.next_wakeup().is_none());
}

/// Node 0 is slow and grants the lock, node 1 is slow and refuses it, and node 2 is down. A majority replies, so a
/// waiter must time out with nil rather than `NOQUORUM`.
///
/// The waiter's periodic retries send node 0 an `UNVOTE` right behind the `VOTE`. If the timeout of that `UNVOTE` were
/// mistaken for a failed vote, only one valid reply would be left, and the round would end with `NOQUORUM`.
#[test]
fn blocking_acquire_times_out_with_nil_not_noquorum_when_slow_nodes_disagree() {
    for block in (400..1_500).step_by(50) {
        let mut play = Play::new([Yes(300), No(300), Dead]);
        let timeout = Some(Timeout::Millis(block.try_into().expect("not 0")));
        let ttl = ttl();
        assert_eq!(
            play.submit(Task::Acquire { ttl, timeout }).0,
            "no",
            "{block}"
        );
    }
}

#[test]
fn nodes_are_asked_to_keep_a_waiter_queued_longer_only_if_the_majority_is_slow() {
    for (second, keep) in [(Disk(500), "1100:"), (Disk(0), "100:")] {
        let mut play = Play::new([Yes(0), second, Disk(500)]);
        play.submit(renew());
        play.pass(500);
        play.submit(one_round());
        let place = play.last(0, "VOTE").and_then(<[_]>::last).expect("a vote");
        assert!(place.starts_with(keep), "{place}");
    }
}

#[test]
fn node_counts_as_slow_after_late_vote_until_timely_votes_or_a_minute_pass() {
    let mut play = Play::new([Yes(0), Disk(200), Disk(200)]);
    play.pass(3_000);
    assert_eq!(play.slow_nodes(), 0);
    play.submit(renew());
    assert_eq!(
        (play.slow_nodes(), play.coordinator.take_slow_votes()),
        (2, 2)
    );
    play.nodes = [Yes(0), Yes(0), No(0)];
    for slow in [2, 2, 2, 1, 1] {
        play.submit(renew());
        assert_eq!(play.slow_nodes(), slow);
    }
    play.pass(60_000);
    assert_eq!(
        (play.slow_nodes(), play.coordinator.take_slow_votes()),
        (0, 0)
    );
}
