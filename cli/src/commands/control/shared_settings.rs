//! Describes the flags that all members should have alike, so that `rutter status` can compare
//! them. Any user may see the result, so it has only digests of files.
use crate::flags::backups::BackupSchedule;
use api::format::digest::sha256_hex;
use control::config::Config;
use control::member_protocol::SharedSettings;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

pub(super) fn of(config: &Config, backups: Option<&BackupSchedule>) -> SharedSettings {
    let policy = config.audit.as_ref().and_then(|audit| audit.policy.as_deref());
    // Each member may have its own credentials for the webhook.
    let servers = |file: Value| {
        let clusters = api::unstructured::items(&file, "clusters").iter();
        clusters.map(|cluster| cluster["cluster"]["server"].clone()).collect()
    };
    let names = BTreeSet::from_iter(config.addresses.tls_names.iter().map(String::as_str));
    let names = Vec::from_iter(names).join(",");
    let schedule = |it: &BackupSchedule| json!([it.place, it.every.as_secs(), it.keep.as_secs()]);

    let settings = [
        ("authentication-config", config.issuers.as_deref().map(|path| digest(&content(path)))),
        (
            "authentication-token-webhook-config-file",
            config.webhook.as_deref().map(|path| digest(&servers(content(path)))),
        ),
        ("audit-policy-file", policy.map(|path| digest(&content(path)))),
        ("backup-to", backups.map(|backups| digest(&schedule(backups)))),
        ("tls-san", Some(names).filter(|names| !names.is_empty())),
    ];
    settings.into_iter().filter_map(|(flag, value)| Some((flag.to_owned(), value?))).collect()
}

/// The content of a file, without its comments and its layout. The member has just read it too.
fn content(path: &Path) -> Value {
    let text = rt::input::read_text(path).unwrap_or_default();
    api::codec::yaml::parse_file(&text).map(|parsed| parsed.value).unwrap_or_default()
}

fn digest(value: &Value) -> String {
    format!("version {}", &sha256_hex(&[&value.to_string()])[..8])
}
