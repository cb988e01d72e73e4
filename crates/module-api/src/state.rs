//! A module's global state, which one callback at a time can borrow.

use super::context::Context;
use super::main_thread::MainThread;
use super::module::{Module, Wakeup};
use super::string::OwnedStr;
use super::timer::Timer;
use std::cell::RefCell;

/// The global cell that holds a module's state.
pub struct State<M: Module>(MainThread<RefCell<Shared<M>>>);

/// The module's own state, and this crate's bookkeeping for it.
#[derive(Default)]
pub(crate) struct Shared<M: Module> {
    pub(crate) module: M,
    pub(crate) timer: Timer<M>,
    /// Set when `notifications::flush` leaves some notifications queued, so that the timer fires to send them.
    pub(crate) has_notifications: bool,
    /// Keeps the last string returned by a setting's getter alive, so that the caller can read it.
    pub(crate) shown_setting: Option<OwnedStr>,
}

impl<M: Module> Default for State<M> {
    fn default() -> Self {
        Self(MainThread(RefCell::default()))
    }
}

impl<M: Module> Shared<M> {
    /// Schedules the timer for the module's next deadline.
    pub(crate) fn set_timer(&mut self, ctx: Context<'_>) {
        let wakeup = self.next_wakeup(ctx);
        self.timer.set(ctx, wakeup);
    }

    /// Reschedules the timer on a cron tick, and stops it if it is no longer needed.
    pub(crate) fn review_timer(&mut self, ctx: Context<'_>) {
        let wakeup = self.next_wakeup(ctx);
        self.timer.review(ctx, wakeup);
    }

    fn next_wakeup(&mut self, ctx: Context<'_>) -> Wakeup {
        let mut wakeup = self.module.next_wakeup(ctx);
        wakeup.at_once |= self.has_notifications;
        wakeup
    }
}

/// Runs `f` with the state. Returns `None` if the state is already borrowed, as in a nested callback.
pub(crate) fn with_state<M: Module, R>(f: impl FnOnce(&mut Shared<M>) -> R) -> Option<R> {
    let State(MainThread(cell)) = M::state();
    cell.try_borrow_mut().ok().map(|mut shared| f(&mut shared))
}
