//! What a primary can hear from its replicas, and ask them.

mod handshakes;

use super::api::api;
use super::context::Context;
use super::filter::{Filter, Listener};
use super::incoming::Incoming;
use super::main_thread::MainThread;
use super::module::Module;
use super::state::with_state;
use handshakes::{Calls, Command, Handshakes, Request};
use std::cell::RefCell;
use std::ffi::CStr;
use std::marker::PhantomData;
use std::ptr;

impl Context<'_> {
    /// Has each replica acknowledge its offset at once. The request itself advances the offset, and stays out of the
    /// append-only file. It is left out while the server is paused, which promises its replicas a fixed offset.
    pub fn ask_replicas_to_acknowledge(self) {
        if self.is_paused() {
            return;
        }
        // SAFETY: the context is alive, and each `c` of the format has its text, which ends with a NUL.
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
}

/// Reports each `PSYNC` and `SYNC` that may make a replica to [`Module::on_sync_request`]. No event and no statistic
/// says where a replica wants to go on, so this is a [`Filter`].
#[derive(Debug, Default)]
pub struct SyncRequests(Filter);

impl SyncRequests {
    /// Reports the latest request, which is held back until the server has had the chance to refuse it. To be called
    /// before any decision that rests on the requests.
    pub fn flush(module: &mut impl Module) {
        let request = HANDSHAKES.0.borrow_mut().settle(calls);
        report(module, request);
    }

    /// Starts or stops listening. Not to be called from [`Module::on_sync_request`].
    pub fn listen<M: Module>(&mut self, ctx: Context<'_>, is_wanted: bool) {
        if is_wanted {
            self.0.start::<ForModule<M>>(ctx);
        } else {
            self.0.stop(ctx);
            HANDSHAKES.0.replace(Handshakes::NONE);
        }
    }
}

/// What the filter has seen since it was switched on.
static HANDSHAKES: MainThread<RefCell<Handshakes>> = MainThread(RefCell::new(Handshakes::NONE));

struct ForModule<M>(PhantomData<M>);

impl<M: Module> Listener for ForModule<M> {
    fn hear(incoming: Incoming<'_>) {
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
        // Redis 7.0 does not tell, and has no second connection either.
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

/// The statistics of a command. There are none before its first call.
fn calls(command: Command) -> Calls {
    let field = match command {
        Command::Psync => c"cmdstat_psync",
        Command::Sync => c"cmdstat_sync",
        Command::Replconf => c"cmdstat_replconf",
    };
    // SAFETY: a filter has no context, and these functions need none. The names end with a NUL. So does the line, which
    // is read before the data that it belongs to is freed.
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
