//! Builds `redis-lock top` as the separate program `redis-lock-top`. The release packages install a symbolic link to
//! `redis-lock` under that name instead.

fn main() -> std::process::ExitCode {
    redis_lock_cli::top_main()
}
