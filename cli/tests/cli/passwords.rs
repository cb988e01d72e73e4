//! Tests that messages quote no password, and that the words in a key do not change them.

use crate::support::{Expect, redis_lock, redis_lock_at, urls};
use testkit::{Sentinels, Server, address, cli, free_port, on_servers};

const PASSWORD: &str = "swordfish";

#[test]
fn a_url_with_a_password_and_without_its_option_is_refused_and_not_quoted() {
    let port = free_port();
    for url in [
        format!("redis://app:{PASSWORD}@127.0.0.1:{port}"),
        format!("rediss://me@example:{PASSWORD}@127.0.0.1:{port}"),
        format!("redis://app@127.0.0.1:{port},redis://:{PASSWORD}@127.0.0.1:{port}"),
        format!("redis://127.0.0.1:{port}?db=1&password={PASSWORD}"),
        format!("redis+unix:///missing.sock?pass={PASSWORD}"),
    ] {
        for line in [
            "doctor URL",
            "URL doctor",
            "SERVER=URL doctor",
            "list URL",
            "failover URL",
            "setup URL",
            "show URL",
            "release URL --token 1",
            "top URL URL",
            "run URL job -- true",
            "run job URL -- true",
            "run --ttl URL job true",
        ] {
            let (output, error) =
                redis_lock_at(&urls([port]), &line.replace("URL", &url)).exits(64);
            assert!(
                error.contains("REDIS_LOCK_AUTH") && error.contains("--url"),
                "{line}: {error}"
            );
            assert!(!(output + &error).contains(PASSWORD), "{line}: {error}");
        }
    }
}

#[test]
fn a_password_in_place_of_the_port_is_not_quoted() {
    for line in [
        "doctor -p SECRET",
        "-p SECRET list",
        "doctor -pSECRET",
        "doctor --port=SECRET",
        "top -p SECRET",
        "run -p SECRET job true",
        "doctor -p SECRET -h",
    ] {
        for secret in [PASSWORD, "20271234"] {
            let (output, error) =
                redis_lock_at(&urls([free_port()]), &line.replace("SECRET", secret)).exits(64);
            assert!(error.contains("-p needs a port"), "{line}: {error}");
            assert!(!(output + &error).contains(secret), "{line}: {error}");
        }
    }
}

on_servers! {
    [redis_7_0, valkey_9_1]

    fn the_remedy_for_a_url_with_a_password_works(flavour) needs(own_config) {
        let server = Server::start(flavour);
        assert_eq!(server.call(format!("ACL SETUSER app on >{PASSWORD} ~* +@all")), "OK");
        let list = |arguments: String| redis_lock_at(&urls([free_port()]), &format!("list {arguments}"));
        list(format!("redis://app:{PASSWORD}@{}", address(&server)))
            .fails(64, "put it into REDIS_LOCK_AUTH, and give the rest of the URL with --url");
        list(format!("--url redis://app@{}", address(&server))).env("REDIS_LOCK_AUTH", PASSWORD).succeeds();
    }

    fn a_jobs_arguments_and_a_part_of_a_key_may_be_a_url_with_a_password(flavour) needs(own_config) {
        let server = Server::start(flavour);
        let url = format!("redis://app:{PASSWORD}@{}", address(&server));
        assert_eq!(redis_lock(&server, &format!("run job echo {url}")).succeeds().trim_end(), url);
        for key in [format!("migrate:{url}"), format!("redis-import:{url}"), "https://a:b@example.invalid".to_owned()] {
            redis_lock(&server, &format!("run {key} true")).succeeds();
        }
        redis_lock(&server, &format!("run redis-sync-{url} true")).succeeds();
        redis_lock(&server, "run job -c").arg(format!("redis-missing -u {url} || true")).succeeds();
    }

    fn urls_may_have_user_names(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let sentinels = Sentinels::watch(flavour, server.port(), &[]);
        let list: Vec<_> = sentinels.ports().iter().map(|port| format!("redis://default@127.0.0.1:{port}")).collect();
        redis_lock(&server, "list --sentinel locks -u").arg(list.join(",")).succeeds();

        assert_eq!(server.call("ACL SETUSER me@example on nopass ~* +@all"), "OK");
        for line in ["list -u", "top --once"] {
            redis_lock(&server, line).arg(format!("{}?username=me@example", cli::url(&server))).succeeds();
        }
    }

    fn no_subcommand_repeats_the_password_if_a_server_lacks_auth(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("rename-command AUTH", "").start();
        for line in ["run job true", "run --quorum job true", "list", "show job", "top --once", "doctor", "ready", "failover"] {
            let (output, error) = redis_lock(&server, line).env("REDIS_LOCK_AUTH", PASSWORD).exits(77);
            let text = output + &error;
            assert!(text.contains("unknown command 'AUTH'") && !text.contains(PASSWORD), "{line}: {text}");
        }
    }

    fn the_words_in_a_key_change_neither_a_message_nor_an_exit_status(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let bare = Server::build(flavour).without_follower().without_module().start();
        let outcomes = |key: &str| {
            assert!(server.call(("LOCK.ACQUIRE", key, "other", 600_000)).as_int() > 0);
            [
                (&server, "run -n --verbose", "true", 75),
                (&server, "release", "--token=1", 1),
                (&bare, "run -n", "true", 77),
                (&bare, "show", "--json", 77),
            ]
            .map(|(server, before, after, status)| {
                redis_lock(server, before).args([key, after]).exits(status).1.replace(key, "KEY")
            })
        };
        let ordinary = outcomes("nightly-report");
        for key in [
            "a failed to read PEM from file: b",
            "a opening directory: b",
            "max number of clients",
            "UnknownIssuer",
            "unknown command 'LOCK.QINFO'",
            "Password authentication failed",
        ] {
            assert_eq!(outcomes(key), ordinary, "{key}");
        }
    }
}
