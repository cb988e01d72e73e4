//! The module's single timer. It is stopped soon after no work is scheduled, because the server refuses to unload a
//! module with a pending timer.
//!
//! It combines a server timer with a high-resolution [`Precise`] timer, if the system provides one. When the precise
//! timer expires, it just makes the server timer fire immediately. The work is done in the server timer's callback,
//! because the precise timer's callback has no context that may write.
//!
//! Changing the wall clock can make either timer late. Setting it back delays the server timer, which follows that
//! clock. Setting it forward can expire a lease before the precise timer fires, since that timer follows the monotonic
//! clock.

use super::api::api;
use super::clock::{monotonic_clock, wall_clock};
use super::context::Context;
use super::module::{Module, Wakeup};
use super::notifications;
use super::panic::guard;
use super::precise::Precise;
use super::state::with_state;
use redis_module::raw;
use std::cell::OnceCell;
use std::ffi::c_void;
use std::marker::PhantomData;
use std::ptr;
use std::time::Duration;

/// The state of the module's timer.
#[derive(Default)]
pub(crate) struct Timer<M> {
    armed: Option<Armed>,
    /// The last requested wake-up, kept to skip rearming when it has not changed.
    set_for: Wakeup,
    /// Set when `Module::on_timer` reports that the server refuses writes, so that the next attempt is delayed.
    are_writes_refused: bool,
    /// The high-resolution timer. It is created on first use, so that an idle module opens no file descriptor. Contains
    /// `None` if the system cannot provide one.
    precise: OnceCell<Option<Precise>>,
    module: PhantomData<M>,
}

/// A pending server timer.
struct Armed {
    id: raw::RedisModuleTimerID,
    /// The deadline on the monotonic clock, in microseconds.
    at: u64,
}

impl Armed {
    /// Starts a server timer that fires in `wait` microseconds, rounded up to milliseconds.
    fn new<M: Module>(ctx: Context<'_>, now: u64, wait: u64) -> Self {
        Self::start::<M>(ctx, whole_millis(wait), now.saturating_add(wait))
    }

    /// Starts a server timer with a delay of `period` milliseconds, and records `at` as its deadline.
    fn start<M: Module>(ctx: Context<'_>, period: i64, at: u64) -> Self {
        // SAFETY: the context is valid, and the callback has the signature of a timer callback.
        let id = unsafe {
            api!(RedisModule_CreateTimer(
                ctx.as_raw(),
                period,
                Some(on_fire::<M>),
                ptr::null_mut()
            ))
        };
        Self { id, at }
    }

    fn stop(self, ctx: Context<'_>) {
        // SAFETY: this module created the timer, and it has not fired, since its callback first clears `armed`. The
        // output pointer for the timer's data may be null.
        unsafe {
            api!(RedisModule_StopTimer(
                ctx.as_raw(),
                self.id,
                ptr::null_mut()
            ))
        };
    }

    /// Whether the timer should have fired a while ago, as happens when the wall clock is set back.
    fn is_overdue(&self, now: u64) -> bool {
        now > self.at.saturating_add(OVERDUE_US)
    }
}

/// Rounds microseconds up to milliseconds.
fn whole_millis(micros: u64) -> i64 {
    i64::try_from(micros.div_ceil(1_000)).unwrap_or(i64::MAX)
}

/// How late a timer must be to count as overdue, in microseconds. Such a delay usually means that the clock was set
/// back or the server was busy. Rearming the timer is harmless in both cases.
const OVERDUE_US: u64 = 50_000;

impl<M: Module> Timer<M> {
    /// Schedules the timer for `wakeup`. The delay is at least `POLL_US` if writes are paused, or if `on_timer` has
    /// just found them refused. A timer that is due earlier is left running, since its callback schedules the next one.
    pub(crate) fn set(&mut self, ctx: Context<'_>, wakeup: Wakeup) {
        if wakeup != self.set_for {
            self.arm(ctx, wakeup);
        }
    }

    /// Rearms the timer if it is late, and stops it if no work is scheduled. Call it periodically, since setting the
    /// clock back delays a server timer.
    pub(crate) fn review(&mut self, ctx: Context<'_>, wakeup: Wakeup) {
        self.arm(ctx, wakeup);
        if wakeup == Wakeup::default()
            && let Some(armed) = self.armed.take()
        {
            // Stop only the server timer. Leaving the precise timer running saves a system call here, and causes at
            // most one spurious wake-up.
            armed.stop(ctx);
            self.are_writes_refused = false;
        }
    }

