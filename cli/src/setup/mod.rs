//! `redis-lock setup` and `redis-lock remove`: add the module to the configuration of a server on this host, and take
//! it out again.
//!
//! Both build a [`Plan`], print it, and change files only with `--yes`. Neither restarts the server, sends
//! it a command that changes anything, or touches its persistence and eviction settings.

mod additions;
mod best_effort;
mod differences;
mod drift;
mod edit;
mod held_back;
mod hook;
mod instance;
mod io_threads;
mod leftovers;
mod login;
mod options;
mod order;
mod own_lines;
mod plan;
mod prerequisites;
mod remove;
mod replication;
mod restart;
mod settings;
mod sharing;

pub(crate) use options::{Options, Request};

use crate::connect;
use crate::deployment::Level;
use crate::failure::Result;
use instance::Instance;
use plan::Plan;

pub(crate) fn run(connection: &connect::Options, options: &Options) -> Result<u8> {
    let request = &options.request;
    let Instance { config, running } = Instance::find(connection, request.file.as_deref())?;
    let mut running =
        running.map_err(|failure| failure.context("the checks need the running server"))?;
    let mut plan = Plan::about(&config, Some(&running));
    if options.stop_hook {
        return hook::install(&config, &running, plan, request);
    }
    let level = Level::from_flag(options.best_effort);
    additions::add(&config, &running, options, &mut plan)?;
    prerequisites::check(&config, &running, level, &mut plan);
    replication::check(&config, &running, level, &mut plan);
    order::check(&config, &running, level, &mut plan);
    restart::check(&config, &mut running, &mut plan);
    sharing::check(&config, Some(&running), &mut plan);
    replication::name_remaining_problems(&running, level, &mut plan);
    plan.carry_out(request, || Ok(()))
}

pub(crate) fn remove(connection: &connect::Options, request: &Request) -> Result<u8> {
    let Instance { config, running } = Instance::find(connection, request.file.as_deref())?;
    let mut running = running.ok();
    let mut plan = Plan::about(&config, running.as_ref());
    let has_hook = hook::uninstall(&config, running.as_ref(), &mut plan);
    remove::delete_lines(&config, running.as_ref(), &mut plan);
    match &mut running {
        Some(running) => restart::check(&config, running, &mut plan),
        None => restart::check_stopped(&config, &mut plan),
    }
    sharing::check(&config, running.as_ref(), &mut plan);
    plan.carry_out(request, || {
        if has_hook {
            crate::host::unit::reload()
        } else {
            Ok(())
        }
    })
}
