//! Provokes the errors in the troubleshooting page's section "Errors from the command".

use crate::support::{Expect, redis_lock, redis_lock_at, urls};
use testkit::{Server, free_port, on_servers, root};

on_servers! {
    [redis_8_8]

    fn cli_prints_each_error_quoted_on_the_troubleshooting_page(flavour) needs(replicaof, own_config) {
        let (server, protected) = (Server::start(flavour), Server::start(flavour));
        assert_eq!(protected.call("CONFIG SET requirepass secret"), "OK");
        let mut with_wrong_password = redis_lock(&protected, "list");
        with_wrong_password.env("REDIS_LOCK_AUTH", "wrong");
        // A server cannot replace a folder with its new configuration file, even as root.
        let _replica = Server::build(flavour).replica_of(&server).start();
        let file = &server.info("server")["config_file"];
        std::fs::remove_file(file).unwrap();
        std::fs::create_dir(file).unwrap();
        let mistakes = [
            redis_lock_at(&urls([free_port()]), "list"),
            redis_lock(&protected, "list"),
            with_wrong_password,
            redis_lock(&server, "failover"),
            redis_lock(&server, "-a secret list"),
            redis_lock(&server, "run --ttl 30 job -- true"),
            redis_lock(&server, "run job"),
            redis_lock(&server, "acquire job"),
            redis_lock(&server, "run job -- ./missing"),
        ];
        let page = std::fs::read_to_string(root().join("docs/troubleshooting.md")).unwrap();
        let section = page.split("\n## ").find(|section| section.starts_with("Errors from the command")).unwrap();
        let quotes: Vec<_> = section.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
        assert_eq!(quotes.len(), mistakes.len());
        for (quote, mut mistake) in quotes.into_iter().zip(mistakes) {
            let output = mistake.output().unwrap();
            assert!(String::from_utf8_lossy(&output.stderr).contains(quote), "{quote}: {output:?}");
        }
    }

    fn refused_login_names_the_variables_that_make_it_work(flavour) needs(own_config) {
        let server = Server::start(flavour);
        assert_eq!(server.call("ACL SETUSER admin on >word ~* &* +@all"), "OK");
        let file = &server.info("server")["config_file"];
        assert_eq!(server.call("CONFIG SET requirepass secret"), "OK");
        let (setup, remove) = (format!("setup {file}"), format!("remove {file}"));
        let commands = [
            "list", "show job", "release job --token 1", "run job -- true", "run --quorum job -- true", "top --once",
            "doctor", "ready", "failover", "setup", &setup, &remove,
        ];
        for (password, refusal) in [("", "needs a password"), ("wrong", "authentication failed")] {
            let variables = [("REDIS_LOCK_AUTH", password), ("REDIS_LOCK_SENTINEL_AUTH", password)];
            let after_refusal = |arguments: &str| {
                let output = redis_lock(&server, arguments).envs(variables).output().unwrap();
                let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
                text.split_once(refusal).unwrap_or_else(|| panic!("{arguments}: {text}")).1.to_owned()
            };
            for arguments in commands {
                let hint = after_refusal(arguments);
                assert!(hint.contains("REDIS_LOCK_AUTH") && hint.contains("REDIS_LOCK_USER"), "{arguments}: {hint}");
            }
            let hint = after_refusal("list --sentinel main");
            assert!(hint.contains("REDIS_LOCK_SENTINEL_USER") && !hint.contains("REDIS_LOCK_AUTH"), "{hint}");
            let hook = after_refusal(&format!("failover --before-stop --url {}", urls([server.port()])));
            assert!(!hook.contains("REDIS_LOCK"), "{hook}");
        }
        redis_lock(&server, "list").env("REDIS_LOCK_USER", "admin").env("REDIS_LOCK_AUTH", "word").exits(0);
    }
}

on_servers! {
    [redis_6_2]

    fn setup_says_that_a_server_is_too_old(flavour) needs(unsupported_server, own_config) {
        let server = Server::build(flavour).without_module().start();
        let arguments = format!("setup {}", server.info("server")["config_file"]);
        let output = redis_lock(&server, &arguments).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("Upgrade the server first"), "{output:?}");
    }
}
