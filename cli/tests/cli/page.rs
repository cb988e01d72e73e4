//! Runs the lines of docs/jobs.md and docs/reference/cli.md that start with `redis-lock`, and the pages' cron lines.

use crate::support::{Expect, Terminal};
use std::fs;
use std::os::unix::fs::symlink;
use testkit::{Server, address, cli, on_servers, root};

fn line_of<'p>(page: &'p str, start: &str) -> &'p str {
    page.lines().find(|line| line.starts_with(start)).unwrap()
}

/// Replaces the example's address with that of `server`. Panics if the line lacks that address, or has another.
fn on_loopback(line: &str, server: &Server) -> String {
    const EXAMPLE: &str = "10.0.0.2:6379";
    assert!(line.contains(EXAMPLE), "no shared server in: {line}");
    let line = line.replace(EXAMPLE, &address(server));
    cli::check_addresses(&line, &[address(server)]).unwrap();
    line
}

/// Runs a cron line three times without an address in the environment, and returns each output. The programs `report`,
/// `send` and `send-report` print their names.
fn run_on_three_hosts(line: &str, server: &Server) -> [String; 3] {
    cli::check_addresses(line, &[address(server)]).unwrap();
    // A child process writes the programs. A descriptor of ours could leak into another test's fork, and cause ETXTBSY.
    let install = r"for name in report send send-report; do printf '#!/bin/sh\necho %s\n' $name >$name; chmod +x $name; done";
    let run = |script| {
        // The man page's line looks for its job on the PATH.
        let script = format!("PATH=$HOME:$PATH; {script}");
        let mut shell = cli::command("sh");
        shell.args(["-c", &script]).current_dir(server.dir());
        shell.env("HOME", server.dir()).env("SHELL", "/bin/sh");
        shell.exits(0).0
    };
    run(install);
    [line; 3].map(run)
}

on_servers! {
    [redis_8_8]

    fn documented_cli_examples_run_with_the_expected_status(flavour) needs(replicaof, own_config) {
        let server = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&server).start();
        let token = server.call("LOCK.ACQUIRE lock:order:17 alice 600000").as_int();
        for job in ["backup", "report", "encode"] {
            symlink("/bin/echo", server.dir().join(job)).unwrap();
        }
        let pages = ["docs/jobs.md", "docs/reference/cli.md"].map(|page| fs::read_to_string(root().join(page)).unwrap()).concat();
        for line in pages.lines().filter(|line| line.starts_with("redis-lock")) {
            if line == "redis-lock top" {
                let url = format!("REDIS_URL={}", cli::url(&server));
                Terminal::start(&["env", &url, "sh", "-c", line]).wait_for_line(&["KEY", "HOLDERS"]);
                continue;
            }
            let line = line.replace("127.0.0.1:6379", &address(&server)).replace("127.0.0.1:6380", &address(&replica));
            cli::check_addresses(&line, &[address(&server), address(&replica)]).unwrap();
            // Expect `doctor` to exit with 1, since the test server is not configured for production.
            let status = i32::from(line.contains("doctor"));
            let (output, _) = cli::command("sh")
                .args(["-c", &line])
                .current_dir(server.dir())
                .env("REDIS_URL", cli::url(&server))
                .env("TOKEN", token.to_string())
                .exits(status);
            assert_ne!(output, "", "{line}");
        }
        assert_eq!(replica.info("replication")["role"], "master");
    }

    fn readme_and_man_page_job_runs_on_the_first_host_and_the_others_skip_it(flavour) {
        for (page, schedule, output) in [
            ("README.md", "", "report\n"),
            ("README.zh-CN.md", "", "report\n"),
            ("packaging/redis-lock.1", "0 3 * * * ", "send-report\n"),
        ] {
            let server = Server::start(flavour);
            let text = fs::read_to_string(root().join(page)).unwrap().replace(r"\-", "-");
            let line = line_of(&text, &format!("{schedule}redis-lock run"));
            let line = on_loopback(line.trim_start_matches(schedule), &server);
            assert_eq!(run_on_three_hosts(&line, &server), [output, "", ""], "{page}");
        }
    }

    fn cron_job_of_several_commands_runs_once_only_with_the_command_option(flavour) {
        let page = fs::read_to_string(root().join("docs/jobs.md")).unwrap();
        let quoted = |start| page.split('`').find(|code| code.starts_with(start)).unwrap();
        let line = line_of(&page, "set -a");
        for (line, on_other_hosts) in [
            (line.replace(quoted("-- "), quoted("-c ")), ""),
            (format!("{line} && ./send"), "send\n"),
        ] {
            let server = Server::start(flavour);
            let variable = on_loopback(line_of(&page, "REDIS_LOCK_URL="), &server);
            fs::write(server.dir().join("redis-lock.env"), variable).unwrap();
            let expected = ["report\nsend\n", on_other_hosts, on_other_hosts];
            assert_eq!(run_on_three_hosts(&line, &server), expected, "{line}");
        }
    }
}
