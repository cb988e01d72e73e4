//! A minimal RESP client that preserves the exact type of each reply.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::Shutdown;
use std::time::Duration;

use super::reply::Reply;
use super::wait::deadline;
use super::wire::Wire;
use super::words::{ToWords, Words};

/// A connection to a test server. Sending a command or reading a reply panics on a timeout, a disconnect or a malformed
/// reply. The `try_` methods return the error instead.
pub struct Raw {
    stream: BufReader<Wire>,
    /// The last command sent, for failure messages.
    last: Words,
}

impl Raw {
    /// Connects to the server on this port of this machine, in RESP2.
    pub fn connect(port: u16) -> io::Result<Self> {
        let connection = Self {
            stream: BufReader::new(Wire::connect(port)?),
            last: Words(Vec::new()),
        };
        connection.expect_replies_within(deadline())?;
        Ok(connection)
    }

    /// Sets the read timeout.
    pub(super) fn expect_replies_within(&self, time: Duration) -> io::Result<()> {
        let socket = self.stream.get_ref().socket();
        socket.set_read_timeout(Some(time))
    }

    /// Sends a command and reads its reply. See [`ToWords`] for what a command can be.
    pub fn call(&mut self, command: impl ToWords) -> Reply {
        self.send(command);
        self.read()
    }

    /// Sends a command without reading its reply.
    pub fn send(&mut self, command: impl ToWords) {
        let sent = self.try_send(&command.to_words());
        sent.unwrap_or_else(|error| panic!("cannot send {}: {error}", self.last));
    }

    /// Reads the next reply.
    pub fn read(&mut self) -> Reply {
        self.try_read().unwrap_or_else(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                panic!("no reply within {:?}; sent last: {}", deadline(), self.last)
            }
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                panic!("the server hung up; sent last: {}", self.last)
            }
            _ => panic!("{error}; sent last: {}", self.last),
        })
    }

    /// Sends `commands` in one write, and reads all replies.
    pub fn pipeline<C: ToWords>(&mut self, commands: impl IntoIterator<Item = C>) -> Vec<Reply> {
        let sent = self.send_all(commands);
        (0..sent).map(|_| self.read()).collect()
    }

    /// Sends `commands` in one write without reading replies, and returns their number. The server runs a short
    /// pipeline without interruption, until a command blocks.
    pub fn send_all<C: ToWords>(&mut self, commands: impl IntoIterator<Item = C>) -> usize {
        self.try_send_all(commands)
            .unwrap_or_else(|error| panic!("cannot send a pipeline to {}: {error}", self.last))
    }

    /// Like [`Self::send_all`], but returns I/O errors.
    pub fn try_send_all<C: ToWords>(
        &mut self,
        commands: impl IntoIterator<Item = C>,
    ) -> io::Result<usize> {
        let mut request = Vec::new();
        let mut sent = 0;
        for command in commands {
            self.last = command.to_words();
            encode(&self.last, &mut request);
            sent += 1;
        }
        self.try_send_bytes(&request)?;
        Ok(sent)
    }

    /// Sends arbitrary bytes, and returns I/O errors.
    pub fn try_send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// The connection's `CLIENT ID`.
    pub fn id(&mut self) -> i64 {
        self.call("CLIENT ID").as_int()
    }

    /// Whether data is waiting to be read, or the connection has closed or failed.
    ///
    /// Tests use this to show that a command is blocked: it still has no reply after a later command on another
    /// connection has completed.
    pub fn has_reply(&mut self) -> bool {
        let block = |stream: &BufReader<Wire>, blocks: bool| {
            stream.get_ref().socket().set_nonblocking(!blocks).unwrap();
        };
        block(&self.stream, false);
        let is_silent =
            matches!(self.stream.fill_buf(), Err(error) if error.kind() == ErrorKind::WouldBlock);
        block(&self.stream, true);
        !is_silent
    }

    /// Discards incoming data until the server closes the connection.
    pub fn wait_until_closed(mut self) {
        loop {
            match self.stream.fill_buf().map(<[u8]>::len) {
                Ok(0) => return,
                Ok(length) => self.stream.consume(length),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof
                    ) =>
                {
                    return;
                }
                Err(error) => panic!(
                    "the server did not hang up: {error}; sent last: {}",
                    self.last
                ),
            }
        }
    }

    /// Closes the sending half of the connection. The server sees a disconnect, but earlier replies can still be read.
    pub fn close_sending(&self) {
        let socket = self.stream.get_ref().socket();
        socket.shutdown(Shutdown::Write).expect("an open socket");
    }

    /// Closes the connection immediately.
    pub fn close(self) {
        // The server may have closed the connection already.
        let _ = self.stream.get_ref().socket().shutdown(Shutdown::Both);
    }

    /// Like [`Self::send`], but returns I/O errors.
    pub fn try_send(&mut self, command: &Words) -> io::Result<()> {
        self.last = command.clone();
        let mut request = Vec::new();
        encode(command, &mut request);
        self.try_send_bytes(&request)
    }

    /// Like [`Self::read`], but returns I/O errors.
    pub fn try_read(&mut self) -> io::Result<Reply> {
        Reply::read(&mut self.stream)
    }

    /// The underlying reader, for data that is not RESP.
    pub(super) fn reader(&mut self) -> &mut impl BufRead {
        &mut self.stream
    }
}

/// Appends the RESP encoding of `command` to `request`.
fn encode(command: &Words, request: &mut Vec<u8>) {
    request.extend(format!("*{}\r\n", command.len()).into_bytes());
    for word in command.iter() {
        request.extend(format!("${}\r\n", word.len()).into_bytes());
        request.extend(word);
        request.extend(b"\r\n");
    }
}
