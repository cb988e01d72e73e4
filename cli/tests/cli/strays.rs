//! How `redis-lock run` treats the processes that a job puts into groups of their own, as `timeout` does.

use crate::support::{Terminal, Wrapper, redis_lock};
use nix::sys::signal::Signal::{SIGKILL, SIGSTOP, SIGTERM};
use nix::sys::signal::{kill, killpg};
use nix::unistd::Pid;
use std::fs;
use testkit::{Server, cli, on_servers, wait_until};

/// A step that prints its process id, and outlasts the test unless it is stopped.
const STEP: &str = "timeout 90 sh -c 'echo $$; exec sleep 90'";

/// Like [`STEP`], but it only reports TERM.
const STUBBORN_STEP: &str = "timeout -s KILL 90 sh -c \
    'trap \"echo TERM\" TERM; echo $$; while :; do sleep 0.1; done' 2>&-";

/// A process of a job. It is killed when the test ends.
struct Process(Pid);

impl Process {
    fn printed_by(wrapper: &Wrapper) -> Self {
        Self(Pid::from_raw(wrapper.next_line().parse().unwrap()))
    }

    /// A process has no environment from the moment when it begins to exit.
    fn works(&self) -> bool {
        fs::read(format!("/proc/{}/environ", self.0)).is_ok_and(|text| !text.is_empty())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.works() {
            let _ = kill(self.0, SIGKILL);
        }
    }
}

/// Starts a job that runs `step` and would then go on. Returns when the step works.
fn start(server: &Server, arguments: &str, step: &str) -> (Wrapper, Process) {
    let script = format!("{step}; echo went on");
    let wrapper = Wrapper::start(&mut redis_lock(server, arguments), &script);
    let step = Process::printed_by(&wrapper);
    wait_until("the step to work", || step.works());
    (wrapper, step)
}

on_servers! {
    [redis_8_8]

    fn a_step_under_timeout_has_ended_when_a_terminated_run_exits(flavour) {
        let server = Server::start(flavour);
        let (mut wrapper, step) = start(&server, "run --grace 2s job --", STUBBORN_STEP);
        wrapper.signal(SIGTERM);
        wrapper.prints("TERM");
        assert_eq!(wrapper.status(), None);
        assert!(!step.works());
        assert_eq!(server.dbsize(), 0);
    }

    fn a_step_under_timeout_is_stopped_when_the_lock_is_lost(flavour) {
        let server = Server::start(flavour);
        let (mut wrapper, step) = start(&server, "run --ttl 6s job --", STEP);
        server.call("DEL job");
        assert_eq!(wrapper.status(), Some(76));
        assert!(!step.works());
    }

    fn the_guard_kills_a_step_under_timeout_if_run_is_killed_or_frozen(flavour) {
        let server = Server::start(flavour);
        for (arguments, signal) in [
            ("run killed --", SIGKILL),
            ("run outer redis-lock run inner --", SIGKILL),
            ("run --ttl 3s frozen --", SIGSTOP),
        ] {
            let (wrapper, step) = start(&server, arguments, STEP);
            wrapper.signal(signal);
            wait_until("the step to end", || !step.works());
        }
    }

    fn the_guard_kills_a_step_that_has_outlived_the_commands_group(flavour) {
        let server = Server::start(flavour);
        let (wrapper, step) = start(&server, "run --grace 10s job --", STUBBORN_STEP);
        wrapper.signal(SIGTERM);
        wrapper.prints("TERM");
        wrapper.signal(SIGKILL);
        wait_until("the step to end", || !step.works());
    }

    /// A service manager signals the job directly too, so the command ends before `run` would forward the signal.
    fn a_step_under_timeout_is_stopped_if_the_command_gets_the_signal_too(flavour) {
        let server = Server::start(flavour);
        let script = format!("echo $$; {STEP}; echo went on");
        let mut wrapper = Wrapper::start(&mut redis_lock(&server, "run job --"), &script);
        let [command, step] = [(); 2].map(|()| Process::printed_by(&wrapper));
        wrapper.signal(SIGTERM);
        killpg(command.0, SIGTERM).unwrap();
        assert_eq!(wrapper.status(), None);
        assert!(!step.works());
    }

    fn ctrl_c_stops_a_step_under_timeout_while_the_job_has_the_terminal(flavour) {
        let server = Server::start(flavour);
        let url = format!("REDIS_URL={}", cli::url(&server));
        let script = "read a; timeout 90 sh -c 'echo step $$ works; exec sleep 90' & read a";
        let terminal = Terminal::start(&["env", &url, "redis-lock", "run", "job", "sh", "-c", script]);
        terminal.press("Enter");
        terminal.wait_for_line(&["step", "works"]);
        let id = terminal.screen().split_whitespace().find_map(|word| word.parse().ok());
        let step = Process(Pid::from_raw(id.unwrap()));
        terminal.press("C-c");
        terminal.wait_for_line(&["ended with"]);
        assert!(!step.works());
    }

    fn a_job_that_ends_by_itself_may_leave_a_daemon_in_another_group(flavour) {
        let server = Server::start(flavour);
        let mut wrapper = Wrapper::start(&mut redis_lock(&server, "run job --"), &format!("{STEP} & cat"));
        let daemon = Process::printed_by(&wrapper);
        assert_eq!(wrapper.finish(), Some(0));
        assert_eq!(server.dbsize(), 0);
        wait_until("the daemon to work on", || daemon.works());
    }

    fn a_stop_spares_a_daemon_in_its_own_session_and_the_steps_of_other_jobs(flavour) {
        let server = Server::start(flavour);
        let (_other, other_step) = start(&server, "run other --", STEP);
        let (mut wrapper, daemon) = start(&server, "run job --", &format!("setsid {STEP}"));
        wrapper.signal(SIGTERM);
        assert_eq!(wrapper.status(), None);
        assert!(daemon.works() && other_step.works());
    }

    fn a_command_that_is_being_stopped_may_let_its_worker_in_another_group_finish(flavour) {
        let server = Server::start(flavour);
        // The worker ends when the command's handler has run. TERM would end it without its last line.
        let script = "dir=$(mktemp -d); trap 'sleep 0.3; rmdir $dir; wait' TERM; \
            timeout 90 sh -c \"echo started; while [ -d $dir ]; do sleep 0.05; done; echo finished\" & wait";
        let mut wrapper = Wrapper::start(&mut redis_lock(&server, "run --ttl 9s --grace 3s job --"), script);
        wrapper.prints("started");
        server.call("DEL job");
        wrapper.prints("finished");
        assert_eq!(wrapper.status(), Some(76));
    }
}
