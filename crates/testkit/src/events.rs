//! The keyspace events of a server.

use super::raw::Raw;
use super::server::Server;
use super::words::Words;

/// A subscription to the keyspace events of all databases. Each event is represented as `<database> <event> <key>`, for
/// example: `assert_eq!(events.so_far(), ["0 set k", "0 del k"])`.
pub struct Events {
    connection: Raw,
    /// Numbers the `PING` messages with which `so_far` marks the end of the events, so that each is unique.
    marks: u32,
}

impl Events {
    /// Enables keyspace notifications on `server`, and subscribes to them.
    pub(super) fn of(server: &Server) -> Self {
        assert_eq!(server.call("CONFIG SET notify-keyspace-events AE"), "OK");
        let mut connection = server.raw();
        let subscribed = connection.call("PSUBSCRIBE __keyevent@*__:*");
        assert!(subscribed.error_code().is_none(), "{subscribed:?}");
        Self {
            connection,
            marks: 0,
        }
    }

    /// Returns the events that have not been read yet, including those of every command that has already replied.
    pub fn so_far(&mut self) -> Vec<Words> {
        self.marks += 1;
        let mark = format!("mark-{}", self.marks);
        // Send a `PING` and read up to its reply. The server delivers all earlier events before that reply, so none is
        // missed.
        self.connection.send(("PING", &mark));
        let mut events = Vec::new();
        loop {
            let message = self.connection.read().to_words();
            if message.matches(&format!("pong {mark}")) {
                return events;
            }
            events.push(event(&message));
        }
    }

    /// Waits for the next event, and returns it.
    pub fn read(&mut self) -> Words {
        event(&self.connection.read().to_words())
    }
}

/// Converts a Pub/Sub message to `<database> <event> <key>`.
fn event(message: &Words) -> Words {
    // The message has the form `pmessage <pattern> __keyevent@<database>__:<event> <key>`.
    let (database, name) = message
        .text(2)
        .strip_prefix("__keyevent@")
        .and_then(|channel| channel.split_once("__:"))
        .unwrap_or_else(|| panic!("not a keyspace event: {message}"));
    Words(vec![database.into(), name.into(), message[3].clone()])
}
