//! Tests of [`Link`] over real sockets, with the test acting as the node.

use crate::link::{DISCARDED, Host, Link, Login, Outbound, Report, Sent};
use crate::settings::{Address, Settings};
use lock::time::MonotonicMicros;
use quorum::latency::LONGEST_WAIT;
use redis::{Value, cmd};
use std::assert_matches;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::RawFd;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long a test waits before it fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The node timeout, in simulated microseconds.
const TIMEOUT: u64 = 100_000;

const HELLO: &str = "*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n";
const HELLO_AUTH: &str =
    "*5\r\n$5\r\nHELLO\r\n$1\r\n3\r\n$4\r\nAUTH\r\n$7\r\ndefault\r\n$6\r\nsecret\r\n";
const SUBSCRIBE: &str = "*2\r\n$9\r\nSUBSCRIBE\r\n$1\r\nc\r\n";

/// A fake event loop that records the registered descriptors.
#[derive(Default)]
struct Watched(RefCell<BTreeMap<RawFd, bool>>);

impl Host for Watched {
    fn watch(&self, fd: RawFd, writes: bool) -> io::Result<()> {
        self.0.borrow_mut().insert(fd, writes);
        Ok(())
    }

    fn forget(&self, fd: RawFd) {
        assert!(self.0.borrow_mut().remove(&fd).is_some());
    }
}

/// A link and the listener of its fake node. The test advances time explicitly.
struct Play {
    link: Link<u32>,
    host: Rc<Watched>,
    listener: TcpListener,
    now: MonotonicMicros,
    /// The result in the first report (`Final` or `Overdue`) on each request, with the request's tag.
    replies: Vec<(u32, Sent)>,
    /// The follow-up report (`Late` or `Unsent`) on each overdue request.
    late: Vec<(u32, Report)>,
}

impl Play {
    fn new(host: &str, password: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let watched = Rc::<Watched>::default();
        let settings = Settings {
            node_timeout_ms: TIMEOUT / 1_000,
            password: password.to_owned(),
            ..Settings::default()
        };
        let address = Address {
            host: host.to_owned(),
            port: listener.local_addr().expect("an address").port(),
        };
        let login = Rc::new(Login::new(&settings, b"c"));
        Self {
            link: Link::new(address, login, Rc::clone(&watched) as Rc<dyn Host>),
            host: watched,
            listener,
            now: MonotonicMicros(1_000_000),
            replies: Vec::new(),
            late: Vec::new(),
        }
    }

    fn send(&mut self, tag: u32, may_repeat: bool) {
        let command = Rc::new(cmd("PING").arg(tag).clone());
        let request = Outbound {
            tag,
            command,
            may_repeat,
        };
        self.link.send(request, self.now);
        self.turn();
    }

    /// Runs one iteration of the event loop, and collects the link's reports.
    fn turn(&mut self) {
        self.link.flush(self.now);
        self.link.ready(self.now);
        self.link.flush(self.now);
        for (tag, report) in self.link.take_reports() {
            match report {
                Report::Final(sent) | Report::Overdue(sent) => self.replies.push((tag, sent)),
                report => self.late.push((tag, report)),
            }
        }
    }

    fn pass(&mut self, micros: u64) {
        self.now = MonotonicMicros(self.now.0 + micros);
        self.link.run_timers(self.now);
        self.turn();
    }

    fn turn_until<T>(&mut self, what: &str, mut done: impl FnMut(&mut Self) -> Option<T>) -> T {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            self.turn();
            if let Some(done) = done(self) {
                return done;
            }
            assert!(Instant::now() < deadline, "no {what}");
            std::thread::yield_now();
        }
    }

    /// Accepts the link's next connection, and returns the node's end of it.
    fn accept(&mut self) -> TcpStream {
        self.listener.set_nonblocking(true).expect("a mode");
        let (stream, _) = self.turn_until("connection", |play| play.listener.accept().ok());
        stream.set_nonblocking(true).expect("a mode");
        stream
    }

    /// Asserts that the node receives `text` next.
    fn expect(&mut self, stream: &mut TcpStream, text: &str) {
        let mut read = Vec::new();
        self.turn_until(text, |_| {
            let mut byte = [0; 1];
            if stream.read(&mut byte).is_ok_and(|count| count == 1) {
                read.push(byte[0]);
            }
            (read.len() == text.len()).then_some(())
        });
        assert_eq!(String::from_utf8_lossy(&read), text);
    }

    /// Accepts a connection and completes its handshake.
    fn logged_in(&mut self) -> TcpStream {
        let mut stream = self.accept();
        self.expect(&mut stream, &format!("{HELLO}{SUBSCRIBE}"));
        let replies = b"%1\r\n$2\r\nid\r\n:5\r\n>3\r\n+subscribe\r\n+c\r\n:1\r\n";
        stream.write_all(replies).expect("answers");
        stream
    }

    fn wait_for(&mut self, count: usize) -> &[(u32, Sent)] {
        self.turn_until("answers", |play| {
            (play.replies.len() >= count).then_some(())
        });
        assert_eq!(self.replies.len(), count, "{:?}", self.replies);
        &self.replies
    }

    /// Runs one iteration of the event loop, and returns true if the link has still not reported on any request.
    fn is_silent(&mut self) -> bool {
        self.turn();
        self.replies.is_empty()
    }
}

