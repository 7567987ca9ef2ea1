//! Compares the objects and lists that a call has returned with the versions in the log.
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::evidence::log::Reference;
use api::unstructured::text;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// All versions of each object, as revision and event.
pub(super) struct ObjectVersions<'a> {
    all: BTreeMap<&'a Key, Vec<(u64, &'a Arc<WatchEvent>)>>,
    /// The last item of the page that has returned each continue token.
    page_ends: BTreeMap<&'a str, &'a Value>,
}

impl<'a> ObjectVersions<'a> {
    pub(super) fn new(reference: &'a Reference, calls: &'a [ApiCall]) -> Self {
        let mut all: BTreeMap<&Key, Vec<_>> = BTreeMap::new();
        for event in &reference.events {
            all.entry(&event.object.key).or_default().push((event.revision.0, event));
        }
        let page_ends = calls.iter().filter_map(|call| {
            let token = call.answer["metadata"]["continue"].as_str()?;
            Some((token, call.answer["items"].as_array()?.last()?))
        });
        Self { all, page_ends: page_ends.collect() }
    }

    pub(super) fn check_call(&self, one: &ApiCall, within: (u64, u64)) -> Result<(), String> {
        if let Some((then, path)) = as_of(&one.path) {
            let PathTarget::All { resource, namespace } = parse_path(path) else { return Ok(()) };
            return if one.code == 200 {
                self.list(one, (&resource, namespace.as_deref()), (then, then))
            } else {
                Ok(())
            };
        }
        // This client allows a state of any age. The invariant `api_fresh` bounds that age.
        let allows_old_state = one.parameter("resourceVersion") == Some("0");
        let within = if allows_old_state { (0, within.1) } else { within };
        // A successful dry run returns an object that was never stored.
        if dry(&one.path) && one.code < 300 {
            return Ok(());
        }
        if let (Some(then), PathTarget::All { resource, namespace }, 200) =
            (exactly(&one.path), parse_path(&one.path), one.code)
        {
            return self.list(one, (&resource, namespace.as_deref()), (then, then));
        }
        match (parse_path(&one.path), one.method.as_str(), one.code) {
            (PathTarget::One(key), "PUT" | "PATCH", 200)
                if self.removed_last_finalizer(&key, &one.answer, within.1) =>
            {
                Ok(())
            }
            (PathTarget::One(key), "GET", 200)
            | (PathTarget::One(key), "PUT" | "PATCH", 200 | 201) => {
                self.version(&key, &one.answer, within)
            }
            (PathTarget::One(key), "GET", 404) => {
                self.check_state(&key, within, |event| event.is_none_or(deleted), "absent")
            }
            (PathTarget::All { resource, namespace }, "POST", code) => {
                let Some(name) = &one.name else { return Ok(()) };
                let key = Key::new(&resource, namespace.as_deref().unwrap_or_default(), name);
                match code {
                    201 => self.version(&key, &one.answer, within),
                    409 if one.answer["reason"] == "AlreadyExists" => {
                        self.check_state(&key, within, |event| !event.is_none_or(deleted), "there")
                    }
                    _ => Ok(()),
                }
            }
            (PathTarget::All { resource, namespace }, "GET", 200) => {
                self.list(one, (&resource, namespace.as_deref()), within)
            }
            _ => Ok(()),
        }
    }

