//! Reads the replies of a server, in RESP2 and RESP3.

use crate::text::escape;
use redis::Value;

/// Returns the escaped text of an error reply, or `None` for any other reply.
pub(crate) fn error(value: &Value) -> Option<String> {
    let Value::ServerError(error) = value else {
        return None;
    };
    let text = format!("{} {}", error.code(), error.details().unwrap_or_default());
    Some(escape(text.trim_end().as_bytes()))
}

/// The elements of an array.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        _ => &[],
    }
}

pub(crate) fn bytes(value: &Value) -> Option<&[u8]> {
    match value {
        Value::BulkString(bytes) => Some(bytes),
        Value::SimpleString(text) | Value::VerbatimString { text, .. } => Some(text.as_bytes()),
        Value::Okay => Some(b"OK"),
        _ => None,
    }
}

/// Returns a string reply, escaped for a terminal.
pub(crate) fn text(value: &Value) -> Option<String> {
    bytes(value).map(escape)
}

pub(crate) fn number(value: &Value) -> Option<i64> {
    match value {
        Value::Int(number) => Some(*number),
        _ => None,
    }
}

/// Iterates over the entries of a map. RESP2 sends a map as a flat array.
pub(crate) fn pairs(value: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    let map = match value {
        Value::Map(pairs) => pairs.as_slice(),
        _ => &[],
    };
    let flat = items(value).as_chunks::<2>().0;
    let flat = flat.iter().map(|[name, value]| (name, value));
    map.iter().map(|(name, value)| (name, value)).chain(flat)
}

/// Looks up `name` in a map reply.
pub(crate) fn field<'v>(value: &'v Value, name: &str) -> Option<&'v Value> {
    pairs(value)
        .find(|(found, _)| bytes(found) == Some(name.as_bytes()))
        .map(|(_, value)| value)
}

/// The printable text of a field of a map.
pub(crate) fn text_field(value: &Value, name: &str) -> Option<String> {
    field(value, name).and_then(text)
}

pub(crate) fn number_field(value: &Value, name: &str) -> Option<i64> {
    field(value, name).and_then(number)
}

pub(crate) fn list_field<'v>(value: &'v Value, name: &str) -> &'v [Value] {
    field(value, name).map(items).unwrap_or_default()
}

/// The names and values in a reply of `INFO`.
pub(crate) fn info_lines(info: &Value) -> impl Iterator<Item = (&str, &str)> {
    let text = bytes(info).and_then(|text| str::from_utf8(text).ok());
    let lines = text.unwrap_or_default().lines();
    lines.filter_map(|line| line.split_once(':'))
}

pub(crate) fn info_field<'v>(info: &'v Value, name: &str) -> Option<&'v str> {
    info_lines(info).find_map(|(found, value)| (found == name).then_some(value))
}
