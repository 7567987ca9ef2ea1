//! `rutter log --entries`: prints log entries with their authors, causes and changes.
use crate::client::ApiClient;
use crate::entry_text;
use crate::failure::{Failure, Output, damaged_history};
use crate::flags::cluster::ClusterFlags;
use crate::flags::when::When;
use crate::output::{self, field};
use crate::replay;
use api::format::shell::Command;
use control::operator::request::OperatorRequest;
use hyper::Method;
use model::revision::Revision;
use serde_json::Value;
use std::time::Duration;

/// The first and the last revision to print.
pub(super) struct Range {
    from: Option<u64>,
    to: Option<u64>,
}

/// Polling interval of `--follow`.
pub(super) const FOLLOW_POLL: Duration = Duration::from_millis(300);

impl Range {
    pub(super) async fn resolve(
        cluster: &ClusterFlags,
        since: Option<&When>,
        until: Option<&When>,
    ) -> Result<Self, Failure> {
        let mut range = Self { from: None, to: None };
        if let Some(since) = since {
            let after = since.resolve_in(cluster, Some(Revision(0))).await?;
            range.from = Some(after.0.saturating_add(1));
        }
        if let Some(until) = until {
            range.to = Some(until.resolve_in(cluster, None).await?.0);
        }
        Ok(range)
    }
}

pub(super) async fn run(
    range: &Range,
    cluster: &ClusterFlags,
    follow: bool,
    output: Output,
) -> Result<(), Failure> {
    if let (Some(from), Some(to)) = (range.from, range.to)
        && from > to
    {
        return Err(Failure::new(
            format!("revision {from} comes after {to}"),
            "--since must be before --until",
        ));
    }
    let mut has_skipped = false;
    if let Some(dir) = cluster.dir.as_deref().filter(|dir| !replay::in_use(dir)) {
        if follow {
            return Err(Failure::new(
                format!("no cluster runs in {}", dir.display()),
                "start it, or omit --follow",
            ));
        }
        let mut shown = false;
        replay::entries(dir, range.from, range.to, &mut |entry| {
            has_skipped |= report_skipped(entry);
            output::print(output, entry, entry_text::format_entry);
            shown = true;
        })?;
        if !shown && output == Output::Text {
            eprintln!(
                "no entries in this range; `{}` shows the newest revision",
                Command::new("rutter replay --dir").path(dir)
            );
        }
        return if has_skipped { Err(damaged_history()) } else { Ok(()) };
    }
    let mut target = cluster.target()?;
    let mut from = range.from;
    let mut after = None;
    let mut shown = 0_u64;
    loop {
        let mut page = fetch_page(&target, from, range.to, after).await;
        if page.is_err() && follow {
            // The token of a credential plug-in or of a token file may have expired.
            target = cluster.target()?;
            page = fetch_page(&target, from, range.to, after).await;
        }
        let page = page?;
        for entry in &page {
            if shown == 0 && range.from.is_none() {
                hint_at_earlier_entries(entry, output);
            }
            has_skipped |= report_skipped(entry);
            output::print(output, entry, entry_text::format_entry);
            after = entry["index"].as_u64().or(after);
            from = entry["last"].as_u64().or(from);
            shown += 1;
        }
        if page.is_empty() && !follow {
            break;
        }
        if page.is_empty() {
            rt::sleep(FOLLOW_POLL).await;
        }
    }
    if shown == 0 && output == Output::Text {
        eprintln!("no entries in this range; `rutter status` shows the newest revision");
    }
    if has_skipped { Err(damaged_history()) } else { Ok(()) }
}

/// Fetches one page of entries, from revision `from` or after the log index `after`.
async fn fetch_page(
    target: &ApiClient,
    from: Option<u64>,
    to: Option<u64>,
    after: Option<u64>,
) -> Result<Vec<Value>, Failure> {
    let path = OperatorRequest::Log { from, to, after }.path();
    let (status, body) = target.connect().await?.call(Method::GET, &path, None).await?;
    if status >= 300 {
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        return Err(Failure::new(field(&response, "message"), "give a later moment with --since"));
    }
    let lines = body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    Ok(lines.filter_map(model::json::value).collect())
}

/// Prints a hint if the output does not start at the first revision.
fn hint_at_earlier_entries(entry: &Value, output: Output) {
    if let (Some(first), Output::Text) =
        (entry["first"].as_u64().filter(|first| *first > 1), output)
    {
        eprintln!(
            "starting at revision {first}; for earlier entries: rutter log --entries --since 0"
        );
    }
}

/// Returns whether entries before this one are missing.
fn report_skipped(entry: &Value) -> bool {
    let skipped = entry["damagedBefore"].as_u64();
    if let Some(count) = skipped {
        eprintln!(
            "{count} entries before index {} cannot be shown: the log is damaged",
            entry["index"]
        );
    }
    skipped.is_some()
}
