//! The `redis-lock` command.

fn main() -> std::process::ExitCode {
    redis_lock_cli::main()
}
