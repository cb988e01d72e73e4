//! Descriptors in the event loop of the server, and the connections that it has there.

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

/// The event loop of the server, from [`Context::event_loop`](crate::Context::event_loop). It stays on the main thread.
pub struct EventLoop<M>(PhantomData<*const M>);

const READABLE: c_int = raw::REDISMODULE_EVENTLOOP_READABLE.cast_signed();
const WRITABLE: c_int = raw::REDISMODULE_EVENTLOOP_WRITABLE.cast_signed();

impl Context<'_> {
    /// The event loop of the server.
    pub fn event_loop<M: Module>(self) -> EventLoop<M> {
        EventLoop(PhantomData)
    }
}

impl<M: Module> EventLoop<M> {
    /// Has [`Module::on_ready`] called when there is something to read from a descriptor, and also when it takes more
    /// if `writes`. It has to be taken out by [`forget`](Self::forget) before it is closed.
    pub fn watch(&self, fd: RawFd, writes: bool) -> io::Result<()> {
        let add = |mask| {
            // SAFETY: the callback has the signature that the server calls it with. A descriptor that is not open is
            // refused.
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
            // SAFETY: to take a descriptor out where it is not does nothing.
            unsafe { api!(RedisModule_EventLoopDel(fd, WRITABLE)) };
        }
        Ok(())
    }

    /// Takes a descriptor out.
    pub fn forget(&self, fd: RawFd) {
        // SAFETY: to take a descriptor out where it is not does nothing.
        unsafe { api!(RedisModule_EventLoopDel(fd, READABLE | WRITABLE)) };
    }
}

/// A descriptor is ready.
unsafe extern "C" fn on_ready<M: Module>(fd: c_int, _data: *mut c_void, _mask: c_int) {
    guard(|| with_state::<M, _>(|shared| shared.module.on_ready(fd)));
}