    fn of(&self, key: &Key) -> &[(u64, &'a Arc<WatchEvent>)] {
        self.all.get(key).map(Vec::as_slice).unwrap_or_default()
    }

    /// Checks that the object satisfied the predicate at some revision in `floor ..= ceiling`.
    pub(super) fn check_state(
        &self,
        key: &Key,
        (floor, ceiling): (u64, u64),
        predicate: impl Fn(Option<&WatchEvent>) -> bool,
        word: &str,
    ) -> Result<(), String> {
        let versions = self.of(key);
        let first = versions.partition_point(|(from, _)| *from <= floor);
        let before = first.checked_sub(1).map(|at| &**versions[at].1);
        let later = versions[first..]
            .iter()
            .take_while(|(from, _)| *from <= ceiling)
            .map(|(_, event)| Some(&***event));
        if std::iter::once(before).chain(later).any(predicate) {
            return Ok(());
        }
        Err(format!(
            "{key} was never {word} between revision {floor}, which a client had seen, and \
             {ceiling}"
        ))
    }

    /// Whether this write removed the last finalizer of a terminating object that has no grace
    /// period left. As in Kubernetes (`deleteWithoutFinalizers`), the response then has the new
    /// content under the previous revision.
    fn removed_last_finalizer(&self, key: &Key, answer: &Value, ceiling: u64) -> bool {
        let meta = &answer["metadata"];
        let last = meta["finalizers"].as_array().is_none_or(Vec::is_empty)
            && !meta["deletionTimestamp"].is_null()
            && meta["deletionGracePeriodSeconds"].as_u64().unwrap_or(0) == 0;
        let next = self.of(key).iter().find(|(from, _)| *from > revision(answer));
        last && next.is_some_and(|(from, event)| deleted(event) && *from <= ceiling)
    }

    /// Checks that the returned version exists and was current at some revision in the range.
    fn version(
        &self,
        key: &Key,
        answer: &Value,
        (floor, ceiling): (u64, u64),
    ) -> Result<(), String> {
        let at = revision(answer);
        let versions = self.of(key);
        let Ok(found) = versions.binary_search_by_key(&at, |(from, _)| *from) else {
            return Err(format!("there never was a version {at} of {key}"));
        };
        check_object(answer, versions[found].1)?;
        if at > ceiling {
            return Err(format!(
                "revision {at} of {key} did not exist yet: {ceiling} was the newest"
            ));
        }
        match versions.get(found + 1) {
            Some((next, _)) if *next <= floor => Err(format!(
                "revision {at} of {key} was replaced at {next}, and a client had already seen \
                 {floor}"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a list equals the state at its revision.
    fn list(
        &self,
        one: &ApiCall,
        (resource, namespace): (&str, Option<&str>),
        (floor, ceiling): (u64, u64),
    ) -> Result<(), String> {
        let at = revision(&one.answer);
        let page = one.path.contains("continue=");
        if at > ceiling || (at < floor && !page) {
            return Err(format!("the list has revision {at}, expected {floor} to {ceiling}"));
        }
        let items: Vec<&Value> = one.answer["items"].as_array().into_iter().flatten().collect();
        for item in &items {
            let key = key_of(resource, item);
            match self.at(&key, at) {
                Some(event) if revision(item) == event.revision.0 => check_object(item, event)?,
                found => {
                    return Err(format!(
                        "the list has {key} at revision {}, but at {at} there is {:?}",
                        revision(item),
                        found.map(|event| event.revision)
                    ));
                }
            }
        }

        let Some(mut wanted) = self.selected(one, resource, namespace) else { return Ok(()) };
        let count = wanted.len();
        if !text(&one.answer, "/metadata/continue").is_empty() {
            wanted.truncate(items.len());
        }
        let found: Vec<Key> = items.iter().map(|item| key_of(resource, item)).collect();
        if found != wanted {
            return Err(format!(
                "the list has {} of {count} objects of revision {at}: {found:?}, not {wanted:?}",
                found.len()
            ));
        }
        let rest = (count - found.len()) as u64;
        match one.answer["metadata"]["remainingItemCount"].as_u64() {
            Some(stated) if stated != rest => Err(format!("{rest} objects remain, not {stated}")),
            _ => Ok(()),
        }
    }

    /// Returns the keys that a list must have in this page and the later ones, in order. Returns
    /// `None` if its previous page was not recorded, or if a selector is not a plain one.
    fn selected(
        &self,
        call: &ApiCall,
        resource: &str,
        namespace: Option<&str>,
    ) -> Option<Vec<Key>> {
        let after = match call.parameter("continue") {
            None | Some("") => Key::new(resource, namespace.unwrap_or_default(), ""),
            Some(token) => key_of(resource, self.page_ends.get(token)?),
        };
        let at = revision(&call.answer);
        let mut keys = Vec::new();
        for (key, _) in self.all.range::<Key, _>((Bound::Excluded(after), Bound::Unbounded)) {
            if &*key.resource != resource || namespace.is_some_and(|name| &*key.namespace != name) {
                break;
            }
            if let Some(event) = self.at(key, at)
                && selects(call, &event.object)?
            {
                keys.push(event.object.key.clone());
            }
        }
        Some(keys)
    }

    /// Returns the event of the object's version at `revision`, or `None` if it did not exist.
    fn at(&self, key: &Key, revision: u64) -> Option<&Arc<WatchEvent>> {
        let versions = self.of(key);
        let count = versions.partition_point(|(from, _)| *from <= revision);
        versions.get(count.checked_sub(1)?).map(|(_, event)| *event).filter(|event| !deleted(event))
    }
}

fn key_of(resource: &str, item: &Value) -> Key {
    Key::new(resource, text(item, "/metadata/namespace"), text(item, "/metadata/name"))
}

/// Whether the call's selectors match the object. Returns `None` unless each is one plain term.
fn selects(call: &ApiCall, object: &Object) -> Option<bool> {
    let has_label = match call.parameter("labelSelector").map(plain_term) {
        None => true,
        Some(Some((name, None))) => object.facet.label(name).is_some(),
        Some(Some((name, value))) => object.facet.label(name) == value,
        Some(None) => return None,
    };
    let has_field = match call.parameter("fieldSelector").map(plain_term) {
        None => true,
        Some(Some(("metadata.name", value))) => Some(&*object.key.name) == value,
        Some(Some((path @ "spec.nodeName", value))) => object.facet.field(path) == value,
        Some(_) => return None,
    };
    Some(has_label && has_field)
}

/// Splits a selector of the form `name` or `name%3Dvalue`. Returns `None` for any other form.
fn plain_term(selector: &str) -> Option<(&str, Option<&str>)> {
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|sign| sign.is_alphanumeric() || "-.".contains(sign))
    };
    match selector.split_once("%3D") {
        Some((name, value)) => (is_plain(name) && is_plain(value)).then_some((name, Some(value))),
        None => is_plain(selector).then_some((selector, None)),
    }
}

pub(super) fn deleted(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted
}

/// Checks that a returned object equals the event's object.
fn check_object(answer: &Value, event: &WatchEvent) -> Result<(), String> {
    let mut truth = event.object.value();
    // The invariant `secrets_encrypted` compares the values of sealed Secrets.
    if !truth["sealedWith"].is_null() {
        truth["data"] = answer["data"].clone();
    }
    let mut parts = ["/spec", "/data", "/status", "/metadata/labels"].into_iter();
    let differs = parts.find(|part| at(answer, part) != at(&truth, part));
    let uid = answer["metadata"]["uid"] == event.object.uid.to_string().as_str();
    match differs {
        None if uid => Ok(()),
        None => Err(format!(
            "{} has uid {}, the log {}",
            event.object.key, answer["metadata"]["uid"], event.object.uid
        )),
        Some(part) => Err(format!(
            "{} of {} at {} is {}, in the log {}",
            &part[1..],
            event.object.key,
            event.revision.0,
            at(answer, part),
            at(&truth, part)
        )),
    }
}

fn at<'a>(object: &'a Value, pointer: &str) -> &'a Value {
    object.pointer(pointer).unwrap_or(&Value::Null)
}

/// Splits an `/asof/` path into the revision and the remaining path.
fn as_of(path: &str) -> Option<(u64, &str)> {
    let rest = path.strip_prefix("/asof/")?;
    let (moment, _) = rest.split_once('/')?;
    Some((moment.parse().ok()?, &rest[moment.len()..]))
}

pub(super) fn dry(path: &str) -> bool {
    path.contains("dryRun=All")
}

/// Returns the revision of a request with `resourceVersionMatch=Exact`.
fn exactly(path: &str) -> Option<u64> {
    let mut parts = path.split(['?', '&']);
    let then =
        parts.clone().find_map(|part| part.strip_prefix("resourceVersion="))?.parse().ok()?;
    parts.any(|part| part == "resourceVersionMatch=Exact").then_some(then)
}

pub(super) fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok()).unwrap_or(0)
}
