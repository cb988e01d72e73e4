//! Lets a primary observe its replicas' sync requests, request acknowledgements, and name their links.

mod handshakes;

use super::api::api;
use super::call::call;
use super::context::Context;
use super::filter::{Filter, Listener};
use super::incoming::Incoming;
use super::main_thread::MainThread;
use super::module::Module;
use super::state::with_state;
use super::string::OwnedStr;
use handshakes::{Calls, Command, Handshakes, Request};
use std::cell::RefCell;
use std::ffi::CStr;
use std::marker::PhantomData;
use std::ptr;

impl Context<'_> {
    /// Sends `REPLCONF GETACK` to all replicas, but not to the AOF. This advances the replication offset, so it is
    /// skipped during a write pause, when the offset must stay fixed.
    pub fn ask_replicas_to_acknowledge(self) {
        if self.is_paused() {
            return;
        }
        // SAFETY: the context is valid, and each `c` in the format gets a NUL-terminated string.
        unsafe {
            api!(RedisModule_Replicate(
                self.as_raw(),
                c"REPLCONF".as_ptr(),
                c"Acc".as_ptr(),
                c"GETACK".as_ptr(),
                c"*".as_ptr()
            ));
        }
    }

    /// Sends `CLIENT SETNAME` to all replicas, but not to the AOF. Each then has that name on its connection to this
    /// server. This advances the replication offset, so it must not be called during a write pause.
    pub fn name_replica_links(self, name: &str) {
        // SAFETY: the context is valid, `c` in the format gets a NUL-terminated string, and `b` bytes and their count.
        unsafe {
            api!(RedisModule_Replicate(
                self.as_raw(),
                c"CLIENT".as_ptr(),
                c"Acb".as_ptr(),
                c"SETNAME".as_ptr(),
                name.as_ptr(),
                name.len()
            ));
        }
    }

    /// The client id of this replica's connection to its primary. `None` if there is none, or `CLIENT` is unavailable.
    pub fn primary_link_id(self) -> Option<u64> {
        let list = call(self, c"CLIENT", c"", &[b"LIST", b"TYPE", b"master"]);
        let id = list.text().split(u8::is_ascii_whitespace).next()?;
        str::from_utf8(id.strip_prefix(b"id=")?).ok()?.parse().ok()
    }

    /// The name of a connection. `None` if it has none, or is closed.
    pub fn client_name(self, id: u64) -> Option<OwnedStr> {
        // SAFETY: the context is valid, and has no automatic memory management, so the caller owns the new reference.
        unsafe {
            let name = api!(RedisModule_GetClientNameById(self.as_raw(), id));
            (!name.is_null()).then(|| OwnedStr::from_raw(name))
        }
    }
}

/// Reports replicas' `PSYNC` and `SYNC` requests to [`Module::on_sync_request`]. It uses a [`Filter`], because no event
/// or statistic reveals the replication id and offset that a replica requests. On Redis 7.0, `SYNC` is not reported.
#[derive(Debug, Default)]
pub struct SyncRequests(Filter);

impl SyncRequests {
    /// Reports the pending `PSYNC` or `SYNC` to `module`, unless the server is known to have refused it. The filter
    /// cannot report a request at once, because it sees the request before it runs. Call this before any decision that
    /// depends on sync requests.
    pub fn flush(module: &mut impl Module) {
        let request = HANDSHAKES.0.borrow_mut().settle(calls);
        report(module, request);
    }

    /// Starts or stops watching for sync requests, according to `is_wanted`. Must not be called from
    /// [`Module::on_sync_request`].
    pub fn listen<M: Module>(&mut self, ctx: Context<'_>, is_wanted: bool) {
        if is_wanted {
            self.0.start::<ForModule<M>>(ctx);
        } else {
            self.0.stop(ctx);
            free_handshakes();
        }
    }
}

/// The command filter's state. It is reset when the filter is unregistered.
static HANDSHAKES: MainThread<RefCell<Handshakes>> = MainThread(RefCell::new(Handshakes::NONE));

/// Call this only when the filter ends, since forgetting a handshake earlier could overlook a replica.
pub(crate) fn free_handshakes() {
    HANDSHAKES.0.replace(Handshakes::NONE);
}

struct ForModule<M>(PhantomData<M>);

impl<M: Module> Listener for ForModule<M> {
    fn on_command(incoming: Incoming<'_>) {
        let command = if incoming.is(b"PSYNC") {
            Command::Psync
        } else if incoming.is(b"SYNC") {
            Command::Sync
        } else if incoming.is(b"REPLCONF") {
            Command::Replconf
        } else {
            return;
        };
        let arguments: Vec<&[u8]> = (1..).map_while(|index| incoming.word(index)).collect();
        // The client id is needed to recognize the second connection of a dual-channel resync. Redis 7.0 gives no id,
        // but it has no such resync either.
        let client = incoming.client_id();
        with_state::<M, _>(|shared| {
            let earlier = (HANDSHAKES.0.borrow_mut()).note(command, &arguments, client, calls);
            report(&mut shared.module, earlier);
        });
    }
}

fn report(module: &mut impl Module, request: Option<Request>) {
    if let Some(Request { id, offset }) = request {
        module.on_sync_request(&id, &offset);
    }
}

/// Reads a command's counters from `INFO commandstats`. They are zero before its first call.
fn calls(command: Command) -> Calls {
    let field = match command {
        Command::Psync => c"cmdstat_psync",
        Command::Sync => c"cmdstat_sync",
        Command::Replconf => c"cmdstat_replconf",
    };
    // SAFETY: these functions accept a null context, and the names are NUL-terminated. `line` is a C string that
    // belongs to `data`, and is parsed before `data` is freed.
    unsafe {
        let section = c"commandstats".as_ptr();
        let data = api!(RedisModule_GetServerInfo(ptr::null_mut(), section));
        if data.is_null() {
            return Calls::default();
        }
        let line = api!(RedisModule_ServerInfoGetFieldC(data, field.as_ptr()));
        let line = (!line.is_null()).then(|| CStr::from_ptr(line).to_string_lossy());
        let calls = line.and_then(|line| Calls::parse(&line));
        api!(RedisModule_FreeServerInfo(ptr::null_mut(), data));
        calls.unwrap_or_default()
    }
}
