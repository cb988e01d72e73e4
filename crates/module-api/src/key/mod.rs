//! Handles to open keys.
//!
//! While a key is open, opening another key or calling a command could free the value being read. So in that state,
//! opening a key or using `call` or `call_and_reply` panics, which aborts the current callback.

mod view;
mod write;

pub use view::{KeyView, Kind, Scores, Side};
pub use write::Key;

use crate::api::api;
use crate::context::Context;
use crate::main_thread::MainThread;
use crate::string::{Name, Str};
use redis_module::raw;
use std::cell::Cell;
use std::ffi::c_int;
use std::mem::DropGuard;
use std::ops::Deref;
use std::ptr;
use view::READ;

const READ_WRITE: c_int = (raw::REDISMODULE_READ | raw::REDISMODULE_WRITE).cast_signed();
/// `REDISMODULE_OPEN_KEY_NOTOUCH`.
const NO_TOUCH: c_int = 1 << 16;
/// `REDISMODULE_OPEN_KEY_NOEXPIRE`, which Redis 7.0 ignores.
const NO_EXPIRE: c_int = 1 << 19;

/// Whether a key is currently open.
static IS_OPEN: MainThread<Cell<bool>> = MainThread(Cell::new(false));

/// Panics if a key is open.
pub(crate) fn assert_closed() {
    assert!(!IS_OPEN.0.get(), "a key is open");
}

/// Runs `f` with `IS_OPEN` set, for a callback in which the server itself has opened a key.
pub(crate) fn while_open<R>(f: impl FnOnce() -> R) -> R {
    let before = IS_OPEN.0.replace(true);
    let _restore = DropGuard::new((), |()| IS_OPEN.0.set(before));
    f()
}

/// A key that this module has opened. It is closed when this is dropped.
pub struct OpenKey<'c> {
    ctx: Context<'c>,
    name: Name<'c>,
    db: i32,
    view: KeyView<'c>,
    mode: c_int,
}

impl<'c> OpenKey<'c> {
    /// Opens a key of the selected database for reading.
    pub fn new(ctx: Context<'c>, name: Str<'c>) -> Self {
        Self::open(ctx, ctx.db(), Name::borrowed(name), READ)
    }

    /// Opens a key in `db`, which must be the selected database, for a look that clients cannot notice: it counts as no
    /// hit and no use. Only Redis 7.0 still deletes the key if it has expired.
    pub fn peek(ctx: Context<'c>, db: i32, name: Name<'c>) -> Self {
        Self::open(ctx, db, name, READ_WRITE | NO_TOUCH | NO_EXPIRE)
    }

    fn open(ctx: Context<'c>, db: i32, name: Name<'c>, mode: c_int) -> Self {
        let view = Self::view(ctx, name.as_str(), mode);
        Self {
            ctx,
            name,
            db,
            view,
            mode,
        }
    }

    fn view(ctx: Context<'c>, name: Str<'_>, mode: c_int) -> KeyView<'c> {
        assert_closed();
        // SAFETY: the context and the name outlive the handle. `close` closes it, and no other key is opened until
        // then.
        let view = unsafe {
            KeyView::from_raw(api!(RedisModule_OpenKey(ctx.as_raw(), name.as_raw(), mode)).cast())
        };
        IS_OPEN.0.set(true);
        view
    }

    fn close(&mut self) {
        // SAFETY: the handle is open or null, and both are allowed. It is set to null below, so it is never closed
        // twice.
        unsafe { api!(RedisModule_CloseKey(self.view.raw)) };
        self.view.raw = ptr::null_mut();
        IS_OPEN.0.set(false);
    }

    /// Closes the key, runs `f`, and reopens the key, so that `f` can call commands.
    pub fn while_closed<R>(&mut self, f: impl FnOnce(Context<'c>, Str<'_>) -> R) -> R {
        self.close();
        let result = f(self.ctx, self.name.as_str());
        self.view = Self::view(self.ctx, self.name.as_str(), self.mode);
        result
    }

    /// Whether this is the key `name` in database `db`.
    pub fn is(&self, db: i32, name: &[u8]) -> bool {
        let own = self.name.bytes();
        // Fast path: `name` is usually the same slice.
        self.db == db && (ptr::eq(own, name) || own == name)
    }

    pub fn name(&self) -> Str<'_> {
        self.name.as_str()
    }
}

impl<'c> Deref for OpenKey<'c> {
    type Target = KeyView<'c>;

    fn deref(&self) -> &KeyView<'c> {
        &self.view
    }
}

impl Drop for OpenKey<'_> {
    fn drop(&mut self) {
        self.close();
    }
}
