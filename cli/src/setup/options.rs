//! The command-line options of `setup` and `remove`.

use crate::duration;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;

/// The arguments that `setup` and `remove` have in common.
#[derive(Args)]
pub(crate) struct Request {
    /// The file that the server is started with. By default, that of the server at the given address, or else the
    /// usual one
    pub(super) file: Option<PathBuf>,
    /// Apply the plan, instead of only showing it
    #[arg(long)]
    pub(super) yes: bool,
    /// Go on although a check fails. The next restart can then lose data
    #[arg(long)]
    pub(super) force: bool,
}

#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) request: Request,
    /// The longest lease, and so the pause after a restart. By default that of the server's primary or replicas, or 60s
    #[arg(long, value_name = "DURATION", value_parser = max_ttl)]
    pub(super) max_ttl: Option<Duration>,
    /// The path of the module
    #[arg(
        long,
        value_name = "FILE",
        default_value = "/usr/lib/redis/modules/libredis_lock.so", value_parser = module
    )]
    pub(super) module: PathBuf,
    /// Instead, install the systemd drop-in that hands over before the server stops
    #[arg(long, conflicts_with_all = ["max_ttl", "module"])]
    pub(super) stop_hook: bool,
    /// Add the module with its defaults, without lock.max-ttl and min-replicas-to-write. A lost disk, a power cut or
    /// an unusual failover can then give a lock a second holder
    #[arg(long, conflicts_with_all = ["max_ttl", "stop_hook"])]
    pub(super) best_effort: bool,
}

fn max_ttl(text: &str) -> Result<Duration, String> {
    let time = duration::with_unit(text)?;
    if time.as_millis() == 0 {
        return Err(
            "must be at least 1ms: the strict level needs a limit. To have none, use --best-effort instead".to_owned(),
        );
    }
    Ok(time)
}

/// Parses `--module`. The file name must contain `libredis_lock`, because `remove` recognises the `loadmodule` line by
/// that name, and a server does not start if that line names a file that is not a module.
fn module(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.contains("libredis_lock") {
        Ok(path)
    } else {
        Err("expected the file libredis_lock.so")
    }
}
