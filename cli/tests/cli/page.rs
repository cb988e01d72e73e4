//! Runs the lines of docs/jobs.md and docs/reference/cli.md that start with `redis-lock`, and the READMEs' job.

use crate::support::{Expect, Terminal};
use std::fs;
use std::os::unix::fs::symlink;
use testkit::{Server, address, cli, on_servers, root};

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

    fn readme_job_runs_on_the_first_host_and_the_second_skips_it(flavour) {
        for page in ["README.md", "README.zh-CN.md"] {
            let server = Server::start(flavour);
            symlink("/bin/echo", server.dir().join("report")).unwrap();
            let text = fs::read_to_string(root().join(page)).unwrap();
            let line = text.lines().find(|line| line.starts_with("redis-lock run")).unwrap();
            let mut host = cli::command("sh");
            host.args(["-c", line]).current_dir(server.dir()).env("REDIS_URL", cli::url(&server));
            assert_eq!([host.exits(0).0, host.exits(0).0], ["\n", ""], "{page}");
        }
    }
}
