//! Command metadata: `COMMAND DOCS`, `COMMAND INFO`, key specs and ACL categories.

use super::api::{OK, api};
use super::context::Context;
use redis_module::raw;
use std::ffi::{CStr, CString, c_char, c_int};
use std::fmt;
use std::ptr;

/// The description of one command.
pub struct Spec {
    pub name: &'static CStr,
    /// A one-line description, without a final period.
    pub summary: &'static CStr,
    pub complexity: &'static CStr,
    /// The number of arguments, including the command's name. `-N` means at least N.
    pub arity: c_int,
    /// Flags as the server names them, separated by spaces.
    pub flags: &'static CStr,
    /// Hints for clients and proxies, separated by spaces.
    pub tips: Option<&'static CStr>,
    pub keys: KeySpec,
    pub args: &'static [ArgSpec],
}

/// Which arguments of a command are keys, and how it accesses them.
///
/// Do not declare keys with the `getkeys-api` command flag: newer servers with I/O threads then call the module off the
/// main thread, and crash. Without that flag a cluster checks only the first key of a `numkeys` command, so the command
/// must check the slots of its other keys itself.
#[derive(Clone, Copy)]
pub enum KeySpec {
    None,
    /// The first argument is the key.
    First(KeyUse),
    /// The second argument is the key, after a subcommand.
    Second(KeyUse),
    /// The arguments start with `numkeys key [key ...]`.
    Numbered(KeyUse),
}

/// The kind of access that a command declares for its keys.
#[derive(Clone, Copy)]
pub enum KeyUse {
    /// Declares read-only access to the key.
    Read,
    /// Writes to the key, and may create it.
    Insert,
    /// Changes an existing key.
    Update,
    /// Changes or deletes the key.
    Delete,
}

impl KeyUse {
    /// The corresponding `REDISMODULE_CMD_KEY_*` flags.
    fn flags(self) -> u32 {
        match self {
            Self::Read => raw::REDISMODULE_CMD_KEY_RO | raw::REDISMODULE_CMD_KEY_ACCESS,
            Self::Insert => {
                raw::REDISMODULE_CMD_KEY_RW
                    | raw::REDISMODULE_CMD_KEY_ACCESS
                    | raw::REDISMODULE_CMD_KEY_INSERT
            }
            Self::Update => {
                raw::REDISMODULE_CMD_KEY_RW
                    | raw::REDISMODULE_CMD_KEY_ACCESS
                    | raw::REDISMODULE_CMD_KEY_UPDATE
            }
            Self::Delete => {
                raw::REDISMODULE_CMD_KEY_RW
                    | raw::REDISMODULE_CMD_KEY_ACCESS
                    | raw::REDISMODULE_CMD_KEY_DELETE
            }
        }
    }
}

/// The description of one argument.
pub struct ArgSpec {
    pub name: &'static CStr,
    pub kind: ArgKind,
    /// The keyword that introduces the argument, such as `BLOCK`.
    pub token: Option<&'static CStr>,
    pub optional: bool,
    /// Whether the argument may be repeated.
    pub multiple: bool,
    /// The alternatives of an [`ArgKind::OneOf`], or the parts of an [`ArgKind::Block`].
    pub choices: &'static [ArgSpec],
}

/// The type of an argument in `COMMAND DOCS`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ArgKind {
    Key,
    Text,
    Integer,
    /// A keyword without a value.
    Word,
    /// A choice between nested arguments.
    OneOf,
    /// A sequence of nested arguments.
    Block,
}

impl ArgSpec {
    /// A mandatory argument.
    pub const fn new(name: &'static CStr, kind: ArgKind) -> Self {
        Self {
            name,
            kind,
            token: None,
            optional: false,
            multiple: false,
            choices: &[],
        }
    }

    /// An argument that occurs one or more times.
    pub const fn several(name: &'static CStr, kind: ArgKind) -> Self {
        Self {
            multiple: true,
            ..Self::new(name, kind)
        }
    }

