//! `redis-lock run`: its options, the job's arguments and environment, and the exit status.

use crate::support::{
    Expect, Terminal, Wrapper, redis_lock, redis_lock_at, urls, wait_for_waiters,
};
use nix::sys::signal::Signal::{SIGHUP, SIGUSR1};
use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use testkit::{Proxy, Quorum, Server, cli, on_servers, wait_until};

/// Starts a `redis-lock run` that waits for the lock `job` without a timeout. Returns the process and the first line of
/// its standard error.
fn wait_for_warning(server: &Server) -> (Wrapper, String) {
    let (reader, writer) = UnixStream::pair().unwrap();
    reader
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let mut command = redis_lock(server, "run job --");
    let job = Wrapper::start(command.stderr(OwnedFd::from(writer)), "echo ran");
    (job, BufReader::new(reader).lines().next().unwrap().unwrap())
}

on_servers! {
    [redis_8_8]

    fn the_job_gets_its_arguments_as_they_are(flavour) {
        let server = Server::start(flavour);
        let arguments = [&b"a  b"[..], b"", b"$HOME;*'\"", b"--ttl", b"--", b"\xff\n"];
        let mut command = redis_lock(&server, "run job -- printf %s|");
        let output = command.args(arguments.map(OsStr::from_bytes)).output().unwrap();
        assert_eq!(output.stdout, b"a  b||$HOME;*'\"|--ttl|--|\xff\n|");
    }

    fn run_exports_the_key_owner_and_token_to_the_job(flavour) {
        let server = Server::start(flavour);
        let script = "echo started; echo $LOCK_KEY $LOCK_OWNER $LOCK_TOKEN; cat";
        let wrapper = Wrapper::start(&mut redis_lock(&server, "run job --"), script);
        wrapper.prints("started");
        let info = server.call("LOCK.INFO job");
        let owner = info.field("owners").items()[0].as_text();
        wrapper.prints(&format!("job {owner} {}", info.field("token").as_int()));
    }

    fn run_exits_with_the_status_of_the_job(flavour) {
        let server = Server::start(flavour);
        for (script, status) in [("true", 0), ("exit 42", 42), ("kill -9 $$", 137), ("kill -40 $$", 168)] {
            redis_lock(&server, "run job -- sh -c").arg(script).exits(status);
            assert_eq!(server.dbsize(), 0);
        }
        redis_lock(&server, "run -w 20 job -- ./missing").fails(127, "./missing");
        redis_lock(&server, "run -w 20 job -- /").fails(126, "denied");
        wait_until("the release", || server.dbsize() == 0);
    }

    fn run_has_distinct_exit_statuses_for_busy_lost_refused_and_unreachable(flavour) {
        let server = Server::build(flavour).without_follower().start();
        let mut holder = Wrapper::holding(&mut redis_lock(&server, "run job --"));
        for (options, status) in [("-n", 75), ("-w 0.1", 75), ("-n -E 0", 0), ("-sn -E 9", 9)] {
            let output = redis_lock(&server, &format!("run {options} job -- echo ran")).exits(status);
            assert_eq!(output, (String::new(), String::new()));
        }
        redis_lock(&server, "run -n --verbose job -- true").fails(75, "busy");
        let token = server.call("LOCK.INFO job").field("token").as_int();
        redis_lock(&server, &format!("release job --token {token}")).succeeds();
        assert_eq!(holder.finish(), Some(76));

        server.call("LOCK.ACQUIRE job other 600000");
        server.call("CONFIG SET lock.max-waiters 0");
        redis_lock(&server, "run -E 0 job -- echo ran").fails(0, "QUEUEFULL");

        server.call("RPUSH list a");
        redis_lock(&server, "run list -- true").fails(77, "WRONGTYPE");
        let bare = Server::build(flavour).without_module().start();
        redis_lock(&bare, "run job -- true").fails(77, "module is not loaded");
        let mut command = redis_lock(&server, "run job -- true");
        let _paused = server.pause();
        command.fails(69, "no reply in time");
    }

    fn run_on_a_quorum_node_warns_without_the_quorum_or_local_flag(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let (output, warning) = redis_lock(&quorum[0], "run job -- echo ran").exits(0);
        assert_eq!(output, "ran\n");
        assert!(warning.contains("add --quorum"), "{warning}");
        for option in ["--local", "--quorum"] {
            assert_eq!(redis_lock(&quorum[0], &format!("run {option} other -- true")).exits(0).1, "");
        }
    }

    fn run_keeps_sending_qrelease_for_an_acquire_that_a_coordinator_never_answered(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let silent = Server::build(flavour).coordinator_only().config("quorum.nodes", &quorum.addresses()).start();
        silent.call("CLIENT PAUSE 600000 WRITE");
        let coordinators = urls([silent.port(), quorum[0].port()]);
        let mut job = Wrapper::holding(&mut redis_lock_at(&coordinators, "run --quorum job --"));
        for _ in 0..4 {
            quorum[0].call("CONFIG RESETSTAT");
            wait_until("another release", || quorum[0].call("INFO commandstats").as_text().to_lowercase().contains("lock.qrelease"));
        }
        assert_eq!(job.finish(), Some(0));
    }

    fn nonblocking_run_warns_when_the_busy_key_has_no_expiry(flavour) {
        let server = Server::start(flavour);
        let run = || redis_lock(&server, "run -n -E 0 job -- echo ran").exits(0);
        server.call("SET job data");
        let (output, warning) = run();
        assert_eq!(output, "");
        assert!(warning.contains("no expiry"), "{warning}");
        server.call("EXPIRE job 600");
        assert_eq!(run(), (String::new(), String::new()));
    }

    fn a_long_wait_for_a_data_key_warns_once(flavour) {
        let server = Server::start(flavour);
        server.call("SET job data");
        let (_, warnings) = redis_lock(&server, "run --wait 3s -E 0 job -- true").exits(0);
        assert_eq!(warnings.lines().count(), 1, "{warnings}");
        assert!(warnings.contains("data"), "{warnings}");

        let (job, warning) = wait_for_warning(&server);
        assert!(warning.contains("\"job\" is blocked by a key that never expires"), "{warning}");
        server.call("DEL job");
        job.prints("ran");
    }

    fn run_that_waits_in_a_quiet_time_prints_a_hint_and_then_runs_the_job(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("lock.max-ttl", "600000").start();
        let (job, hint) = wait_for_warning(&server);
        assert!(hint.contains("\"job\" has no holder, still waiting: the server is likely in a quiet time"), "{hint}");
        server.call("LOCK.QUIET END");
        job.prints("ran");
    }

    fn waiting_run_prints_the_servers_noreplicas_error(flavour) {
        let server = Server::start(flavour);
        server.call("CONFIG SET min-replicas-to-write 1");
        let (_job, warning) = wait_for_warning(&server);
        assert!(warning.contains("the server grants no locks, still waiting: NOREPLICAS Not enough"), "{warning}");
    }

    fn run_exits_64_and_explains_invalid_options(flavour) {
        let server = Server::start(flavour);
        for (options, cause) in [
            ("--ttl 30000", "unit"),
            ("--ttl 0s", "at least 100ms"),
            ("--grace 11s", "a third"),
            ("--limit 0", "--limit"),
            ("--limit 2 -s", "cannot be used with"),
            ("--limit 2 --quorum", "cannot be used with"),
            ("--permits 2", "--limit"),
            ("--permits 2 -s", "cannot be used with"),
            ("--permits 2 --quorum", "cannot be used with"),
            ("--limit 2 --permits 0", "--permits"),
            ("--limit 2 --permits 3", "--permits must not exceed --limit"),
            ("--limit 2000 --permits 1001", "1..=1000"),
            ("-E 256", "256"),
            ("--cert cert.pem", "--key"),
            ("--cacert missing.pem", "missing.pem"),
            ("--url nonsense", "expected a URL"),
            ("--sentinel locks", "not a Sentinel"),
        ] {
            redis_lock(&server, &format!("run {options} job -- true")).fails(64, cause);
        }
        redis_lock_at(&urls([server.port(); 2]), "run job -- true").fails(64, "several URLs");
        assert_eq!(server.info_number("lock", "lock_grants"), 0);
    }

    fn at_least_keeps_the_lock_after_the_job_so_later_runs_are_skipped(flavour) {
        let server = Server::start(flavour);
        let start = || redis_lock(&server, "run -n --ttl 1s --at-least 10m job -- echo ran");
        assert_eq!(start().succeeds(), "ran\n");
        for left in [598_000, 596_000] {
            wait_until("two seconds to pass", || server.call("PTTL job").as_int() < left);
            assert_eq!(start().exits(75).0, "");
        }
        // After the job, the lock expires at the end of `--at-least`, not of `--ttl`.
        redis_lock(&server, "run --ttl 1h --at-least 10m other -- true").succeeds();
        assert!((500_000..700_000).contains(&server.call("PTTL other").as_int()));
    }

    fn run_shortens_its_default_ttl_to_the_servers_max_ttl(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("lock.max-ttl", "12000").start();
        server.call("LOCK.QUIET END");
        redis_lock(&server, "run --ttl 30s job -- true").fails(77, "lock.max-ttl");
        redis_lock(&server, "run --at-least 20s job -- true").fails(77, "lock.max-ttl");
        redis_lock(&server, "run --at-least 10s other -- true").succeeds();
        // With the default lease of 30 s, `run` sends TERM to the job when 9 s are left. Here `lock.max-ttl` caps the
        // lease at 12 s, and then at 8 s. `run` must scale the 9 s down too, or it would stop the job.
        let mut holder = Wrapper::holding(&mut redis_lock(&server, "run job --"));
        server.call("CONFIG SET lock.max-ttl 8000");
        let renewals = || server.info_number("lock", "lock_renewals");
        let before = renewals();
        wait_until("two renewals", || renewals() >= before + 2);
        assert_eq!(holder.finish(), Some(0));
    }

    fn jobs_share_a_lock_up_to_the_limit(flavour) {
        let server = Server::start(flavour);
        let _holders = [(); 2].map(|()| Wrapper::holding(&mut redis_lock(&server, "run --limit 2 job --")));
        for (mode, status) in [("--limit 2", 75), ("-x", 75), ("--limit 3", 0), ("-s", 0)] {
            redis_lock(&server, &format!("run -n {mode} job -- true")).exits(status);
        }
    }

    fn a_job_takes_all_its_permits_or_none(flavour) {
        let server = Server::start(flavour);
        let mut holder = Wrapper::holding(&mut redis_lock(&server, "run --limit 5 --permits 3 job --"));
        for (permits, status) in [(3, 75), (2, 0), (1, 0)] {
            redis_lock(&server, &format!("run -n --limit 5 --permits {permits} job -- true")).exits(status);
        }
        let mut waiter = Wrapper::start(&mut redis_lock(&server, "run --limit 5 --permits 5 job --"), "exit 3");
        wait_for_waiters(&server, "job", 1);
        assert_eq!(holder.finish(), Some(0));
        assert_eq!(waiter.status(), Some(3));
        assert_eq!(server.dbsize(), 0);
    }

    /// A job with `--ttl 1h` runs normally after waiting in the queue. A lock granted from the queue can start with a
    /// short lease, which `run` must not mistake for a one-hour lease that is about to expire.
    fn run_with_a_one_hour_ttl_runs_its_job_after_waiting_in_the_queue(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE job other 600000");
        let mut waiter = Wrapper::start(&mut redis_lock(&server, "run --ttl 1h job --"), "exit 3");
        wait_for_waiters(&server, "job", 1);
        server.call("LOCK.RELEASE job other");
        assert_eq!(waiter.status(), Some(3));
    }

    fn run_holds_the_lock_until_the_jobs_background_processes_exit(flavour) {
        let server = Server::start(flavour);
        let script = "exec 3<&0; (while kill -0 $$ 2>&-; do sleep 0.05; done; echo orphan; cat <&3) & exit 3";
        let mut wrapper = Wrapper::start(&mut redis_lock(&server, "run job --"), script);
        wrapper.prints("orphan");
        redis_lock(&server, "run -w 0.3 job -- true").exits(75);
        assert_eq!(wrapper.finish(), Some(3));
    }

    fn a_failed_release_keeps_the_status_of_the_job(flavour) {
        let server = Server::start(flavour);
        let network = Proxy::start();
        network.lead_to(server.port());
        let mut wrapper = Wrapper::holding(&mut redis_lock_at(&urls([network.port()]), "run job --"));
        network.cut_off_from_all_but(&[]);
        assert_eq!(wrapper.finish(), Some(0));
    }

    fn run_under_nohup_ignores_sighup_and_forwards_sigusr1(flavour) {
        let server = Server::start(flavour);
        let mut command = cli::command("nohup");
        command.args(["redis-lock", "-u", &cli::url(&server), "run", "job", "--"]);
        let script = "trap 'exit 3' USR1; (echo started; exec sleep 90) & wait";
        let mut wrapper = Wrapper::start(&mut command, script);
        wrapper.prints("started");
        wrapper.signal(SIGHUP);
        wrapper.signal(SIGUSR1);
        assert_eq!(wrapper.status(), Some(3));
    }

    fn run_gives_the_terminal_to_the_job_and_then_back_to_the_shell(flavour) {
        let server = Server::start(flavour);
        let script = "redis-lock -u $0 run job -- sh -c 'read a; echo job $a; read a; echo job $a'
            read b; echo shell $b";
        let terminal = Terminal::start(&["sh", "-c", script, &cli::url(&server)]);
        for (keys, line) in [("x Enter", "job x"), ("C-z y Enter", "job y"), ("z Enter", "shell z")] {
            keys.split(' ').for_each(|key| terminal.press(key));
            terminal.wait_for_line(&[line]);
        }
    }
}
