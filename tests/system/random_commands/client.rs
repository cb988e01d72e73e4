//! A fuzzer connection that pipelines commands and validates the replies.

use std::collections::{HashMap, VecDeque};
use std::io::ErrorKind;

use super::check::{Protocol, check, granted};
use testkit::{Raw, Reply, Server, Words};

/// How many recent replies a failure message shows, each with its command.
const SHOWN: usize = 40;

pub(super) struct Client {
    raw: Raw,
    pub(super) id: i64,
    /// The RESP version to use after a reconnect.
    resp: u8,
    protocol: Protocol,
    /// Commands without a reply so far.
    pending: VecDeque<Words>,
    /// The most recent commands and their replies, for failure messages.
    last: VecDeque<String>,
    /// Whether the server has ended the connection.
    is_over: bool,
}

impl Client {
    /// Connects in RESP2 or RESP3.
    pub(super) fn connect(server: &Server, resp: u8) -> Self {
        let mut raw = server.raw();
        let hello = raw.call(("HELLO", i64::from(resp)));
        Self {
            id: hello.field("id").as_int(),
            raw,
            resp,
            protocol: if resp == 2 {
                Protocol::Resp2
            } else {
                Protocol::Resp3
            },
            pending: VecDeque::new(),
            last: VecDeque::new(),
            is_over: false,
        }
    }

    /// Closes the connection without waiting for replies, and opens a new one.
    pub(super) fn reconnect(&mut self, server: &Server) {
        let next = Self::connect(server, self.resp);
        std::mem::replace(self, next).close();
    }

    pub(super) fn close(self) {
        self.raw.close();
    }

    /// Whether the server has ended the connection.
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Whether no more replies are expected: every command has its reply, or the connection has closed.
    pub(super) fn is_answered(&self) -> bool {
        self.is_over || self.pending.is_empty()
    }

    /// Whether the next expected reply is for `LOCK.QACQUIRE`.
    pub(super) fn waits_for_a_quorum(&self) -> bool {
        let first = self.pending.front().and_then(|command| command.first());
        !self.is_over && first.is_some_and(|name| name == b"LOCK.QACQUIRE")
    }

    /// Pipelines `commands`.
    pub(super) fn send(&mut self, commands: Vec<Words>) {
        if self.raw.try_send_all(&commands).is_err() {
            self.is_over = true;
        }
        if commands
            .iter()
            .any(|command| command.first().is_some_and(|name| name == b"RESET"))
        {
            self.protocol = Protocol::Any;
        }
        self.pending.extend(commands);
    }

    /// Sends a truncated command.
    pub(super) fn send_a_part(&mut self) {
        if self
            .raw
            .try_send_bytes(b"*4\r\n$12\r\nLOCK.ACQUIRE\r\n$2\r\nk0\r\n$2\r")
            .is_err()
        {
            self.is_over = true;
        }
    }

    /// Reads the available replies and records granted tokens. Fails on the first invalid reply.
    pub(super) fn read(&mut self, tokens: &mut HashMap<Vec<u8>, i64>) -> Result<(), String> {
        while !self.is_answered() && self.raw.has_reply() {
            let reply = match self.raw.try_read() {
                Ok(Reply::Push(_)) => continue,
                Ok(reply) => reply,
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::UnexpectedEof
                            | ErrorKind::ConnectionReset
                            | ErrorKind::BrokenPipe
                    ) =>
                {
                    self.is_over = true;
                    break;
                }
                Err(error) => return Err(error.to_string()),
            };
            let Some(command) = self.pending.pop_front() else {
                break;
            };
            let verdict = check(&command, &reply, self.protocol);
            if let Some((key, token)) = granted(&command, &reply) {
                tokens.insert(key.to_vec(), token);
            }
            if self.last.len() == SHOWN {
                self.last.pop_front();
            }
            self.last.push_back(format!("{command} -> {reply:?}"));
            verdict?;
        }
        Ok(())
    }

    /// The recent and pending commands, formatted for a failure message.
    pub(super) fn story(&self) -> String {
        let mut lines: Vec<String> = self.last.iter().cloned().collect();
        lines.extend(
            self.pending
                .iter()
                .map(|command| format!("{command} -> ...")),
        );
        lines.join("\n")
    }
}
