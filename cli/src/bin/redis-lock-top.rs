//! `redis-lock top` as a program of its own. The packages have a link to `redis-lock` instead.

fn main() -> std::process::ExitCode {
    redis_lock_cli::top_main()
}
