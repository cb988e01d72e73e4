//! An open connection: requests go out one after another, and their answers come back in the same order.

use super::super::transport::Transport;
use super::aliases::alias_of;
use super::host::Socket;
use super::login::Login;
use super::{Outbound, Report, Sent, TIMED_OUT};
use lock::time::SteadyMicros;
use quorum::pace::LONGEST_WAIT;
use redis::{Parser, Value};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};

/// A connection is closed when an answer is late by so many microseconds. Otherwise, requests to a node that is stopped
/// would pile up.
const STALLED_AFTER: u64 = 10_000_000;

/// How many bytes are read in one turn of the event loop. A node that sends without end keeps the server busy for no
/// longer than that takes.
const READ_AT_ONCE: usize = 1 << 17;

/// The longest answer, in bytes. That of `LOCK.INFO` has a tenth of it at most.
const MAX_ANSWER: usize = 1 << 20;

/// A request whose answer has not come.
pub(super) struct Unanswered<T> {
    pub(super) request: Outbound<T>,
    pub(super) due: SteadyMicros,
    pub(super) was_sent: bool,
    /// The error with which the node rejected the first of the command's two names.
    pub(super) rejection: Option<String>,
    /// Whether it was last sent under its deprecated name.
    pub(super) is_alias: bool,
}

impl<T> Unanswered<T> {
    /// What it comes to if it gets no answer.
    pub(super) fn without_answer(&self, reason: &str) -> Sent {
        if self.was_sent {
            Sent::Unknown(reason.to_owned())
        } else {
            Sent::Failed(reason.to_owned())
        }
    }
}

/// What the next answer belongs to.
pub(super) enum Expected<T> {
    /// `HELLO`, which says whether the node lets this server in.
    Login(SteadyMicros),
    /// `SUBSCRIBE`. A user that has no right to it gets an error, and goes without calls.
    Subscription(SteadyMicros),
    Request(Unanswered<T>),
    /// An overdue request, or `SUBSCRIBE`.
    Late(Option<T>, SteadyMicros),
}

impl<T> Expected<T> {
    /// When the answer should have come.
    fn due(&self) -> SteadyMicros {
        match self {
            Self::Login(due) | Self::Subscription(due) | Self::Late(_, due) => *due,
            Self::Request(request) => request.due,
        }
    }
}

/// See the [module](self).
#[expect(clippy::struct_excessive_bools, reason = "each is a fact by itself")]
pub(super) struct Open<T> {
    pub(super) socket: Socket,
    /// Whether requests are sent under their deprecated names.
    pub(super) uses_aliases: bool,
    /// Whether the node has confirmed `SUBSCRIBE`.
    pub(super) is_subscribed: bool,
    /// Whether the next answer is that of an `AUTH` that may fail.
    pub(super) skips_answer: bool,
    parser: Parser,
    /// What is still to be written, from `written` on.
    out: Vec<u8>,
    written: usize,
    /// What the next answers belong to, in order.
    pub(super) expected: VecDeque<Expected<T>>,
    /// How many answers are late. They are the first ones, since every request has the same time.
    late: usize,
    /// Whether everything has been read that had arrived when the event loop reported the connection.
    is_drained: bool,
    /// How many more bytes are read in this turn.
    left: usize,
    /// How many bytes of an answer have been read that has not arrived in full.
    unfinished: usize,
}

impl<T: Copy> Open<T> {
    /// Logs in, which is due at `until`.
    pub(super) fn new(socket: Socket, login: &Login, until: SteadyMicros) -> Self {
        Self {
            socket,
            uses_aliases: false,
            is_subscribed: false,
            skips_answer: login.tries_user,
            parser: Parser::new(),
            out: login.commands.clone(),
            written: 0,
            expected: [Expected::Login(until), Expected::Subscription(until)].into(),
            late: 0,
            is_drained: false,
            left: READ_AT_ONCE,
            unfinished: 0,
        }
    }

    pub(super) fn is_logged_in(&self) -> bool {
        self.login_due().is_none()
    }

    /// When the node's answer to the login is due, if it has not come yet.
    pub(super) fn login_due(&self) -> Option<SteadyMicros> {
        match self.expected.front()? {
            Expected::Login(due) => Some(*due),
            _ => None,
        }
    }

    /// Queues a request to be written.
    pub(super) fn post(&mut self, request: Unanswered<T>) {
        let command = &request.request.command;
        let alias = self.uses_aliases.then(|| alias_of(command)).flatten();
        alias
            .as_ref()
            .unwrap_or(command)
            .write_packed_command(&mut self.out);
        self.expected.push_back(Expected::Request(Unanswered {
            was_sent: true,
            is_alias: alias.is_some(),
            ..request
        }));
    }

