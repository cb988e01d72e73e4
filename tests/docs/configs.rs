//! Starts servers with the `conf` blocks and with `redis.conf.example`, and creates users with the `acl` blocks.

use std::fs;

use testkit::{Flavour, Raw, Sentinels, Server, on_every_server, root};

use crate::loopback;
use crate::pages::{Page, blocks_in};

/// Parses the lines of a configuration file into names and values, skipping comments and empty lines.
pub(crate) fn settings<'a>(lines: impl IntoIterator<Item = &'a str>) -> Vec<(&'a str, &'a str)> {
    lines
        .into_iter()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            line.split_once(' ')
                .unwrap_or_else(|| panic!("no value: {line}"))
        })
        .collect()
}

/// Starts a server with these configuration lines, and checks that `CONFIG GET` returns the same values, except for
/// `notify-keyspace-events`. The module path, address and port are replaced with the test's own.
fn start_with(lines: &[(&str, &str)], flavour: Flavour) {
    let on_loopback =
        |name, value| loopback::setting(name, value).unwrap_or_else(|problem| panic!("{problem}"));
    let mut builder = Server::build(flavour);
    for (name, value) in lines {
        let value = on_loopback(name, value);
        match *name {
            // Nothing to do, since test servers load the quorum module by default.
            "loadmodule" if value.ends_with("/libredis_quorum.so") => {}
            "loadmodule" => {
                let mut words = value.split(' ');
                assert!(words.next().unwrap().ends_with("/libredis_lock.so"));
                builder = builder.module_args(&words.collect::<Vec<_>>());
            }
            "port" | "bind" => {}
            name => builder = builder.config(name, value.trim_matches('"')),
        }
    }
    let server = builder.start();
    for (name, value) in lines {
        if *name == "user" {
            let (user, _) = value.split_once(' ').unwrap();
            assert!(!server.call(("ACL", "GETUSER", user)).is_nil(), "{value}");
        } else if !["loadmodule", "port", "bind", "notify-keyspace-events"].contains(name) {
            let reply = server.call(("CONFIG", "GET", *name));
            let value = on_loopback(name, value);
            assert_eq!(*reply.field(name), value.trim_matches('"'), "{name}");
        }
    }
}

on_every_server! {
    fn server_starts_with_each_conf_block(flavour) {
        for block in blocks_in("conf") {
            start_with(&settings(block.lines.iter().map(String::as_str)), flavour);
        }
    }

    /// The rules are taken from the page's source without any unescaping, as by somebody who reads the installed file.
    fn each_acl_block_creates_a_user_on_its_kind_of_server(flavour) needs(own_config, plaintext) {
        let server = Server::build(flavour).without_coordinator().start();
        let coordinator = Server::build(flavour).coordinator_only().start();
        let sentinels = Sentinels::watch(flavour, server.port(), &[]);
        let page = Page::read("docs/operate/operations.md");
        let mut tried = 0;
        for (kind, port) in [("server", server.port()), ("coordinator", coordinator.port()), ("Sentinel", sentinels.ports()[0])] {
            let text = page.text.split("\n#").find(|it| it.starts_with(&format!("## On a {kind}\n")));
            let section = Page { path: page.path.clone(), text: text.unwrap().to_owned() };
            let mut client = Raw::connect(port).unwrap();
            for rules in section.blocks().into_iter().map(|block| block.lines.join(" ")) {
                assert_eq!(client.call(format!("ACL SETUSER user{tried} on >password {rules}")), "OK", "{kind}: {rules}");
                tried += 1;
            }
        }
        assert_eq!(tried, blocks_in("acl").len());
    }

    /// A server starts with `redis.conf.example`. The test first uncomments `notify-keyspace-events` and the modules'
    /// settings.
    fn the_example_configuration_starts_a_server(flavour) {
        let text = fs::read_to_string(root().join("redis.conf.example")).unwrap();
        let text = text.replace("# notify-", "notify-").replace("# lock.", "lock.").replace("# quorum.", "quorum.");
        start_with(&settings(text.lines()), flavour);
    }
}
