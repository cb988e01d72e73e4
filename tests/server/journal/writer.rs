//! The journal's thread, when it hangs and when the server crashes.

use std::fs;
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use testkit::{SetClock, on_every_server, wait_at_most, wait_until};

use super::{SHORT, assert_pauses_for, build, doctor_line, hold, journal_field, journal_of};

const PATIENCE: Duration = Duration::from_secs(40);

/// Takes a lease on a file until its input ends. Linux meanwhile blocks whoever opens the file for writing.
const BLOCK_OPENING: &str = "import fcntl, signal, sys
signal.signal(signal.SIGIO, signal.SIG_IGN)
file = open(sys.argv[1])
fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
print(flush=True)
sys.stdin.read()";

on_every_server! {
    fn writer_that_hangs_is_reported_until_it_goes_on(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "k");
        let (working, blocked) = (journal_field(&server, "state"), server.dir().join("blocked"));
        fs::write(&blocked, "").unwrap();
        let mut python = Command::new("python3");
        python.args(["-ISc", BLOCK_OPENING]).arg(&blocked).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut blocker = python.spawn().unwrap();
        blocker.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        // The writer notices that its file was replaced, and opens the new one.
        fs::rename(blocked, journal_of(&server)).unwrap();

        wait_at_most(PATIENCE, || (journal_field(&server, "state") != working).then_some(())).expect("a failing journal");
        assert!(doctor_line(&server, "its writer has been stuck").is_some());
        assert!(blocker.wait().unwrap().success());
        wait_until("the journal to work", || journal_field(&server, "state") == working);
    }

    /// A writer that still ran would see the lease expire, and take the pause out of the header.
    ///
    /// The memory test would overwrite valgrind's own memory, and valgrind runs only the optimized build.
    fn writer_takes_no_turn_during_a_crash_reports_memory_test(flavour) needs(own_config, debug_build) {
        let clock = SetClock::new();
        let server = build(flavour).clock(&clock).config("crash-memcheck-enabled", "yes").config("jemalloc-bg-thread", "no").start();
        // This makes the memory test outlast a turn.
        assert!(server.call("SETRANGE ballast 50000000 x").as_int() > 0);
        assert!(server.call(("LOCK.ACQUIRE", "k", "alice", SHORT)).as_int() > 0);
        server.raw().send("DEBUG SEGFAULT");
        wait_at_most(PATIENCE, || server.log().contains("FAST MEMORY TEST").then_some(())).expect("the memory test");
        clock.set_ahead(61_000);
        // The report may end early: the kernel reads a thread's overwritten memory when it resumes that thread.
        let has_ended = || fs::read_to_string(format!("/proc/{}/stat", server.pid())).unwrap().contains(") Z ");
        wait_at_most(PATIENCE, || has_ended().then_some(())).expect("the server's end");
        assert_pauses_for(&server.wait_for_end().start(), SHORT);
    }
}
