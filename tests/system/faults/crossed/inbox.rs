//! A Pub/Sub subscription on which one queued acquire receives the `NOTIFY` message that announces its grant.

use testkit::Raw;

use super::router::try_call;

pub(super) struct Inbox {
    pub(super) channel: String,
    connection: Raw,
}

impl Inbox {
    /// Subscribes to a channel named after `number` on the server at `port`. Returns `None` if the server cannot be
    /// reached.
    pub(super) fn subscribe(port: u16, number: u32) -> Option<Self> {
        let channel = format!("c{number}+grant");
        let mut connection = Raw::connect(port).ok()?;
        try_call(&mut connection, &format!("SUBSCRIBE {channel}"))?;
        Some(Self {
            channel,
            connection,
        })
    }

    /// Reads the grant message for the request id `request`, if it has arrived. Returns the token and the span: the
    /// milliseconds from the request's arrival at the server to the end of its lease.
    pub(super) fn grant(&mut self, request: &str) -> Option<(i64, u64)> {
        while self.connection.has_reply() {
            let message = self.connection.try_read().ok()?;
            let words: Vec<_> = message.items()[2].as_text().split(' ').collect();
            if let [id, token, span] = words[..]
                && id == request
            {
                return Some((token.parse().unwrap(), span.parse().unwrap()));
            }
        }
        None
    }
}
