//! Replays requests that were recorded from kube-apiserver 1.28 and compares the responses.
//! Generated values (uids, revisions, times, names) are ignored. Every remaining difference must be
//! listed with its reason.

use crate::serve::{Reply, ask, ask_as, standalone};
use api::user::UserInfo;
use apiserver::server::ApiServer;
use serde_json::Value;
use std::collections::BTreeMap;

/// Known differences and their reasons.
const DIFFERS: &[(&str, &str)] = &[
    ("version", "it is another version, and not compiled by Go"),
    ("api legacy", "serverAddressByClientCIDRs, which current clients do not use"),
    ("create malformed json", "the error message of Go's JSON parser"),
    ("create wrong kind", "the words of Go's conversion"),
    ("get yaml", "quotes round keys that have a colon or a dot"),
    ("get future rv", "the revision that is current"),
    ("get as Table", "columns are described by their names only"),
    ("list", "each item includes its kind, because lists reuse the stored bytes"),
    ("list limit", "each item includes its kind"),
    ("list continue", "each item includes its kind"),
    ("list bad continue", "the error message of Go's JSON parser"),
    ("list rv exact old", "nothing is compacted: the past can be read"),
    ("list rv future", "the revision that is current"),
    ("list Table", "columns are described by their names only"),
    ("list Table includeObject=None", "columns are described by their names only"),
    ("watch old rv", "nothing is compacted: the past can be watched from"),
    ("watch future rv", "a watch from a future revision fails instead of waiting"),
    ("watch sendInitialEvents unsupported", "it is supported, as in later versions"),
    ("watch Table", "columns are described by their names only"),
    ("ssa force", "no controllers run here"),
    ("smp container image", "no controllers run here"),
    ("smp delete directive", "no controllers run here"),
    ("smp setElementOrder", "no controllers run here"),
    ("smp retainKeys", "no controllers run here"),
    ("patch status", "no controllers run here"),
    ("list deployments Table", "no controllers run here"),
    (
        "pod create defaults",
        "pods have a generation, as in later versions; the name of the token volume; the field \
         manager of a list that Go always writes",
    ),
    ("pod after bind", "as it was created"),
    ("pod log no node", "no nodes are here"),
    ("pod immutable field", "the text of Go's diff"),
    ("delete foreground deployment", "no controllers run here"),
    ("sar", "the reason is included; reviews have no managed fields"),
    ("ssr", "certificates give no uid"),
    ("oidc", "tokens are signed with ES256; each cluster has names of its own for issuer and keys"),
];

#[derive(serde::Deserialize)]
struct Exchange {
    label: String,
    method: String,
    url: String,
    accept: Option<String>,
    content_type: Option<String>,
    body: Value,
    status: u16,
    headers: BTreeMap<String, String>,
    response: String,
}

/// Maps the recorded cluster's generated values to this cluster's.
#[derive(Default)]
struct GeneratedValues {
    known: BTreeMap<String, String>,
}

impl GeneratedValues {
    /// Replaces recorded generated values with this cluster's.
    fn translate(&self, text: &str) -> String {
        let mut known: Vec<_> = self.known.iter().collect();
        // Replace the longest first, because it may contain a shorter one.
        known.sort_by_key(|(theirs, _)| usize::MAX - theirs.len());
        known
            .into_iter()
            .fold(text.to_owned(), |text, (theirs, ours)| text.replace(theirs.as_str(), ours))
    }

    /// Records the generated values of both responses and removes them. Translates such values
    /// inside messages.
    fn learn(&mut self, theirs: &mut Value, ours: &mut Value) {
        match (theirs, ours) {
            (Value::Object(theirs), Value::Object(ours)) => {
                for (name, theirs) in theirs.iter_mut() {
                    let Some(ours) = ours.get_mut(name) else { continue };
                    let generated =
                        name == "name" && ours.as_str().is_some_and(|name| name.starts_with("gn-"));
                    if generated
                        || GENERATED_FIELDS.contains(&name.as_str()) && same_form(theirs, ours)
                    {
                        self.note(name, theirs, ours);
                    } else {
                        self.learn(theirs, ours);
                    }
                }
            }
            (Value::Array(theirs), Value::Array(ours)) => {
                theirs.iter_mut().zip(ours).for_each(|(theirs, ours)| self.learn(theirs, ours));
            }
            (Value::String(theirs), _) => *theirs = self.translate(theirs),
            _ => {}
        }
    }

    fn note(&mut self, name: &str, theirs: &mut Value, ours: &mut Value) {
        let here = ours.take();
        let there = theirs.take();
        if let (Some(there), Some(here)) = (there.as_str(), here.as_str())
            && matches!(name, "uid" | "resourceVersion" | "continue")
            && there.len() > 2
        {
            self.known.insert(there.to_owned(), here.to_owned());
        }
    }
}

/// Whether both values are present and have the same shape.
fn same_form(theirs: &Value, ours: &Value) -> bool {
    match (theirs, ours) {
        (Value::Array(theirs), Value::Array(ours)) => theirs.len() == ours.len(),
        (theirs, ours) => theirs.is_string() && ours.is_string(),
    }
}