    /// An argument that occurs zero or more times.
    pub const fn rest(name: &'static CStr, kind: ArgKind) -> Self {
        Self {
            optional: true,
            ..Self::several(name, kind)
        }
    }

    /// Marks the argument as required. Use it for each alternative of [`one_of`](Self::one_of).
    #[must_use]
    pub const fn choice(self) -> Self {
        Self {
            optional: false,
            ..self
        }
    }

    /// An optional keyword without a value.
    pub const fn word(token: &'static CStr, name: &'static CStr) -> Self {
        Self::option(token, name, ArgKind::Word)
    }

    /// An optional keyword followed by a value.
    pub const fn option(token: &'static CStr, name: &'static CStr, kind: ArgKind) -> Self {
        Self {
            token: Some(token),
            optional: true,
            ..Self::new(name, kind)
        }
    }

    /// A required group of arguments that are given in sequence.
    pub const fn block(name: &'static CStr, parts: &'static [ArgSpec]) -> Self {
        Self {
            choices: parts,
            ..Self::new(name, ArgKind::Block)
        }
    }

    /// An optional argument that is one of `choices`. Each alternative must itself be marked as required.
    pub const fn one_of(name: &'static CStr, choices: &'static [ArgSpec]) -> Self {
        Self {
            optional: true,
            choices,
            ..Self::new(name, ArgKind::OneOf)
        }
    }
}

/// Formats the command's syntax, as in `LOCK.RELEASE key owner [TOKEN token] [REQID id]`.
impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name.to_string_lossy())?;
        self.args.iter().try_for_each(|arg| write!(f, " {arg}"))
    }
}

impl fmt::Display for ArgSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (open, close) = if self.optional { ("[", "]") } else { ("", "") };
        write!(f, "{open}{}", self.bare())?;
        if self.multiple {
            write!(f, " [{} ...]", self.bare())?;
        }
        f.write_str(close)
    }
}

impl ArgSpec {
    /// The argument's syntax, ignoring its own `optional` and `multiple` flags.
    fn bare(&self) -> String {
        if self.kind == ArgKind::OneOf {
            let choices: Vec<String> = self.choices.iter().map(Self::bare).collect();
            return choices.join(" | ");
        }
        if self.kind == ArgKind::Block {
            let parts: Vec<String> = self.choices.iter().map(Self::to_string).collect();
            return parts.join(" ");
        }
        let words = [
            self.token,
            (self.kind != ArgKind::Word).then_some(self.name),
        ];
        let words: Vec<_> = words
            .into_iter()
            .flatten()
            .map(CStr::to_string_lossy)
            .collect();
        words.join(" ")
    }
}

/// Adds the module's ACL category, if the server supports that. Failure is ignored, since the category may remain from
/// an earlier load.
pub(crate) fn add_category(ctx: Context<'_>, category: &CStr) {
    // SAFETY: the server set the function pointer at load time. It gets the loading module's context and a
    // NUL-terminated name.
    unsafe {
        if let Some(add) = raw::RedisModule_AddACLCategory {
            add(ctx.as_raw(), category.as_ptr());
        }
    }
}

