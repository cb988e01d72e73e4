//! Follows the examples' advice for a token in Lua. The server's Lua 5.1 formats numbers as `OpenResty` does.

use testkit::{Server, on_every_server};

use crate::pages::Page;

on_every_server! {
    fn token_in_lua_renews_only_with_the_advised_format(flavour) {
        let page = Page::read("examples/README.md").text;
        let advised = page.split('`').find(|code| code.starts_with("string.format")).unwrap();
        let server = Server::start(flavour);
        let token = server.call("LOCK.ACQUIRE k alice 600000").as_int();
        let renew = |expression: &str| {
            let script = format!("local token = {token} return {expression}");
            let text = server.call(("EVAL", script.as_str(), 0));
            server.call(("LOCK.RENEW", "k", "alice", 600_000, "TOKEN", text.as_text()))
        };
        assert_eq!(renew("tostring(token)").error_code(), Some("ERR"));
        assert_eq!(renew(advised), 1);
    }
}
