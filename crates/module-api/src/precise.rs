//! A timer with microsecond precision, based on Linux's `timerfd`.
//!
//! The server's timers count whole milliseconds, and its sleep is also rounded up to milliseconds. This rounding can
//! delay a timer by up to 2 ms, whereas a readable file descriptor wakes the server immediately.

#[cfg(target_os = "linux")]
pub(crate) use linux::{Precise, WokenUp};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::Precise;

#[cfg(target_os = "linux")]
mod linux {
    use crate::api::{OK, api};
    use crate::context::Context;
    use crate::panic::guard;
    use redis_module::raw;
    use rustix::fd::{AsRawFd, BorrowedFd, OwnedFd};
    use rustix::io::read;
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use std::ffi::{c_int, c_void};
    use std::ptr::{self, NonNull};
    use std::time::Duration;

    /// The handler to call when the timer fires.
    pub(crate) trait WokenUp {
        fn wake_up();
    }

    /// A `timerfd` that is registered in the server's event loop until it is dropped.
    pub(crate) struct Precise {
        timer: OwnedFd,
        /// A detached context, since event loop callbacks receive none.
        context: NonNull<raw::RedisModuleCtx>,
    }

    impl Precise {
        /// Creates and registers the timer. Logs a warning and returns `None` on failure, for example at the open file
        /// limit.
        pub(crate) fn new<W: WokenUp>(ctx: Context<'_>, title: &str) -> Option<Self> {
            let precise = Self::in_event_loop::<W>(ctx);
            if precise.is_none() {
                ctx.warn(&format!(
                    "{title}: no precise timer available, timeouts may fire up to 2 ms late"
                ));
            }
            precise
        }

        fn in_event_loop<W: WokenUp>(ctx: Context<'_>) -> Option<Self> {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            let timer = timerfd_create(TimerfdClockId::Monotonic, flags).ok()?;
            // SAFETY: the context is valid. The server gives a new one, which is freed when `precise` is dropped.
            let context = unsafe { api!(RedisModule_GetDetachedThreadSafeContext(ctx.as_raw())) };
            let precise = Self {
                timer,
                context: NonNull::new(context)?,
            };
            // SAFETY: the descriptor is open, and is taken out of the event loop before it is closed. The callback has
            // the expected signature.
            let added = unsafe {
                api!(RedisModule_EventLoopAdd(
                    precise.timer.as_raw_fd(),
                    raw::REDISMODULE_EVENTLOOP_READABLE.cast_signed(),
                    Some(on_readable::<W>),
                    ptr::null_mut()
                ))
            };
            (added == OK).then_some(precise)
        }

        /// Sets the timer to fire after `wait`, which must not be zero, replacing any previous deadline. Errors are
        /// ignored, since the server's timer still fires.
        pub(crate) fn set(&self, wait: Duration) {
            let Ok(wait) = Timespec::try_from(wait) else {
                return;
            };
            let once = Itimerspec {
                it_interval: Timespec::default(),
                it_value: wait,
            };
            let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once);
        }

        /// The detached context, for creating and stopping server timers. It must not be used to write keys, because
        /// the server does not replicate such writes when the event loop callback returns.
        pub(crate) fn context(&self) -> Option<Context<'_>> {
            // SAFETY: the server made the context for this module, and it is freed with `self`.
            unsafe { Context::from_raw(self.context.as_ptr()) }
        }
    }

    impl Drop for Precise {
        fn drop(&mut self) {
            // SAFETY: the descriptor is still open, and the context is freed only here. Removing a descriptor that is
            // not registered is a no-op.
            unsafe {
                let mask = raw::REDISMODULE_EVENTLOOP_READABLE.cast_signed();
                api!(RedisModule_EventLoopDel(self.timer.as_raw_fd(), mask));
                api!(RedisModule_FreeThreadSafeContext(self.context.as_ptr()));
            }
        }
    }

    /// The event loop's callback for the `timerfd`.
    unsafe extern "C" fn on_readable<W: WokenUp>(fd: c_int, _data: *mut c_void, _mask: c_int) {
        guard(|| {
            // SAFETY: the server calls this only for a registered descriptor, and ours is unregistered before it is
            // closed.
            let timer = unsafe { BorrowedFd::borrow_raw(fd) };
            // Reading the `timerfd` clears its readiness, so the event loop does not call back again at once. The read
            // fails if the timer was reset since the server polled, and then nothing is due.
            if read(timer, &mut [0; size_of::<u64>()]).is_ok() {
                W::wake_up();
            }
        });
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use crate::context::Context;
    use std::time::Duration;

    /// An uninhabited placeholder: without `timerfd`, only the server's timer is used.
    pub(crate) enum Precise {}

    impl Precise {
        pub(crate) fn new<W>(_ctx: Context<'_>, _title: &str) -> Option<Self> {
            None
        }

        pub(crate) fn set(&self, _wait: Duration) {
            match *self {}
        }
    }
}