fn ping(tag: u32) -> String {
    format!("*2\r\n$4\r\nPING\r\n$1\r\n{tag}\r\n")
}

fn int(value: i64) -> Sent {
    Sent::Replied(Value::Int(value))
}

fn failed(reason: &str) -> Sent {
    Sent::Failed(reason.to_owned())
}

#[test]
fn replies_read_byte_by_byte_are_matched_to_their_requests() {
    let mut play = Play::new("127.0.0.1", "");
    assert!(
        play.host.0.borrow().is_empty(),
        "nothing is connected before the first request"
    );
    play.send(1, true);
    play.send(2, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &(ping(1) + &ping(2)));
    for byte in b":11\r\n*2\r\n$3\r\na\r\n\r\n$-1\r\n" {
        node.write_all(&[*byte]).expect("a byte");
        play.turn();
    }
    let list = Value::Array(vec![Value::BulkString(b"a\r\n".to_vec()), Value::Nil]);
    assert_eq!(play.wait_for(2), [(1, int(11)), (2, Sent::Replied(list))]);
    play.send(3, true);
    play.expect(&mut node, &ping(3));
    node.write_all(b"-ERR a reason\r\n").expect("an answer");
    assert_eq!(play.wait_for(3)[2], (3, failed("ERR a reason")));
}

#[test]
fn wrong_or_missing_password_fails_requests_with_the_auth_error() {
    let mut play = Play::new("127.0.0.1", "secret");
    play.send(1, true);
    let mut node = play.accept();
    play.expect(&mut node, &format!("{HELLO_AUTH}{SUBSCRIBE}"));
    node.write_all(b"-WRONGPASS no\r\n-NOAUTH no\r\n")
        .expect("answers");
    assert_eq!(play.wait_for(1), [(1, failed("WRONGPASS no"))]);

    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.accept();
    play.expect(&mut node, &format!("{HELLO}{SUBSCRIBE}"));
    node.write_all(b"-NOAUTH Authentication required.\r\n")
        .expect("an answer");
    assert_eq!(
        play.wait_for(1),
        [(1, failed("NOAUTH Authentication required."))]
    );
}

#[test]
fn requests_succeed_when_subscribe_gets_noperm() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.accept();
    play.expect(&mut node, &format!("{HELLO}{SUBSCRIBE}"));
    node.write_all(b"%0\r\n-NOPERM no\r\n").expect("answers");
    play.expect(&mut node, &ping(1));
    node.write_all(b":1\r\n").expect("an answer");
    assert_eq!(play.wait_for(1), [(1, int(1))]);
}

#[test]
fn pubsub_message_is_not_mistaken_for_a_reply() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    node.write_all(b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n:1\r\n")
        .expect("a message and an answer");
    assert_eq!(play.wait_for(1), [(1, int(1))]);
    assert_eq!(play.link.take_messages(), [b"hi".to_vec()]);
}

/// A flood of messages from a node is read over several event loop iterations, so the server can serve its clients in
/// between.
#[test]
fn message_flood_is_read_over_several_event_loop_iterations() {
    const MESSAGE: &[u8] = b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n";
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    let flood = MESSAGE.repeat(1_000);
    let mut sent = 0;
    while let Ok(count) = node.write(&flood[sent % flood.len()..]) {
        sent += count;
    }
    let all = sent / MESSAGE.len();
    play.turn();
    let mut read = play.link.take_messages().len();
    assert!(read < all, "{read} of {all}");
    assert!(play.link.next_wakeup() < Some(play.now));
    // Parsing it all takes seconds in a debug build, so each batch has its own deadline.
    while read < all {
        read += play.turn_until("rest", |play| {
            Some(play.link.take_messages().len()).filter(|&count| count > 0)
        });
    }
    assert_eq!(read, all);
}

