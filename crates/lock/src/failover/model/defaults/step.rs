//! The events of a history.

/// Servers are the nodes 0 to 2. Server 0 starts as the primary, and the others as its replicas.
pub(super) const SERVERS: usize = 3;
/// The Sentinels are the nodes 3 to 5.
pub(super) const SENTINELS: [usize; 3] = [3, 4, 5];

/// A field is a node, unless its variant says otherwise.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Lets this many milliseconds pass.
    Wait(u64),
    /// Like `Wait`, but the server must grant all the time, unless it is frozen or paused.
    Serve(usize, u64),
    /// From now on, holders use the first TTL and rivals the second.
    Ttls(u64, u64),
    /// From now on, one holder keeps this many milliseconds left of its lease, on the primary that it is told of.
    Hold(u64),
    /// Drops all packets between these nodes and the others. Clients still reach them. Old messages arrive first when
    /// the next cut joins two nodes again.
    Cut(&'static [usize]),
    /// Like `Cut`, but the connections are closed.
    Reset(&'static [usize]),
    Heal,
    Crash(usize),
    /// Starts a server with its journal, as a replica of this one or as a primary. A Sentinel starts with its file.
    Start(usize, Option<usize>),
    /// Starts a Sentinel with a new file, and so with a new run id.
    Reinstall(usize),
    Freeze(usize),
    Thaw(usize),
    /// Begins or ends `CLIENT PAUSE WRITE`.
    Pause(usize, bool),
    /// A Sentinel promotes this server. The old primary is not told.
    Promote(usize),
    /// Like `Promote`, but the Sentinel dies before it tells anybody.
    Abort(usize),
    /// The second server becomes the first one's primary.
    Follow(usize, usize),
    /// A `FAILOVER` from the first server to the second, which loses no write. The Sentinels are not told.
    HandOver(usize, usize),
    /// The Sentinels name this server under a new epoch, without promoting it.
    Name(usize),
    /// Delays the next hello of every Sentinel by this many milliseconds.
    DelayHellos(u64),
    /// The Sentinels go on saying hello, but reconfigure no server any more.
    Tilt,
    /// From now on, the Sentinels replace a primary that they miss by themselves.
    Supervise,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    TwoHolders,
    NeedlessRefusal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One replica under Sentinel.
    Pair,
    /// Like `Pair`, but the Sentinels have not started yet.
    Unwatched,
    Trio,
    /// One replica in a cluster, whose other primaries are where the Sentinels would be.
    Cluster,
}
