//! Finds the Services that a pod's configuration or output names.
use crate::limits::{WHY_CHANGES_MAX, WHY_REFERENCES_MAX};
use crate::why::gather::log_reader::LogReader;
use api::selector::LabelSelector;
use api::typed::core_v1::Service;
use core::net::Ipv4Addr;
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{ChangeQuery, Scope};

/// A word after one of these, on the same line, is a host.
const HOST_WORDS: [&str; 7] = ["host", "addr", "server", "endpoint", "url", "upstream", "backend"];

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Call {
    pub(crate) port: Option<i64>,
    /// The name is written as a host, and is not just a word.
    pub(crate) is_host: bool,
    /// It is a host or the whole value of a setting, which may also be a label such as `TEAM=api`.
    pub(crate) may_be_host: bool,
}

/// Returns Services that exist or have existed, except those of the pod itself.
pub(crate) fn find(log: LogReader<'_>, pod: &Object, text: &str) -> BTreeMap<Key, Call> {
    let mut calls: BTreeMap<Key, Call> = BTreeMap::new();
    let mut deleted = BTreeMap::new();
    let mut is_known = |key: &Key| {
        let has_namespace = log.past.present.get("namespaces", "", &key.namespace).is_some();
        log.get(key).is_some()
            || (has_namespace
                && deleted
                    .entry(key.namespace.clone())
                    .or_insert_with(|| deleted_in(log, &key.namespace))
                    .contains(key))
    };
    log.spend(text.len());
    let mut start = 0;
    let ends_word = |letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter);
    for piece in text.split_inclusive(ends_word) {
        let word = piece.trim_end_matches(ends_word);
        if let Some(key) = meanings(log, &pod.key.namespace, word).into_iter().find(&mut is_known)
            && calls.len() < WHY_REFERENCES_MAX
        {
            let found = Call::between(&text[..start], word, &text[start + word.len()..]);
            let call = calls.entry(key).or_default();
            call.port = call.port.or(found.port);
            call.is_host |= found.is_host;
            call.may_be_host |= found.may_be_host;
        }
        start += piece.len();
    }
    calls.retain(|key, _| !log.get(key).is_some_and(|service| selects(log, &service, pod)));
    calls
}

pub(crate) fn selects(log: LogReader<'_>, service: &Object, pod: &Object) -> bool {
    let labels = log.decode_at(service, &Service::FIELD.spec().selector());
    service.key.namespace == pod.key.namespace
        && labels.as_object().is_some_and(|all| !all.is_empty())
        && LabelSelector::of_map(&labels).matches(&pod.facet)
}

impl Call {
    fn between(before: &str, word: &str, after: &str) -> Self {
        let near = &before[before.floor_char_boundary(before.len().saturating_sub(24))..];
        let near = near.rsplit('\n').next().unwrap_or_default().to_lowercase();
        let port = match after.strip_prefix(':') {
            Some(rest) => {
                rest.split(|it: char| !it.is_ascii_digit()).next().and_then(|it| it.parse().ok())
            }
            None if near.ends_with("http://") => Some(80),
            None => None,
        };
        let is_value = !near.ends_with('/') && HOST_WORDS.iter().any(|name| near.contains(name));
        let is_host = port.is_some()
            || is_value
            || word.contains(['.', '_'])
            || near.ends_with("://")
            || near.ends_with('@');
        let quotes = [' ', '"', '\''];
        let rest = after.trim_start_matches(quotes);
        let is_whole_value = near.trim_end_matches(quotes).ends_with(['=', ':'])
            && (rest.is_empty() || rest.starts_with(['\n', '\r', ',', ';']));
        Self { port, is_host, may_be_host: is_host || is_whole_value }
    }
}

/// The Services for which a word may stand: as an address, a variable, or a DNS name.
fn meanings(log: LogReader<'_>, namespace: &str, word: &str) -> Vec<Key> {
    let key = |namespace: &str, name: &str| Key::new(Service::RESOURCE, namespace, name);
    if word.parse::<Ipv4Addr>().is_ok() {
        let address = log.past.present.get("ipaddresses.networking.k8s.io", "", word);
        let parent = address.map(|address| address.value_at(&["spec", "parentRef"]));
        let text = api::unstructured::text;
        return Vec::from_iter(parent.map(|it| key(text(&it, "namespace"), text(&it, "name"))));
    }
    if let Some(name) = word.strip_suffix("_SERVICE_HOST") {
        return vec![key(namespace, &name.to_lowercase().replace('_', "-"))];
    }
    match word.split('.').take_while(|label| !matches!(*label, "svc" | "")).collect::<Vec<_>>()[..]
    {
        [name] => vec![key(namespace, name)],
        [first, second] => vec![key(second, first), key(namespace, second)],
        [_, name, namespace] => vec![key(namespace, name)],
        _ => Vec::new(),
    }
}

fn deleted_in(log: LogReader<'_>, namespace: &str) -> BTreeSet<Key> {
    let all =
        ChangeQuery::newest(Scope::resource(Service::RESOURCE, Some(namespace)), WHY_CHANGES_MAX);
    let deletions = log.changes(ChangeQuery { only_deletions: true, ..all });
    deletions.map(|change| change.event.object.key.clone()).collect()
}
