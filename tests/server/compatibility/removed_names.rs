//! Follows the changelog's steps for a configuration with names that the last release still accepted.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::{Server, ServerBuilder, on_every_server, root};

use super::{current_modules, last_modules, replace_modules, with_last_release};

const REMOVED_COMMANDS: [&str; 6] = ["qvote", "qsettle", "qunvote", "qextend", "qrelock", "qend"];

fn changelog() -> String {
    fs::read_to_string(root().join("CHANGELOG.md")).unwrap()
}

/// The ACL rules that allow (`+`) or deny (`-`) each removed command.
fn rules(sign: char) -> String {
    REMOVED_COMMANDS
        .map(|name| format!("{sign}lock.{name}"))
        .join(" ")
}

/// Runs the changelog's search on `folder`. Returns the file and the text of each line that it finds.
fn search(folder: &Path) -> Vec<(String, String)> {
    let changelog = changelog();
    let (_, rest) = changelog.split_once("```sh\ngrep ").unwrap();
    let (arguments, _) = rest.split_once("\n```").unwrap();
    let output = Command::new("sh")
        .arg("-c")
        .arg(format!("grep {}", arguments.replace("/etc/redis", ".")))
        .current_dir(folder)
        .output()
        .unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let found = output.lines().map(|line| line.split_once(':').unwrap());
    // A test server keeps its log beside its configuration.
    found
        .filter(|(file, _)| *file != "./server.log")
        .map(|(file, line)| (file.to_owned(), line.to_owned()))
        .collect()
}

/// Applies the changelog's table to a `line` that the search has found in a file with this `text`.
fn corrected(line: &str, text: &str) -> String {
    if let Some(setting) = line.strip_prefix("lock.quorum-") {
        let (name, _) = setting.split_once(' ').unwrap();
        let has_both = text.contains(&format!("\nquorum.{name} "));
        return if has_both {
            String::new()
        } else {
            format!("quorum.{setting}")
        };
    }
    let words = line.split(' ').filter_map(|word| {
        let name = word.to_lowercase();
        match name.split_once("lock.") {
            Some(("+", name)) if REMOVED_COMMANDS.contains(&name) => Some("+lock.node"),
            Some(("-", name)) if REMOVED_COMMANDS.contains(&name) => None,
            _ => Some(word),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Checks that `server`'s files stop the new modules from starting, corrects them, and starts the new modules.
fn upgrade(server: Server) -> Server {
    let stopped = server.shutdown();
    replace_modules(&stopped, &last_modules(), &current_modules());
    let stopped = stopped.start_refused();
    for (file, line) in search(stopped.dir()) {
        let file = stopped.dir().join(file);
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace(&line, &corrected(&line, &text))).unwrap();
    }
    assert_eq!(search(stopped.dir()), []);
    stopped.start()
}

/// The error code that `user` gets for `command`.
fn error_for(server: &Server, user: &str, command: &str) -> Option<String> {
    let mut client = server.raw();
    assert_eq!(client.call(("AUTH", user, "secret")), "OK");
    client.call(command).error_code().map(str::to_owned)
}

/// Upgrades and rolls back a server on which one user is denied the removed commands, and another is allowed them.
/// `save` is the command that writes the users to `file`.
fn check_users(builder: ServerBuilder, save: &str, file: &str) {
    let (allowed, denied) = (rules('+'), rules('-'));
    let server = builder.start();
    for user in [
        format!("app on >secret ~* +@all -lock.node {denied}"),
        format!("coordinator on >secret ~* {allowed}"),
    ] {
        assert_eq!(server.call(format!("ACL SETUSER {user}")), "OK");
    }
    assert_eq!(server.call(save), "OK");
    let token = server.call("LOCK.ACQUIRE k a 600000").as_int();

    let server = upgrade(server);
    let release = "LOCK.NODE END free a";
    assert_eq!(error_for(&server, "app", release).unwrap(), "NOPERM");
    assert_eq!(error_for(&server, "coordinator", release), None);

    let stopped = server.shutdown();
    replace_modules(&stopped, &current_modules(), &last_modules());
    assert!(changelog().contains(&format!("`{denied}`")));
    let file = stopped.dir().join(file);
    let text = fs::read_to_string(&file).unwrap();
    let lines = text.lines().map(|line| {
        let rest = if line.starts_with("user app ") {
            denied.as_str()
        } else {
            ""
        };
        format!("{line} {rest}\n")
    });
    fs::write(file, lines.collect::<Vec<_>>().concat()).unwrap();
    let server = stopped.start();
    for command in [release, "LOCK.QEND free a"] {
        assert_eq!(error_for(&server, "app", command).unwrap(), "NOPERM");
    }
    assert_eq!(error_for(&server, "coordinator", release), None);
    assert_eq!(server.call(("LOCK.RELEASE", "k", "a", "TOKEN", token)), 1);
}

on_every_server! {
    fn changelog_steps_repair_users_in_the_configuration_file(flavour) needs(last_release, own_config) {
        check_users(with_last_release(flavour), "CONFIG REWRITE", "server.conf");
    }

    fn changelog_steps_repair_users_in_an_acl_file(flavour) needs(last_release, own_config) {
        let stopped = with_last_release(flavour).start().shutdown();
        fs::write(stopped.dir().join("users.acl"), "").unwrap();
        let builder = with_last_release(flavour).dir_of(stopped).config("aclfile", "users.acl");
        check_users(builder, "ACL SAVE", "users.acl");
    }

    fn changelog_steps_rename_a_removed_setting(flavour) needs(last_release, own_config) {
        let server = with_last_release(flavour)
            .config("lock.quorum-node-timeout", "250")
            .config("lock.quorum-max-ttl", "5000")
            .start();
        let server = upgrade(server);
        for (name, value) in [("quorum.node-timeout", "250"), ("lock.quorum-max-ttl", "5000")] {
            assert_eq!(*server.call(("CONFIG", "GET", name)).field(name), value);
        }
    }

    /// After one `CONFIG SET` of an old name, even if it is undone, a rewrite saves each changed setting twice.
    fn changelog_steps_delete_the_old_names_that_a_rewrite_has_saved(flavour) needs(last_release, own_config) {
        let server = with_last_release(flavour).config("quorum.retry-delay", "7").start();
        for user in ["other", ""] {
            assert_eq!(server.call(("CONFIG", "SET", "lock.quorum-user", user)), "OK");
        }
        assert_eq!(server.call("CONFIG REWRITE"), "OK");
        let server = upgrade(server);
        for (name, value) in [("quorum.retry-delay", "7"), ("quorum.user", "")] {
            assert_eq!(*server.call(("CONFIG", "GET", name)).field(name), value);
        }
    }
}