/// Registers a command with its documentation, key specs and ACL categories.
pub(crate) fn register(
    ctx: Context<'_>,
    category: &CStr,
    spec: &Spec,
    since: &CStr,
    handler: raw::RedisModuleCmdFunc,
) -> Result<(), String> {
    let failed = |step: &str| format!("{step} of {:?} was refused by the server", spec.name);
    let (first_key, last_key, key_step) = match spec.keys {
        KeySpec::First(_) => (1, 1, 1),
        KeySpec::Second(_) | KeySpec::Numbered(_) => (2, 2, 1),
        KeySpec::None => (0, 0, 0),
    };
    // SAFETY: this is the loading module's context; name and flags end with a NUL; the handler has the signature of a
    // command.
    let created = unsafe {
        api!(RedisModule_CreateCommand(
            ctx.as_raw(),
            spec.name.as_ptr(),
            handler,
            spec.flags.as_ptr(),
            first_key,
            last_key,
            key_step
        ))
    };
    if created != OK {
        return Err(failed("the registration"));
    }
    // SAFETY: this is the context in which the command was just created, and the name is NUL-terminated.
    let command = unsafe { api!(RedisModule_GetCommand(ctx.as_raw(), spec.name.as_ptr())) };
    if command.is_null() {
        return Err(failed("the registration"));
    }
    describe(command, spec, since).ok_or_else(|| failed("the description"))?;
    categorise(command, category, spec.flags).ok_or_else(|| failed("the ACL category"))
}

/// Registers a command's documentation, arity, key specs and tips. The server copies them.
fn describe(command: *mut raw::RedisModuleCommand, spec: &Spec, since: &CStr) -> Option<()> {
    let version = raw::RedisModuleCommandInfoVersion {
        version: 1,
        sizeof_historyentry: size_of::<raw::RedisModuleCommandHistoryEntry>(),
        sizeof_keyspec: size_of::<raw::RedisModuleCommandKeySpec>(),
        sizeof_arg: size_of::<raw::RedisModuleCommandArg>(),
    };
    let mut keys = key_specs(spec.keys);
    // SAFETY: a key spec contains only integers, pointers and unions of them, so all zeroes is a valid value. The
    // server takes a zeroed element as the end of the list.
    keys.push(unsafe { std::mem::zeroed() });
    let mut nested = Vec::new();
    let mut args = arg_tree(spec.args, &mut nested);
    let info = raw::RedisModuleCommandInfo {
        version: &raw const version,
        summary: spec.summary.as_ptr(),
        complexity: spec.complexity.as_ptr(),
        since: since.as_ptr(),
        history: ptr::null_mut(),
        tips: pointer(spec.tips),
        arity: spec.arity,
        key_specs: keys.as_mut_ptr(),
        args: args.as_mut_ptr(),
    };
    // SAFETY: the command is registered; all that `info` points to lives until after the call, and
    // its lists end with an element of zeroes.
    (unsafe { api!(RedisModule_SetCommandInfo(command, &raw const info)) } == OK).then_some(())
}

/// Adds a command to the module's `own` ACL category and to standard categories derived from `flags`, as far as the
/// server supports that.
fn categorise(command: *mut raw::RedisModuleCommand, own: &CStr, flags: &CStr) -> Option<()> {
    // SAFETY: the server writes this function pointer only at load time.
    let Some(set) = (unsafe { raw::RedisModule_SetCommandACLCategories }) else {
        return Some(());
    };
    let flags = flags.to_string_lossy();
    let speed = if flags.contains("fast") {
        "fast"
    } else {
        "slow"
    };
    let implied = flags.split(' ').filter_map(|flag| match flag {
        "readonly" => Some("read"),
        "admin" => Some("admin dangerous"),
        "write" | "blocking" => Some(flag),
        _ => None,
    });
    let implied = implied.fold(speed.to_owned(), |all, name| format!("{all} {name}"));
    // Try the list that includes the module's own category first. A server without custom categories rejects it, so
    // fall back to only the standard categories.
    [format!("{implied} {}", own.to_string_lossy()), implied]
        .into_iter()
        .filter_map(|names| CString::new(names).ok())
        // SAFETY: the command is registered and the names end with a NUL.
        .any(|names| unsafe { set(command, names.as_ptr()) } == OK)
        .then_some(())
}

