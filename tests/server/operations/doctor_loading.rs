//! The note of `LOCK.DOCTOR` on a module that a restart would drop.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use testkit::{Flavour, Server, ServerBuilder, coordinator_path, module_path, on_every_server};

fn bare(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour).without_module()
}

fn notes(server: &Server) -> Vec<String> {
    let reply = server.call("LOCK.DOCTOR");
    let lines = reply.items().iter().map(|line| line.as_text().to_owned());
    lines
        .filter(|line| line.starts_with("Note: A restart will drop"))
        .collect()
}

#[track_caller]
fn only_note(server: &Server) -> String {
    let mut notes = notes(server);
    assert_eq!(notes.len(), 1, "{notes:?}");
    notes.remove(0)
}

#[track_caller]
fn assert_no_note(server: &Server) {
    assert_eq!(notes(server), Vec::<String>::new());
}

#[track_caller]
fn load(server: &Server, library: &Path) {
    let path = library.to_str().unwrap();
    assert_eq!(server.call(("MODULE", "LOAD", path)), "OK");
}

fn copy(library: &Path, server: &Server, name: &str) -> PathBuf {
    let path = server.dir().join(name);
    fs::copy(library, &path).unwrap();
    path
}

fn append_line(file: &Path, line: &str) {
    let text = fs::read_to_string(file).unwrap();
    fs::write(file, format!("{text}{line}\n")).unwrap();
}

/// Adds the line that `note` gives to the file that it names.
fn follow(note: &str) {
    let (_, remedy) = note.split_once("Add this line to ").unwrap();
    let (file, line) = remedy.split_once(": ").unwrap();
    append_line(Path::new(file), line);
}

on_every_server! {
    fn line_that_the_doctor_gives_after_module_load_keeps_the_module_through_a_restart(flavour) needs(own_config) {
        for name in ["libredis_lock.so", "mutex.so", "our \"mutex\" é.so"] {
            let server = bare(flavour).start();
            copy(&module_path(), &server, name);
            load(&server, &Path::new(".").join(name));
            let note = only_note(&server);
            assert!(note.contains("the lock module"), "{note}");
            // These words would make a released `redis-lock setup` omit the line. Plain `setup` would be strict.
            assert!(!note.contains("the loadmodule line of") && !note.contains("setup"), "{note}");
            follow(&note);
            assert_no_note(&server);
            let server = server.restart();
            assert_no_note(&server);
            assert!(server.call("LOCK.ACQUIRE k o 1000").as_int() > 0);
        }
    }

    fn doctor_notes_each_of_the_two_modules_that_has_no_loadmodule_line(flavour) needs(own_config) {
        let server = bare(flavour).start();
        load(&server, &module_path());
        // A line for the other module does not count, even if the name of its file suggests ours.
        load(&server, &copy(&coordinator_path(), &server, "libredis_lock.so"));
        let both = notes(&server);
        assert_eq!(both.len(), 2, "{both:?}");
        follow(both.iter().find(|note| note.contains("the quorum module")).unwrap());
        let note = only_note(&server);
        assert!(note.contains("the lock module"), "{note}");
        follow(&note);
        assert_no_note(&server);

        let server = Server::build(flavour).without_coordinator().start();
        let path = coordinator_path();
        assert_eq!(server.call(("MODULE", "LOAD", path.to_str().unwrap(), "node-timeout", "777")), "OK");
        let note = only_note(&server);
        assert!(note.contains("the quorum module"), "{note}");
        follow(&note);
        assert_eq!(server.restart().call("CONFIG GET quorum.node-timeout").items()[1], "777");
    }

    fn doctor_gives_no_note_if_the_configuration_may_load_the_module(flavour) needs(own_config) {
        let server = bare(flavour).start();
        let library = copy(&module_path(), &server, "mutex.so");
        load(&server, &library);
        symlink(&library, server.dir().join("link.so")).unwrap();
        let included = server.dir().join("more.conf");
        append_line(&server.dir().join("server.conf"), &format!("include {}", included.display()));
        fs::write(server.dir().join("namesake.conf"), "").unwrap();
        for (line, has_note) in [
            ("# loadmodule ./mutex.so", true),
            ("loadmodule /elsewhere/libredis_quorum.so", true),
            ("include ./more.conf.d*", false),
            ("include missing.conf", false),
            // At startup, this path may have led to a file in another directory.
            ("include namesake.conf", false),
            ("LOADMODULE \"./mutex.so\" max-ttl 1000", false),
            ("loadmodule ./link.so", false),
            ("loadmodule /elsewhere/libredis_lock.so", false),
            ("loadmodule /elsewhere/mutex-2.so", false),
        ] {
            fs::write(&included, line).unwrap();
            assert_eq!(notes(&server).len(), usize::from(has_note), "{line}");
        }
        fs::write(&included, "").unwrap();
        only_note(&server);
        server.load_source("hidden_command_line", include_str!("../compatibility/hidden_command_line.c"));
        assert_no_note(&server);
    }

    fn doctor_finds_loadmodule_on_a_command_line_that_the_process_title_hides(flavour) needs(own_config) {
        // With `--include`, the server has no main configuration file. A relative path would suppress the note.
        let include = ["--include", "/proc/self/cwd/server.conf"];
        let server = bare(flavour).command_line(&include).start();
        load(&server, &module_path());
        let note = only_note(&server);
        let (_, option) = note.split_once("Add this to the command line: ").unwrap();
        let option: Vec<&str> = option.split(' ').collect();
        for start in [&include[..], &["server.conf"]] {
            let server = bare(flavour).command_line(&[start, &option].concat()).start();
            assert!(server.call("LOCK.ACQUIRE k o 1000").as_int() > 0);
            assert_no_note(&server);
        }
    }
}