    fn arm(&mut self, ctx: Context<'_>, wakeup: Wakeup) {
        self.set_for = wakeup;
        if wakeup == Wakeup::default() {
            return;
        }
        let now = monotonic_clock();
        let by_wall = wakeup.wall.map(|at| at.saturating_sub(wall_clock()));
        let by_monotonic = wakeup.monotonic.map(|at| at.saturating_sub(now));
        let first = by_wall.into_iter().chain(by_monotonic).min();
        let wait = first.filter(|_| !wakeup.at_once).unwrap_or(0);
        // While writes are paused or refused, work that needs a write stays due. No event reports when writes resume,
        // so the timer polls, and waits at least `POLL_US` each time to avoid a busy loop.
        let least = if self.are_writes_refused || ctx.is_paused() {
            POLL_US
        } else {
            0
        };
        let wait = wait.clamp(least, MAX_WAIT_US);
        let at = now.saturating_add(wait);
        if let Some(armed) = self.armed.take() {
            if armed.at <= at && !armed.is_overdue(now) {
                self.armed = Some(armed);
                return;
            }
            armed.stop(ctx);
        }
        self.armed = Some(Armed::new::<M>(ctx, now, wait));
        self.set_precise(ctx, wait);
    }

    /// Sets the precise timer for a new server timer, which alone can fire late.
    ///
    /// With a zero delay, it only rescues a server timer that a step back of the server's clock has stalled. If
    /// `on_fire` rearms with that delay, the server waits a millisecond, which keeps unfinished work from causing a
    /// busy loop.
    fn set_precise(&self, ctx: Context<'_>, wait: u64) {
        let wait = if wait == 0 { OVERDUE_US } else { wait };
        let create = || Precise::new::<Self>(ctx, M::TITLE);
        if let Some(precise) = self.precise.get_or_init(create) {
            precise.set(Duration::from_micros(wait));
        }
    }

    /// Replaces the pending server timer with one that has no delay. This is called from the precise timer's file
    /// event. The server runs timers after file events, so the new timer fires in the same event loop iteration. Firing
    /// early is harmless: the callback finds nothing due, and rearms.
    #[cfg(target_os = "linux")]
    fn fire_now(&mut self) {
        let Some(ctx) = self
            .precise
            .get()
            .and_then(|precise| precise.as_ref()?.context())
        else {
            return;
        };
        if let Some(armed) = self.armed.take() {
            // Backdate the new timer to the old deadline. After a step back of its own clock, the server runs no
            // module timer until a new one is the earliest. If both of our modules are due, each new timer would
            // otherwise come after the other module's.
            let now = monotonic_clock();
            // SAFETY: the function takes no arguments, and only reads the server's clock.
            let server_now = unsafe { api!(RedisModule_MonotonicMicroseconds()) };
            // The server adds the period to that unsigned clock, which may have been reset. The sum must not wrap.
            let limit = server_now.saturating_sub(1_000);
            let period = -whole_millis(now.saturating_sub(armed.at).min(limit));
            armed.stop(ctx);
            self.armed = Some(Armed::start::<M>(ctx, period, now));
            self.set_precise(ctx, 0);
        }
    }

    /// Records that the timer has fired, after which the server frees it.
    fn fired(&mut self) {
        self.armed = None;
        self.set_for = Wakeup::default();
        self.are_writes_refused = false;
    }
}

#[cfg(target_os = "linux")]
impl<M: Module> super::precise::WokenUp for Timer<M> {
    fn wake_up() {
        with_state::<M, _>(|shared| shared.timer.fire_now());
    }
}

/// The polling interval while the server refuses writes.
const POLL_US: u64 = 10_000;

/// The maximum timer delay, 30 minutes. Redis up to 7.2.1 overflows on a delay above 2^31 microseconds, or 35.8
/// minutes, and then spins (redis#12474). Later deadlines are reached by rearming.
const MAX_WAIT_US: u64 = 30 * 60 * 1_000_000;

/// The server timer's callback.
unsafe extern "C" fn on_fire<M: Module>(ctx: *mut raw::RedisModuleCtx, _data: *mut c_void) {
    guard(|| {
        // SAFETY: the context lives until this function returns.
        let ctx = unsafe { Context::from_raw(ctx)? };
        with_state::<M, _>(|shared| shared.timer.fired());
        // A separate panic guard ensures that the timer is rearmed even if `on_timer` panics.
        guard(|| {
            with_state::<M, _>(|shared| {
                shared.timer.are_writes_refused = !shared.module.on_timer(ctx);
            })
        });
        let has_notifications = guard(|| notifications::flush(ctx));
        with_state::<M, _>(|shared| {
            shared.has_notifications = has_notifications == Some(true);
            shared.set_timer(ctx);
        });
        Some(())
    });
}