#[test]
fn oversized_reply_is_abandoned_and_its_request_reported_unknown() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, false);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    node.write_all(b"$1000000000\r\n").expect("a beginning");
    let mut sent = 0;
    play.turn_until("end", |play| {
        sent += node.write(&[b'x'; 1 << 13]).unwrap_or(0);
        assert!(sent < 100_000_000, "all of it is read");
        (!play.replies.is_empty()).then_some(())
    });
    assert_matches!(play.replies[..], [(1, Sent::Unknown(_))]);
}

#[test]
fn reconnect_resends_only_unanswered_requests_marked_may_repeat() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    play.send(2, false);
    play.send(3, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &(ping(1) + &ping(2) + &ping(3)));
    node.write_all(b":1\r\n").expect("an answer");
    play.wait_for(1);
    drop(node);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(3));
    node.write_all(b":3\r\n").expect("an answer");
    let replies = play.wait_for(3);
    assert_matches!(replies[1], (2, Sent::Unknown(_)), "{replies:?}");
    assert_eq!(replies[2], (3, int(3)));
}

#[test]
fn reconnect_backs_off_after_node_closes_two_connections() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    drop(play.logged_in());
    // The node has closed the first connection. The link reconnects at once, since that connection may just have been
    // stale. When the node closes the second one too, the link must wait before it tries again.
    drop(play.logged_in());
    play.turn_until("end", |play| play.link.fd().is_none().then_some(()));
    for _ in 0..100 {
        play.turn();
        assert!(play.listener.accept().is_err());
    }
    play.pass(50_000);
    drop(play.accept());
}

#[test]
fn refused_connection_fails_requests_until_node_listens_again() {
    let mut play = Play::new("127.0.0.1", "");
    let port = play.listener.local_addr().expect("an address");
    play.listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    play.send(1, true);
    let replies = play.wait_for(1);
    assert_matches!(&replies[0], (1, Sent::Failed(reason)) if reason.contains("refused"),
        "{replies:?}"
    );
    // The node keeps refusing connections, so the reconnect backoff grows. Each request must still get a result, either
    // at once or when the next connection attempt fails.
    for tag in 2..9 {
        let before = play.replies.len();
        play.send(tag, true);
        play.pass(1_000_000);
        play.wait_for(before + 1);
    }
    play.listener = TcpListener::bind(port).expect("the port again");
    play.pass(1_000_000);
    play.send(9, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(9));
}

#[test]
fn timed_out_request_is_reported_overdue_and_later_with_its_result() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    play.pass(TIMEOUT - 1);
    play.send(2, true);
    assert!(play.is_silent());
    play.pass(1);
    assert_eq!(
        play.wait_for(1),
        [(1, Sent::Unknown("timed out".to_owned()))]
    );
    node.write_all(b":1\r\n:2\r\n").expect("answers");
    assert_eq!(play.wait_for(2)[1], (2, int(2)));
    assert_eq!(play.late, [(1, Report::Late(int(1), TIMEOUT))]);

    play.send(3, true);
    play.pass(TIMEOUT);
    drop(node);
    play.turn_until("end", |play| (play.late.len() == 2).then_some(()));
    assert_matches!(play.late[1], (3, Report::Late(Sent::Unknown(_), _)));
}

#[test]
fn stalled_connection_is_closed_after_ten_seconds_and_reopened() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    play.pass(TIMEOUT);
    play.pass(9_999_999);
    assert!(play.link.fd().is_some());
    play.pass(1);
    assert!(play.link.fd().is_none());
    play.send(2, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(2));
}

