//! How a connection begins.

use super::super::transport::TlsFiles;
use super::peers::Peers;
use quorum::settings::Settings;
use redis::cmd;

/// What all connections of the same settings have in common.
pub(crate) struct Login {
    /// The time after which an answer is late, in microseconds.
    pub(super) timeout: u64,
    /// The commands that come before all others: `HELLO` and `SUBSCRIBE`.
    pub(super) commands: Vec<u8>,
    /// Whether `AUTH` comes before them, which may fail.
    pub(super) tries_user: bool,
    pub(super) tls: Option<TlsFiles>,
    pub(super) peers: Peers,
}

impl Login {
    /// Every connection listens to the channel. With this protocol, messages can come between answers.
    pub(crate) fn new(settings: &Settings, channel: &[u8]) -> Self {
        let (user, password) = (&settings.user, &settings.password);
        let mut commands = Vec::new();
        // Released configurations may name a user that the nodes lack, and rely on their default user.
        let tries_user = password.is_empty() && !user.is_empty();
        if tries_user {
            cmd("AUTH")
                .arg(user)
                .arg("")
                .write_packed_command(&mut commands);
        }
        let mut hello = cmd("HELLO");
        hello.arg(3);
        if !password.is_empty() {
            let user = if user.is_empty() { "default" } else { user };
            hello.arg("AUTH").arg(user).arg(password);
        }
        hello.write_packed_command(&mut commands);
        cmd("SUBSCRIBE")
            .arg(channel)
            .write_packed_command(&mut commands);
        Self {
            timeout: settings.node_timeout_ms.saturating_mul(1_000),
            commands,
            tries_user,
            peers: Peers::default(),
            tls: settings.tls.then(|| TlsFiles {
                ca: settings.tls_ca.clone(),
                cert: settings.tls_cert.clone(),
                key: settings.tls_key.clone(),
            }),
        }
    }

    /// The time from the first byte over a connection until the answer to `HELLO` is due, in microseconds. The handshake
    /// of TLS 1.2 takes two round trips before that of the command.
    pub(super) fn duration(&self) -> u64 {
        let round_trips = if self.tls.is_some() { 3 } else { 1 };
        self.timeout.saturating_mul(round_trips)
    }
}
