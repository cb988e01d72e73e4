//! Gives the gate its evidence on whether this server is still the primary: the replicas' acknowledgements, the
//! Sentinels' hellos and the answers of a cluster's other primaries.

use super::replication::{connected_replicas, replication_position};
use crate::clock::{clocks, wall_clock};
use crate::locks::Locks;
use lock::failover::{Replica, Surroundings};
use lock::time::UnixMillis;
use module_api::{Context, Hellos, SentinelCommand, call};

struct Server<'c> {
    ctx: Context<'c>,
    /// Spares a server without replicas the cost of `INFO`.
    has_replicas: bool,
}

impl Surroundings for Server<'_> {
    fn replicas(&self) -> Vec<Replica> {
        let all = self.has_replicas.then(|| connected_replicas(self.ctx));
        let with_port = all.into_iter().flatten().filter(|(_, port)| *port > 0);
        with_port.map(|(replica, _)| replica).collect()
    }

    fn replication_offset(&self) -> u64 {
        replication_position(self.ctx).offset
    }

    fn is_write_paused(&self) -> bool {
        self.ctx.is_paused()
    }

    fn primaries_heard_at(&self) -> UnixMillis {
        let nodes = call(self.ctx, c"CLUSTER", c"", &[b"NODES"]);
        most_primaries_heard_at(
            &String::from_utf8_lossy(nodes.text()),
            wall_clock().as_millis(),
        )
    }
}

/// Reads `CLUSTER NODES`. Only primaries with slots vote. If there are none, nobody can be elected.
fn most_primaries_heard_at(nodes: &str, now: UnixMillis) -> UnixMillis {
    let heard_at = |line: &str| match *line.splitn(9, ' ').collect::<Vec<_>>() {
        [_, _, flags, .., _slots] if flags.starts_with("myself,master") => Some(now),
        [_, _, _, _, _, pong, _, _, _slots] => pong.parse().ok().map(UnixMillis),
        _ => None,
    };
    let mut times: Vec<UnixMillis> = nodes.lines().filter_map(heard_at).collect();
    times.sort_unstable();
    times
        .iter()
        .rev()
        .nth(times.len() / 2)
        .copied()
        .unwrap_or(now)
}

impl Locks {
    /// Checks whether a failover may have replaced this primary. Returns whether the caller should request
    /// acknowledgements from the replicas.
    pub(super) fn update_doubt(&mut self, ctx: Context<'_>) -> bool {
        Hellos::flush(self);
        let (gate, quiet, now) = (&mut self.engine.gate, &mut self.quiet, clocks());
        let server = Server {
            ctx,
            // A replica that is still in its full sync has caused no event.
            has_replicas: quiet.has_replicas || gate.doubt().is_some(),
        };
        // Loading the data is no stall.
        let has_stalled = quiet.is_startup_done && gate.update(&server, now);
        let second = now.monotonic.as_millis().0 / 1_000;
        let is_watched =
            gate.is_watched() || gate.may_be_watched() && quiet.hellos.has_subscriber(ctx, second);
        quiet.hellos.listen::<Self>(ctx, is_watched);
        self.update_isolation(ctx, has_stalled) || self.engine.gate.needs_write()
    }

    pub(crate) fn record_sentinel_command(&mut self, command: &SentinelCommand) {
        let (gate, now) = (&mut self.engine.gate, clocks());
        match command {
            SentinelCommand::Hello(message) => gate.on_hello(message, now.monotonic.as_millis()),
            SentinelCommand::Connected => gate.on_sentinel_connected(now.monotonic.as_millis()),
            SentinelCommand::ReplicaofNoOne => gate.on_replicaof_no_one(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_primaries_are_counted_with_this_one_and_without_replicas_or_empty_nodes() {
        let own = "a h:1@2 myself,master - 0 0 1 connected 0-99\n";
        let others = "r h:1@2 slave a 0 900 1 connected\ne h:1@2 master - 0 900 0 connected\n";
        let primary = |pong: i64| format!("b h:1@2 master - 0 {pong} 2 connected 100 102-200\n");
        for (pongs, expected) in [
            (&[][..], 1_000),
            (&[300], 300),
            (&[300, 500], 500),
            (&[700, 300, 500], 500),
            (&[0, 0, 700, 500], 500),
        ] {
            let primaries: String = pongs.iter().copied().map(primary).collect();
            let nodes = [own, others, &primaries].concat();
            let heard_at = most_primaries_heard_at(&nodes, UnixMillis(1_000));
            assert_eq!(heard_at, UnixMillis(expected), "{pongs:?}");
        }
    }
}
