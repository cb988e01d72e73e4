//! Registers file descriptors with the server's event loop.

use super::api::{OK, api};
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use redis_module::raw;
use std::ffi::{c_int, c_void};
use std::io;
use std::marker::PhantomData;
use std::os::fd::RawFd;
use std::ptr;

/// A handle to the server's event loop. It is not `Send`, so it stays on the main thread.
pub struct EventLoop<M>(PhantomData<*const M>);

const READABLE: c_int = raw::REDISMODULE_EVENTLOOP_READABLE.cast_signed();
const WRITABLE: c_int = raw::REDISMODULE_EVENTLOOP_WRITABLE.cast_signed();

impl Context<'_> {
    pub fn event_loop<M: Module>(self) -> EventLoop<M> {
        EventLoop(PhantomData)
    }
}

impl<M: Module> EventLoop<M> {
    /// Has the event loop call [`Module::on_ready`] when `fd` is readable and, if `writes` is set, when it is writable.
    /// Call [`forget`](Self::forget) before closing `fd`.
    pub fn watch(&self, fd: RawFd, writes: bool) -> io::Result<()> {
        let add = |mask| {
            // SAFETY: the callback has the expected signature. A descriptor that is not open is refused.
            unsafe {
                api!(RedisModule_EventLoopAdd(
                    fd,
                    mask,
                    Some(on_ready::<M>),
                    ptr::null_mut()
                ))
            }
        };
        if add(READABLE) != OK || writes && add(WRITABLE) != OK {
            self.forget(fd);
            return Err(io::Error::other(
                "the server's event loop can't register another file descriptor",
            ));
        }
        if !writes {
            // SAFETY: removing an event that is not registered is a no-op.
            unsafe { api!(RedisModule_EventLoopDel(fd, WRITABLE)) };
        }
        Ok(())
    }

    /// Removes `fd` from the event loop.
    pub fn forget(&self, fd: RawFd) {
        // SAFETY: removing a descriptor that is not registered is a no-op.
        unsafe { api!(RedisModule_EventLoopDel(fd, READABLE | WRITABLE)) };
    }
}

/// The event loop's callback for a ready descriptor.
unsafe extern "C" fn on_ready<M: Module>(fd: c_int, _data: *mut c_void, _mask: c_int) {
    guard(|| with_state::<M, _>(|shared| shared.module.on_ready(fd)));
}
