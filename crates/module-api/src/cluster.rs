//! Module messages over the cluster bus.

use super::api::{OK, api};
use super::context::Context;
use super::module::{Event, Module};
use super::panic::guard;
use super::state::with_state;
use redis_module::raw;
use std::ffi::c_char;
use std::{ptr, slice};

/// The type number of this module's cluster bus messages. The server derives a module's id on the bus from its name,
/// which works only for names of exactly nine characters. Modules with other names, including this one, share one id
/// and so one set of type numbers. A high number makes a collision unlikely.
const MESSAGE_TYPE: u8 = 0xd7;

const NODE_ID_LEN: usize = 40;

impl Context<'_> {
    /// Subscribes to cluster messages, which arrive as [`Event::ClusterMessage`]. The module must refuse to unload
    /// afterwards, because Redis would keep calling its message callback. Unregistering the callback first is not safe
    /// either, since that leaves a dangling pointer in the server.
    pub fn listen_to_cluster<M: Module>(self) {
        // SAFETY: the context is valid, and the callback has the expected signature.
        unsafe {
            api!(RedisModule_RegisterClusterMessageReceiver(
                self.as_raw(),
                MESSAGE_TYPE,
                Some(on_message::<M>)
            ));
        }
    }

    /// Sends a message to this node's primary, if it has one. The message can be lost.
    pub fn send_to_cluster_primary(self, message: &[u8]) {
        let Ok(length) = u32::try_from(message.len()) else {
            return;
        };
        // The server returns node ids without a NUL terminator, but expects one in arguments.
        let mut own: [c_char; NODE_ID_LEN + 1] = [0; NODE_ID_LEN + 1];
        let mut primary = own;
        // SAFETY: the context is valid. An id has `NODE_ID_LEN` bytes, outputs that are not wanted may be null, and the
        // server copies the message.
        unsafe {
            let id = api!(RedisModule_GetMyClusterID());
            if id.is_null() {
                return;
            }
            ptr::copy_nonoverlapping(id, own.as_mut_ptr(), NODE_ID_LEN);
            let status = api!(RedisModule_GetClusterNodeInfo(
                self.as_raw(),
                own.as_ptr(),
                ptr::null_mut(),
                primary.as_mut_ptr(),
                ptr::null_mut(),
                ptr::null_mut()
            ));
            if status == OK && primary[0] != 0 {
                api!(RedisModule_SendClusterMessage(
                    self.as_raw(),
                    primary.as_ptr(),
                    MESSAGE_TYPE,
                    message.as_ptr().cast(),
                    length
                ));
            }
        }
    }
}

unsafe extern "C" fn on_message<M: Module>(
    ctx: *mut raw::RedisModuleCtx,
    _sender: *const c_char,
    _type: u8,
    payload: *const u8,
    length: u32,
) {
    guard(|| {
        // SAFETY: the context and the packet that the payload is part of live until this function returns.
        let (ctx, message) = unsafe {
            (
                Context::from_raw(ctx)?,
                slice::from_raw_parts(payload, length as usize),
            )
        };
        with_state::<M, _>(|shared| {
            if shared.module.on_event(ctx, Event::ClusterMessage(message)) {
                shared.set_timer(ctx);
            }
        })
    });
}