/// Fields with generated values.
const GENERATED_FIELDS: [&str; 13] = [
    "uid",
    "resourceVersion",
    "continue",
    "creationTimestamp",
    "deletionTimestamp",
    "time",
    "startTime",
    "lastTransitionTime",
    "lastUpdateTime",
    "expirationTimestamp",
    "clusterIP",
    "clusterIPs",
    "cells",
];

/// Parses a body as JSON or as watch lines; otherwise returns it as a string.
fn values(text: &str) -> Vec<Value> {
    let lines: Result<Vec<Value>, _> =
        serde_json::Deserializer::from_str(text).into_iter::<Value>().collect();
    match lines {
        Ok(lines) if !lines.is_empty() => lines,
        _ => vec![Value::from(text.trim_end())],
    }
}

/// Whether the recording truncated the body.
fn is_truncated(exchange: &Exchange) -> bool {
    exchange.response.len().is_multiple_of(100) && values(&exchange.response)[0].is_string()
}

fn differences(at: &str, theirs: &Value, ours: &Value, found: &mut Vec<String>) {
    match (theirs, ours) {
        (Value::Object(left), Value::Object(right)) => {
            let names: std::collections::BTreeSet<&String> =
                left.keys().chain(right.keys()).collect();
            for name in names {
                let theirs = left.get(name).unwrap_or(&Value::Null);
                let ours = right.get(name).unwrap_or(&Value::Null);
                differences(&format!("{at}.{name}"), theirs, ours, found);
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            for (number, (theirs, ours)) in left.iter().zip(right).enumerate() {
                differences(&format!("{at}[{number}]"), theirs, ours, found);
            }
        }
        _ if theirs != ours => found.push(format!("{at}: {theirs} is {ours} here")),
        _ => {}
    }
}

/// The user of a recorded request.
fn user(label: &str) -> Option<UserInfo> {
    match label {
        "anonymous" => None,
        _ if label.starts_with("impersonate forbidden") => {
            Some(UserInfo::new("bob", &["system:authenticated"]))
        }
        _ => Some(UserInfo::new("admin", &["system:masters"])),
    }
}

/// Creates the objects that the recorded cluster's controllers had put in the new namespace.
async fn as_controllers_do(server: &ApiServer) {
    let body = serde_json::json!({"metadata": {"name": "kube-root-ca.crt"}}).to_string();
    let made = ask(server, "POST", "/api/v1/namespaces/g/configmaps", &[], body).await;
    assert_eq!(made.code, 201, "{}", made.body);
}

fn compare(exchange: &Exchange, reply: &Reply, generated: &mut GeneratedValues) -> Vec<String> {
    let mut found = Vec::new();
    if exchange.status != reply.code {
        found.push(format!("status: {} is {} here: {}", exchange.status, reply.code, reply.body));
        return found;
    }
    // The HTTP layer sets `Cache-Control`, and this test bypasses it.
    for name in ["Content-Type", "Warning", "Retry-After"] {
        let theirs = exchange.headers.get(name).map(String::as_str);
        let ours = reply.headers.get(name).and_then(|value| value.to_str().ok());
        if theirs != ours {
            found.push(format!("header {name}: {theirs:?} is {ours:?} here"));
        }
    }
    if is_truncated(exchange) {
        return found;
    }
    let mut theirs = Value::from(values(&exchange.response));
    let mut ours = Value::from(values(&reply.body));
    generated.learn(&mut theirs, &mut ours);
    differences("", &theirs, &ours, &mut found);
    found
}

#[tokio::test]
async fn responses_match_the_recorded_exchanges() {
    let server = standalone().await;
    let text = include_str!("golden/exchanges.jsonl");
    let mut generated = GeneratedValues::default();
    let mut wrong = Vec::new();
    let mut differing = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let exchange: Exchange =
            serde_json::from_str(line).unwrap_or_else(|why| panic!("line {number}: {why}"));
        let mut headers: Vec<String> =
            exchange.accept.iter().map(|accept| format!("Accept: {accept}")).collect();
        headers.extend(exchange.content_type.iter().map(|form| format!("Content-Type: {form}")));
        let headers: Vec<&str> = headers.iter().map(String::as_str).collect();
        let body = match &exchange.body {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            value => value.to_string(),
        };
        let url = generated.translate(&exchange.url);
        let body = generated.translate(&body);
        let reply =
            ask_as(&server, user(&exchange.label), &exchange.method, &url, &headers, body).await;
        if exchange.label == "create namespace" {
            as_controllers_do(&server).await;
        }
        let found = compare(&exchange, &reply, &mut generated);
        let listed = DIFFERS.iter().any(|(label, _)| *label == exchange.label);
        if found.is_empty() && listed {
            wrong.push(format!(
                "{number} {}: matches the recording: remove it from DIFFERS",
                exchange.label
            ));
        }
        if !found.is_empty() && !listed {
            wrong.push(format!("{number} {}\n    {}", exchange.label, found.join("\n    ")));
        }
        if !found.is_empty() {
            differing.push(exchange.label);
        }
    }
    println!("{} differ: {differing:?}", differing.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
