//! ACL checks for the cases that the server does not check by itself.

use super::api::{ERR, OK, api, is_at_least_7_2};
use super::context::Context;
use super::string::{OwnedStr, Str};
use redis_module::raw;
use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::ptr::NonNull;

impl Context<'_> {
    /// Calls `look` with the name of the current command's ACL user. The name is empty if there is no user, as can
    /// happen when another module calls the command. The server applies no ACL rules to such a call.
    pub fn with_user<R>(self, look: impl FnOnce(&[u8]) -> R) -> R {
        // SAFETY: the context is valid and has no automatic memory management, so we own the returned string.
        // `GetCurrentUserName` dereferences the user unchecked (redis#13619), so `internal_client_has_user` guards the
        // call. Before Redis 7.0.6, that check assumes that there is a user whenever a script is running.
        let name = unsafe {
            let mut name = api!(RedisModule_GetClientUserNameById(
                self.as_raw(),
                self.client_id()
            ));
            if name.is_null() && self.internal_client_has_user() {
                name = api!(RedisModule_GetCurrentUserName(self.as_raw()));
            }
            NonNull::new(name).map(|name| OwnedStr::from_raw(name.as_ptr()))
        };
        look(name.as_ref().map_or(&[], |name| name.as_str().bytes()))
    }

    /// Whether the internal client that runs a script's or module's commands has an ACL user.
    ///
    /// To find out, this calls a nonexistent command with the `C` flag, which enables ACL checks. The server checks for
    /// a user before it looks up the command, so `ENOENT` means that there is a user. Redis before 7.0.6 looks the
    /// command up first, so there we assume that only scripts have a user.
    fn internal_client_has_user(self) -> bool {
        // SAFETY: the context is valid and the format takes no arguments. No command has this name, so no key is
        // touched and there is no reply to free.
        unsafe {
            if api!(RedisModule_GetServerVersion()) < 0x0007_0006 {
                return self.has_flag(raw::REDISMODULE_CTX_FLAGS_LUA);
            }
            api!(RedisModule_Call(
                self.as_raw(),
                c"no such command".as_ptr(),
                c"C".as_ptr()
            ));
        }
        io::Error::last_os_error().kind() == ErrorKind::NotFound
    }

    /// Whether `user` exists in the server's ACL. Users that other modules create are not in the ACL. An empty name,
    /// which means an unrestricted caller, counts as existing.
    pub fn is_in_acl(self, user: &[u8]) -> bool {
        // Skip the lookup for the default user, which cannot be deleted. The lookup would add 3 % to the cost of each
        // request that waits for a lock.
        user == b"default" || with_acl_user(user, |_| OK).is_some()
    }

    /// Whether an ACL user exists and is not `off`. Before Redis 7.0.6, only its existence can be checked. The empty
    /// name of an unrestricted caller counts as enabled.
    pub fn is_enabled(self, user: &[u8]) -> bool {
        // SAFETY: the server set the function pointer at load time, and `user` is valid during the closure. We own a
        // reference to the returned string.
        with_acl_user(user, |user| unsafe {
            let rules = raw::RedisModule_GetModuleUserACLString
                .map(|describe| OwnedStr::from_raw(describe(user)));
            let is_off = rules.is_some_and(|rules| rules.as_str().bytes().starts_with(b"off "));
            if is_off { ERR } else { OK }
        })
        .unwrap_or(false)
    }

    /// Whether an ACL user may both read and write `key`. False for an unknown user, and true for the empty name of an
    /// unrestricted caller.
    pub fn may_write(self, user: &[u8], key: Str<'_>) -> bool {
        let flags = raw::REDISMODULE_CMD_KEY_ACCESS | raw::REDISMODULE_CMD_KEY_INSERT;
        Self::may_use(user, key, flags).unwrap_or(false)
    }

    /// Whether `user`, who sent the current command, may read `key`. A user that a module created is not in the ACL, so
    /// it is checked with a dry run of the command `reader` on that key. Before Redis 7.2, such a user is denied.
    pub fn may_read(self, user: &[u8], key: &[u8], reader: &CStr) -> bool {
        let key = OwnedStr::new(key);
        Self::may_use(user, key.as_str(), raw::REDISMODULE_CMD_KEY_ACCESS)
            .unwrap_or_else(|| self.may_run(reader, key.as_str()))
    }

    fn may_use(user: &[u8], key: Str<'_>, flags: u32) -> Option<bool> {
        // SAFETY: `with_acl_user` passes a user that lives until this returns, and the key's name is valid.
        with_acl_user(user, |user| unsafe {
            api!(RedisModule_ACLCheckKeyPermissions(
                user,
                key.as_raw(),
                flags.cast_signed()
            ))
        })
    }

    /// Whether `user`, who sent the current command, may publish to `channel`. A user that a module created is not in
    /// the ACL, so it is checked with a dry run of `SUBSCRIBE`, which uses the same channel patterns. Before Redis 7.2,
    /// such a user is denied.
    pub fn may_publish(self, user: &[u8], channel: &[u8]) -> bool {
        let flags = raw::REDISMODULE_CMD_CHANNEL_PUBLISH;
        let channel = OwnedStr::new(channel);
        // SAFETY: `with_acl_user` passes a user that is valid during the closure, and `channel` is a live string.
        with_acl_user(user, |user| unsafe {
            api!(RedisModule_ACLCheckChannelPermissions(
                user,
                channel.as_str().as_raw(),
                flags.cast_signed()
            ))
        })
        .unwrap_or_else(|| self.may_run(c"SUBSCRIBE", channel.as_str()))
    }

    /// Checks by a dry run whether the client may run `command argument`. This also works for a user that a module
    /// created, which cannot be looked up by name. Always false before Redis 7.2.
    fn may_run(self, command: &CStr, argument: Str<'_>) -> bool {
        // SAFETY: the context and `argument` are valid, and match the format. The `D` flag makes it a dry run, so no
        // key is touched. Any reply is freed here.
        is_at_least_7_2()
            && unsafe {
                let reply = api!(RedisModule_Call(
                    self.as_raw(),
                    command.as_ptr(),
                    c"CDs".as_ptr(),
                    argument.as_raw()
                ));
                reply.is_null() || {
                    let kind = api!(RedisModule_CallReplyType(reply)).try_into();
                    api!(RedisModule_FreeCallReply(reply));
                    kind != Ok(raw::REDISMODULE_REPLY_ERROR)
                }
            }
    }
}

/// Looks up an ACL user, and returns whether `ask` returns `OK` for it. Returns `None` for an unknown user, except that
/// an empty name gives `Some(true)`.
fn with_acl_user(name: &[u8], ask: impl FnOnce(*mut raw::RedisModuleUser) -> i32) -> Option<bool> {
    let name = OwnedStr::new(name);
    // SAFETY: `name` is a live string. The returned user is freed once, after its last use.
    unsafe {
        let user = api!(RedisModule_GetModuleUserFromUserName(
            name.as_str().as_raw()
        ));
        if user.is_null() {
            // An empty name means that the caller has no ACL user, and so is unrestricted. See `with_user`.
            return name.as_str().bytes().is_empty().then_some(true);
        }
        let answer = ask(user);
        api!(RedisModule_FreeModuleUser(user));
        Some(answer == OK)
    }
}
