//! The subcommands and top-level options, as clap definitions.

use crate::{connect, doctor, failover, list, release, run, setup, show, top};
use clap::{ArgAction, Args, Parser, Subcommand};

const ENVIRONMENT: &str =
    "Without an address, the server is REDIS_LOCK_URL, or redis://127.0.0.1:6379.
The password is REDIS_LOCK_AUTH, or part of REDIS_LOCK_URL. It is refused on the command line.
Unless REDIS_LOCK_URL is set, REDIS_URL, REDISCLI_AUTH and VALKEYCLI_AUTH count too.";

/// Runs jobs under a lock, and operates the locks of a Redis or Valkey server
#[derive(Parser)]
#[command(name = "redis-lock", version, after_help = ENVIRONMENT, disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    #[command(flatten)]
    help: Help,
    #[command(flatten)]
    pub(crate) connection: connect::Options,
}

// Replaces clap's built-in help flag, because `-h` means the host here.
#[derive(Args)]
#[command(disable_help_flag = true)]
struct Help {
    /// Print help, as -h does without a host
    #[arg(long, action = ArgAction::Help, global = true)]
    help: Option<bool>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a command while holding a lock
    Run(run::Options),
    /// List the locks that are held
    List(list::Options),
    /// Show who holds a lock, who waits for it, and its slow log
    Show(show::Options),
    /// Release a lock whose holder is gone
    Release(release::Options),
    /// Check the servers' configuration
    Doctor(doctor::Options),
    /// Succeed only if this node of a quorum votes
    Ready,
    /// Watch the locks live
    Top(top::Options),
    /// Move the primary to a replica, without the quiet time
    Failover(failover::Options),
    /// Add the module to the configuration of a server on this host
    Setup(setup::Options),
    /// Take the module out of the configuration of a server on this host
    Remove(setup::Request),
}

/// Shows the held, contended and watched locks of a server
#[derive(Parser)]
#[command(name = "redis-lock-top", version, after_help = ENVIRONMENT)]
pub(crate) struct TopArguments {
    #[command(flatten)]
    pub(crate) top: top::Options,
    #[command(flatten)]
    help: Help,
    #[command(flatten)]
    pub(crate) connection: connect::Options,
}
