//! Tests that the source code respects the package's layers.

mod source;

use std::fs;
use std::path::{Path, PathBuf};

use regex_lite::Regex;
use source::files;

/// The layers from bottom to top. Each may use only itself and the layers listed before it.
const LAYERS: [&str; 8] = [
    "protocol",
    "runtime",
    "adapter",
    "transport",
    "lease",
    "acquire",
    "api",
    "testing",
];

/// Returns each source file with the index of its layer and its code without comments.
fn sources() -> Vec<(PathBuf, usize, String)> {
    let comment = Regex::new("//.*").unwrap();
    let mut sources = Vec::new();
    for file in files(Path::new("src")) {
        let top = file.with_extension("").iter().nth(1).unwrap().to_owned();
        let code = comment
            .replace_all(&fs::read_to_string(&file).unwrap(), "")
            .into_owned();
        match LAYERS.iter().position(|layer| top == *layer) {
            Some(layer) => sources.push((file, layer, code)),
            None => assert_eq!(top, "lib", "{} is in no layer", file.display()),
        }
    }
    sources
}

#[test]
fn each_layer_uses_only_those_below() {
    let path = Regex::new(r"\b(?:crate|super::super)::(\w*)").unwrap();
    for (file, layer, code) in sources() {
        for used in path.captures_iter(&code) {
            assert!(
                LAYERS[..=layer].contains(&&used[1]),
                "{} uses {}",
                file.display(),
                &used[0]
            );
        }
    }
}

/// `api/locks.rs` is exempt, because the constructors of `Locks` accept clients and pass them to
/// the adapters.
#[test]
fn only_adapters_know_the_clients_of_redis_rs() {
    let client =
        Regex::new(r"\b(aio|Client|cluster_async|sentinel|query_async|exec_async)\b").unwrap();
    for (file, layer, code) in sources() {
        if LAYERS[layer] != "adapter" && !file.ends_with("api/locks.rs") {
            assert_eq!(client.find(&code), None, "{}", file.display());
        }
    }
}
