//! Helpers for running commands through `LOCK.GUARD`, in scripts, and as restricted ACL users.

use crate::{Flavour, Raw, Reply, Server, ToWord, ToWords, Words};

/// Wraps `command` in `LOCK.GUARD`.
pub fn guard(lock: impl ToWord, token: impl ToWord, command: impl ToWords) -> Words {
    let mut words = ("LOCK.GUARD", lock, token).to_words();
    words.0.extend(command.to_words().0);
    words
}

/// Wraps `command` in an `EVAL` that declares no keys. `call` selects the Lua function: `"call"` or `"pcall"`. With
/// `"pcall"`, the script returns an error as a plain string.
pub fn scripted(call: &str, command: &Words) -> Words {
    let script = format!(
        "local reply = redis.{call}(unpack(ARGV)) \
         if type(reply) == 'table' and reply.err then return reply.err end return reply"
    );
    let mut words = ("EVAL", script, 0).to_words();
    words.0.extend(command.0.iter().cloned());
    words
}

/// Creates an ACL user with these rules and no password, and returns a connection that is logged in as that user.
pub fn login(server: &Server, name: &str, rules: &str) -> Raw {
    let rules = format!("ACL SETUSER {name} reset on nopass -@all {rules}");
    assert_eq!(server.call(rules), "OK");
    let mut client = server.raw();
    assert_eq!(client.call(("AUTH", name, "any")), "OK");
    client
}

/// Whether the reply is a `NOPERM` error, or the error that Redis 7.0 uses instead for commands called by a module.
pub fn is_denied(flavour: Flavour, reply: &Reply) -> bool {
    match reply {
        Reply::Error(text) => {
            text.starts_with("NOPERM ")
                || flavour.is("redis-7.0") && text.starts_with("ERR acl verification failed")
        }
        _ => false,
    }
}
