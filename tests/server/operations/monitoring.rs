//! The Prometheus exporter script and the Grafana dashboard.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use testkit::{Server, on_every_server};

/// Reads a file under `packaging/`.
fn read(path: &str) -> String {
    let path = testkit::root().join("packaging").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The names of the numeric `INFO` fields of both modules.
fn figures(server: &Server) -> BTreeSet<String> {
    let sections = ["lock", "quorum"].map(|section| server.info(section));
    assert!(sections.iter().all(|figures| !figures.is_empty()));
    sections
        .into_iter()
        .flatten()
        .map(|(name, _)| name)
        .filter(|name| !name.ends_with("_version"))
        .collect()
}

/// All string values in a JSON document.
fn texts(json: &Value) -> Vec<&str> {
    match json {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Object(fields) => fields.values().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

on_every_server! {
    /// The Prometheus exporter's script returns every numeric `INFO` field of both modules. The exporter expects a flat
    /// list of names and values, all as strings.
    fn exporter_script_returns_every_numeric_info_field(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE k o 60000");
        let reply = server.call(("EVAL", read("prometheus/redis-lock.lua"), 0, 0));
        let pairs: Vec<(&str, u64)> = reply
            .items()
            .chunks(2)
            .map(|pair| (pair[0].as_text(), pair[1].as_text().parse().unwrap()))
            .collect();
        let names: BTreeSet<String> = pairs.iter().map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(names, figures(&server));
        assert_eq!(pairs.len(), names.len());
        assert!(pairs.contains(&("lock_grants", 1)), "{pairs:?}");
    }

    fn the_dashboard_lists_a_server_with_either_module(flavour) needs(own_config) {
        let dashboard: Value = serde_json::from_str(&read("grafana/redis-lock.json")).unwrap();
        let query = dashboard["templating"]["list"][1]["query"]["query"].as_str().unwrap();
        let keys: Vec<&str> = query.split('"').nth(1).unwrap().split('|').collect();
        for builder in [Server::build(flavour).without_coordinator(), Server::build(flavour).coordinator_only()] {
            let exported = builder.start().call(("EVAL", read("prometheus/redis-lock.lua"), 0));
            assert!(exported.items().iter().any(|name| keys.contains(&name.as_text())), "{exported:?}");
        }
    }

    /// The dashboard uses exactly the numeric `INFO` fields.
    fn grafana_dashboard_uses_every_numeric_info_field(flavour) {
        let dashboard: Value = serde_json::from_str(&read("grafana/redis-lock.json")).unwrap();
        let shown: BTreeSet<String> = texts(&dashboard)
            .into_iter()
            .flat_map(|text| text.split("{key=").skip(1))
            .flat_map(|rest| rest.split('"').nth(1).unwrap().split('|').map(str::to_owned))
            .collect();
        let figures = figures(&Server::start(flavour));
        // The dashboard selects all buckets of a histogram with one pattern, `<histogram>_le_.*`. It also uses the
        // `inf` bucket by its full name, as the total count.
        let selector = |name: &String| match name.split_once("_le_") {
            Some((histogram, bound)) if bound != "inf" => format!("{histogram}_le_.*"),
            _ => name.clone(),
        };
        assert_eq!(shown, figures.iter().map(selector).collect());
    }
}
