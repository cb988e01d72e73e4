//! Follows a newcomer's first steps: the manual's recipe for a new server, and the first sessions under the shorter
//! `lock.max-ttl` that the manual advises.

use std::path::Path;

use testkit::{Flavour, Reply, Server, module_path, on_every_server};

use crate::configs::settings;
use crate::pages::{Block, Page};
use crate::sessions::{Scene, play};

const READMES: [&str; 2] = ["README.md", "README.zh-CN.md"];
const INSTALL_PAGES: [&str; 2] = ["docs/operate/install.md", "docs/zh-CN/install.md"];

/// The first block of a page in this language.
fn first_block(page: &str, language: &str) -> Block {
    let mut blocks = Page::read(page).blocks().into_iter();
    blocks.find(|block| block.language == language).unwrap()
}

/// The lines that a page gives a new server: those of its first two `conf` blocks.
fn recipe(page: &str) -> Vec<String> {
    let blocks = Page::read(page).blocks().into_iter();
    let blocks = blocks.filter(|block| block.language == "conf");
    blocks.take(2).flat_map(|block| block.lines).collect()
}

/// Starts a server with the absolute `dir`, a restricted ACL user beside the default one, and the lines of `recipe`.
/// Each start has another working directory.
fn start_by_recipe(recipe: &[String], dir: &Path, flavour: Flavour) -> Server {
    let builder = Server::build(flavour).without_module().without_follower();
    let mut builder = builder.config("dir", &format!("\"{}\"", dir.display()));
    builder = builder.config("user shop", "on >shop ~shop:* +get");
    let module = format!("\"{}\"", module_path().display());
    for (name, value) in settings(recipe.iter().map(String::as_str)) {
        let value = value.replace("/usr/lib/redis/modules/libredis_lock.so", &module);
        builder = builder.config(name, &value);
    }
    builder.start()
}

#[test]
fn install_pages_share_a_recipe_that_begins_with_the_line_of_the_readme() {
    for (readme, page) in READMES.into_iter().zip(INSTALL_PAGES) {
        assert_eq!(recipe(page), recipe(INSTALL_PAGES[0]), "{page}");
        assert_eq!(recipe(page)[..1], recipe(readme), "{readme}");
    }
}

on_every_server! {
    fn new_server_config_grants_at_once_and_keeps_locks_across_restarts(flavour) needs(own_config) {
        for (readme, page) in READMES.into_iter().zip(INSTALL_PAGES) {
            let (recipe, session) = (recipe(page), first_block(readme, "redis"));
            let dir = tempfile::tempdir().unwrap();
            let start = || start_by_recipe(&recipe, dir.path(), flavour);
            let mut scene = Scene::on(vec![start()], false);
            play(&session, &mut scene);

            let mut server = scene.servers.remove(0).unwrap();
            for (key, stop) in [("stopped", Server::shutdown as fn(_) -> _), ("killed", Server::kill)] {
                let token = server.call(("LOCK.ACQUIRE", key, "alice", 600_000)).as_int();
                stop(server);
                server = start();
                assert_eq!(server.info_number("lock", "lock_quiet_ms"), 0, "{readme}");
                assert!(server.call(("LOCK.ACQUIRE", key, "bob", 30_000)).is_nil(), "{readme}");
                assert_eq!(server.call(("LOCK.RELEASE", key, "alice", "TOKEN", token)), 1);
                assert!(server.call(("LOCK.ACQUIRE", key, "bob", 30_000)).as_int() > token);
            }
            // A killed process loses no unsynced write, so only the doctor can tell that a power cut would not either.
            let advice = server.call("LOCK.DOCTOR");
            let mut advice = advice.items().iter().map(Reply::as_text);
            assert_eq!(advice.find(|line| line.contains("append") || line.contains("max-ttl")), None);
        }
    }

    fn first_examples_work_with_max_ttl_of_30_seconds(flavour) {
        for page in READMES.into_iter().chain(INSTALL_PAGES) {
            let server = Server::start(flavour);
            assert_eq!(server.call("CONFIG SET lock.max-ttl 30000"), "OK");
            play(&first_block(page, "redis"), &mut Scene::on(vec![server], false));
        }
    }
}