/// Builds a command's key specs.
///
/// A `numkeys` command gets an extra `range` spec for its first key, because a cluster ignores `keynum` specs when it
/// routes a module's command.
fn key_specs(keys: KeySpec) -> Vec<raw::RedisModuleCommandKeySpec> {
    let (usage, first) = match keys {
        KeySpec::None => return Vec::new(),
        KeySpec::First(usage) => (usage, 1),
        KeySpec::Second(usage) | KeySpec::Numbered(usage) => (usage, 2),
    };
    // SAFETY: the struct contains only integers, pointers and unions of them, so all zeroes is a valid value.
    let mut spec: raw::RedisModuleCommandKeySpec = unsafe { std::mem::zeroed() };
    spec.flags = usage.flags().into();
    spec.begin_search_type = raw::RedisModuleKeySpecBeginSearchType_REDISMODULE_KSPEC_BS_INDEX;
    spec.bs.index.pos = first;
    spec.find_keys_type = raw::RedisModuleKeySpecFindKeysType_REDISMODULE_KSPEC_FK_RANGE;
    spec.fk.range = raw::RedisModuleCommandKeySpec__bindgen_ty_2__bindgen_ty_1 {
        lastkey: 0,
        keystep: 1,
        limit: 0,
    };
    let mut specs = vec![spec];
    if matches!(keys, KeySpec::Numbered(_)) {
        spec.bs.index.pos = 1;
        spec.find_keys_type = raw::RedisModuleKeySpecFindKeysType_REDISMODULE_KSPEC_FK_KEYNUM;
        spec.fk.keynum = raw::RedisModuleCommandKeySpec__bindgen_ty_2__bindgen_ty_2 {
            keynumidx: 0,
            firstkey: 1,
            keystep: 1,
        };
        specs.push(spec);
    }
    specs
}

/// Converts arguments to a C array with a zeroed terminator.
fn arg_specs(args: &[ArgSpec]) -> Vec<raw::RedisModuleCommandArg> {
    args.iter()
        .map(arg_spec)
        // SAFETY: a struct of integers and pointers: zeroes are valid.
        .chain([unsafe { std::mem::zeroed() }])
        .collect()
}

fn arg_spec(arg: &ArgSpec) -> raw::RedisModuleCommandArg {
    let kind = match arg.kind {
        ArgKind::Key => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_KEY,
        ArgKind::Text => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_STRING,
        ArgKind::Word => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_PURE_TOKEN,
        ArgKind::Integer => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_INTEGER,
        ArgKind::OneOf => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_ONEOF,
        ArgKind::Block => raw::RedisModuleCommandArgType_REDISMODULE_ARG_TYPE_BLOCK,
    };
    let mut flags = raw::REDISMODULE_CMD_ARG_NONE;
    if arg.optional {
        flags |= raw::REDISMODULE_CMD_ARG_OPTIONAL;
    }
    if arg.multiple {
        flags |= raw::REDISMODULE_CMD_ARG_MULTIPLE;
    }
    raw::RedisModuleCommandArg {
        name: arg.name.as_ptr(),
        type_: kind,
        key_spec_index: if arg.kind == ArgKind::Key { 0 } else { -1 },
        token: pointer(arg.token),
        summary: ptr::null(),
        since: ptr::null(),
        flags: flags.cast_signed(),
        deprecated_since: ptr::null(),
        subargs: ptr::null_mut(),
        display_text: ptr::null(),
    }
}

fn pointer(text: Option<&'static CStr>) -> *const c_char {
    text.map_or(ptr::null(), CStr::as_ptr)
}

/// Converts arguments and their sub-arguments recursively. The result points into `nested`, which must outlive it.
fn arg_tree(
    specs: &[ArgSpec],
    nested: &mut Vec<Vec<raw::RedisModuleCommandArg>>,
) -> Vec<raw::RedisModuleCommandArg> {
    let mut args = arg_specs(specs);
    for (arg, spec) in args.iter_mut().zip(specs) {
        if !spec.choices.is_empty() {
            let mut inner = arg_tree(spec.choices, nested);
            arg.subargs = inner.as_mut_ptr();
            nested.push(inner);
        }
    }
    args
}