/// A stalled connection is reset if a `VOTE` is unanswered, and closed normally otherwise. After a normal close, TCP
/// still delivers what was sent, which is wanted for releases but not for votes.
#[test]
fn a_stalled_connection_is_reset_only_if_a_vote_is_outstanding() {
    for (messages, expected) in [
        (["END", "VOTE", "END"], Err(io::ErrorKind::ConnectionReset)),
        (["VOTE", "END", "UNVOTE"], Ok(())),
    ] {
        let mut play = Play::new("127.0.0.1", "");
        for (tag, message) in (1..).zip(messages) {
            let request = Outbound {
                tag,
                command: Rc::new(cmd("LOCK.NODE").arg(message).clone()),
                may_repeat: true,
            };
            play.link.send(request, play.now);
        }
        let mut node = play.logged_in();
        play.expect(&mut node, "*2");
        node.write_all(b":1\r\n").expect("a reply");
        play.turn_until("reply", |play| play.replies.pop());
        play.pass(TIMEOUT);
        play.pass(10_000_000);
        let closed = play.turn_until("close", |_| match node.read_to_end(&mut Vec::new()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            read => Some(read.map(drop).map_err(|error| error.kind())),
        });
        assert_eq!(closed, expected, "{messages:?}");
        let reason = expected.map_or(DISCARDED, |()| "timed out");
        let report = Report::Late(Sent::Unknown(reason.to_owned()), TIMEOUT + 10_000_000);
        assert_eq!(play.late, [(2, report.clone()), (3, report)]);
    }
}

#[test]
fn unanswered_login_fails_the_request_and_later_closes_the_connection() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.accept();
    play.expect(&mut node, &format!("{HELLO}{SUBSCRIBE}"));
    play.pass(TIMEOUT - 1);
    assert!(play.is_silent());
    play.pass(1);
    assert_matches!(play.wait_for(1)[0], (1, Sent::Failed(_)));
    play.pass(LONGEST_WAIT - 1);
    assert!(play.link.fd().is_some() && play.late.is_empty());
    assert_eq!(play.link.next_wakeup(), None, "a timer keeps the module");
    play.pass(1);
    assert!(play.link.fd().is_none());
    assert_matches!(play.late[..], [(1, Report::Late(Sent::Unknown(_), _))]);
}

#[test]
fn requests_that_time_out_during_slow_login_are_reported_unsent() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.accept();
    play.expect(&mut node, &format!("{HELLO}{SUBSCRIBE}"));
    play.pass(TIMEOUT);
    play.send(2, false);
    assert_eq!(play.replies, [1, 2].map(|tag| (tag, failed("timed out"))));
    play.pass(LONGEST_WAIT - 1);
    node.write_all(b"%0\r\n-NOPERM no\r\n").expect("answers");
    play.turn_until("login", |play| (!play.late.is_empty()).then_some(()));
    assert_eq!(play.late, [1, 2].map(|tag| (tag, Report::Unsent)));
    play.send(3, true);
    play.expect(&mut node, &ping(3));
}

#[test]
fn login_time_counts_against_request_timeout_only_for_a_resend() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let log_in_slowly = |play: &mut Play| {
        let mut node = play.accept();
        play.expect(&mut node, &format!("{HELLO}{SUBSCRIBE}"));
        play.pass(TIMEOUT / 2);
        node.write_all(b"%0\r\n-NOPERM no\r\n").expect("answers");
        play.expect(&mut node, &ping(1));
        node
    };
    drop(log_in_slowly(&mut play));
    let _node = log_in_slowly(&mut play);
    play.pass(TIMEOUT / 2 - 1);
    assert!(play.is_silent());
    play.pass(1);
    assert_matches!(play.wait_for(1)[0], (1, Sent::Unknown(_)));
}

#[test]
fn unsolicited_or_malformed_reply_closes_the_connection() {
    for garbage in [&b":1\r\n:2\r\n"[..], b"!\r\n", b"$x\r\n"] {
        let mut play = Play::new("127.0.0.1", "");
        play.send(1, false);
        let mut node = play.logged_in();
        play.expect(&mut node, &ping(1));
        node.write_all(garbage).expect("bytes");
        play.turn_until("end", |play| play.link.fd().is_none().then_some(()));
        assert_eq!(play.replies.len(), 1);
    }
}

#[test]
fn link_resolves_host_name_and_connects() {
    let mut play = Play::new("localhost", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
}

#[test]
fn dropping_link_unregisters_its_socket_from_the_event_loop() {
    let mut play = Play::new("127.0.0.1", "");
    play.send(1, true);
    let mut node = play.logged_in();
    play.expect(&mut node, &ping(1));
    let fd = play.link.fd().expect("a connection");
    assert_eq!(*play.host.0.borrow(), BTreeMap::from([(fd, false)]));
    let Play { link, host, .. } = play;
    drop(link);
    assert!(host.0.borrow().is_empty());
}
