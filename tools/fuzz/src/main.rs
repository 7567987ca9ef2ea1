//! The libFuzzer entry point: runs the target named by `RUTTER_FUZZ` under time and memory limits.
#![no_main]
mod budget;
#[path = "targets/dns.rs"]
mod dns;
mod grow;
mod targets;

use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = std::env::var("RUTTER_FUZZ").unwrap_or_default();
    let mut all = targets::TARGETS.to_vec();
    // The DNS target is registered here, so that the API server's tests need not build the node
    // crate.
    all.push(("dns", dns::run));
    let found = all.iter().find(|(known, _)| *known == name);
    let names = all.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    found.map(|(_, run)| *run).unwrap_or_else(|| panic!("RUTTER_FUZZ must name a target: {names}"))
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    budget::within(*TARGET, bytes);
    if let Some(large) = grow::grown(bytes) {
        if std::env::var_os("RUTTER_FUZZ_GROWN").is_some() {
            eprintln!(
                "enlarged input: {}",
                String::from_utf8_lossy(&large[..large.len().min(400)])
            );
        }
        budget::within(*TARGET, &large);
    }
});