    /// Writes as much as the connection takes.
    pub(super) fn write(&mut self) -> io::Result<()> {
        let transport = &mut self.socket.transport;
        while let Some(rest @ [_, ..]) = self.out.get(self.written..) {
            match transport.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        if self.written >= self.out.len() {
            self.out.clear();
            self.written = 0;
        }
        if transport.wants_write() {
            match transport.flush() {
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
        let writes =
            (!self.out.is_empty() && !transport.is_handshaking()) || transport.wants_write();
        self.socket.watch(writes)
    }

    /// The event loop has reported the connection: there may be something to read.
    pub(super) fn is_readable(&mut self) {
        self.is_drained = false;
        self.left = READ_AT_ONCE;
    }

    /// Reads the next answer or message. `None` when it has not arrived, or enough has been read in this turn.
    pub(super) fn next_value(&mut self) -> io::Result<Option<Value>> {
        let before = self.left;
        let mut source = Source {
            transport: &mut self.socket.transport,
            is_drained: &mut self.is_drained,
            left: &mut self.left,
            error: None,
        };
        match (self.parser.parse_value(&mut source), source.error) {
            (Ok(value), _) => {
                self.unfinished = 0;
                Ok(Some(value))
            }
            (Err(_), Some(error)) if error.kind() == ErrorKind::WouldBlock => {
                self.unfinished += before - self.left;
                if self.unfinished > MAX_ANSWER {
                    return Err(ErrorKind::InvalidData.into());
                }
                Ok(None)
            }
            (Err(_), Some(error)) => Err(error),
            (Err(error), None) => Err(io::Error::other(error)),
        }
    }

    /// What the answer belongs to that has just been read.
    pub(super) fn next_expected(&mut self) -> Option<Expected<T>> {
        let expected = self.expected.pop_front();
        if let Some(Expected::Late(..)) = expected {
            self.late = self.late.saturating_sub(1);
        }
        expected
    }

    /// Reports the requests whose answers have become overdue.
    pub(super) fn report_overdue(&mut self, now: SteadyMicros, reports: &mut Vec<(T, Report)>) {
        while let Some(expected) = self.expected.get_mut(self.late)
            && let due = expected.due()
            && due <= now
            && !matches!(expected, Expected::Login(_))
        {
            let tag = match expected {
                Expected::Request(late) => Some(late.request.tag),
                _ => None,
            };
            *expected = Expected::Late(tag, due);
            let report = || Report::Overdue(Sent::Unknown(TIMED_OUT.to_owned()));
            reports.extend(tag.map(|tag| (tag, report())));
            self.late += 1;
        }
    }

    /// Whether the node has been silent for so long that the connection is of no use.
    pub(super) fn is_stalled(&self, now: SteadyMicros) -> bool {
        match self.expected.front() {
            Some(Expected::Login(due)) => at_the_latest(*due) <= now,
            Some(expected) => expected.due().0.saturating_add(STALLED_AFTER) <= now.0,
            None => false,
        }
    }

    /// When the next answer is late, or at once if there may be more to read.
    pub(super) fn next_wakeup(&self) -> Option<SteadyMicros> {
        if self.left == 0 {
            return Some(SteadyMicros(0));
        }
        let next = self.expected.get(self.late).map(Expected::due);
        next.filter(|_| self.is_logged_in())
    }
}

/// When a step of connecting that is due at this moment is given up. A node that is slow but gets votes counted must
/// also be connected to.
pub(super) fn at_the_latest(due: SteadyMicros) -> SteadyMicros {
    SteadyMicros(due.0.saturating_add(LONGEST_WAIT))
}

/// Where the parser reads from. It keeps the error that reading ended with, because the parser replaces it by another.
struct Source<'t> {
    transport: &'t mut Transport,
    is_drained: &'t mut bool,
    left: &'t mut usize,
    error: Option<io::Error>,
}

impl Read for Source<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(*self.left);
        let read = match buffer.get_mut(..len) {
            Some(buffer @ [_, ..]) if !*self.is_drained => self.transport.read(buffer),
            _ => Err(ErrorKind::WouldBlock.into()),
        };
        let error = match read {
            Ok(0) => ErrorKind::UnexpectedEof.into(),
            Ok(count) => {
                // The event loop says when there is more.
                *self.is_drained = count < len && self.transport.tells_all();
                *self.left -= count;
                return Ok(count);
            }
            Err(error) => error,
        };
        let kind = error.kind();
        if kind != ErrorKind::Interrupted {
            self.error = Some(error);
        }
        Err(kind.into())
    }
}
