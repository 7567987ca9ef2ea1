//! API responses are linearizable in the order of the log (Herlihy and Wing, 1990). Revisions give
//! the order, so no search is needed.
//!
//! - After a response with some revision, no later request sees an older state.
//! - Every returned object version exists in the log.
//! - A list equals the state at its revision, and all its pages have that revision.
//! - A read of the past returns the requested revision.
use crate::evidence::Evidence;
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::evidence::log::Reference;
use crate::world::clock::Nanos;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let api_calls = &evidence.api_calls;
    let reference = &evidence.members.reference;
    let sightings = &evidence.members.history.observed_states;
    if sightings.is_empty() {
        return check_calls(api_calls, reference, bounds(api_calls, reference).into_iter());
    }
    check_calls(
        api_calls,
        reference,
        sightings.iter().map(|sighting| (sighting.time, sighting.revision.0)),
    )
}

/// Derives upper bounds for the revision over time, for runs in which members cannot be observed.
/// Before a list began, the revision was at most the one that the list returned.
fn bounds(api_calls: &[ApiCall], reference: &Reference) -> Vec<(Nanos, u64)> {
    let lists = api_calls.iter().filter(|one| {
        let first_page = one.code == 200 && one.method == "GET" && !one.path.contains("continue=");
        first_page && matches!(parse_path(&one.path), PathTarget::All { .. })
    });
    let mut lists: Vec<_> = lists.map(|one| (one.begin, revision(&one.answer))).collect();
    lists.sort_unstable();
    let mut least = reference.at(reference.last).revision().0;
    let mut bounds = Vec::new();
    for (begin, revision) in lists.into_iter().rev() {
        bounds.push((begin, least));
        least = least.min(revision);
    }
    bounds.push((0, least));
    bounds
}

/// Checks API calls against the fold of the log. `shown` gives the times at which revisions were
/// visible, in any order.
///
/// # Errors
/// Describes the first call that is not linearizable.
pub fn check_calls(
    api_calls: &[ApiCall],
    reference: &Reference,
    shown: impl Iterator<Item = (Nanos, u64)>,
) -> Result<(), String> {
    let returned =
        RevisionTimeline::new(api_calls.iter().map(|one| (one.end, revision(&one.answer))));
    let there = RevisionTimeline::new(shown);
    let past = ObjectVersions::new(reference);
    let pages: BTreeMap<&str, u64> = api_calls.iter().filter_map(next_page).collect();
    let mut made = BTreeSet::new();
    for one in api_calls {
        let within = (returned.before(one.begin), there.before(one.end + 1));
        let wrong =
            |reason: String| format!("{} {} returned {}: {reason}", one.method, one.path, one.code);
        past.check_call(one, within).map_err(wrong)?;
        if let Some(first) = continued(&one.path).and_then(|token| pages.get(token))
            && one.code == 200
            && *first != revision(&one.answer)
        {
            return Err(wrong(format!(
                "the page has revision {}, but the previous page has {first}",
                revision(&one.answer)
            )));
        }
        let uid = one.answer["metadata"]["uid"].as_str();
        if one.method == "POST"
            && one.code == 201
            && !dry(&one.path)
            && uid.is_some_and(|uid| !made.insert(uid))
        {
            return Err(wrong(format!("the uid {uid:?} was reported as created twice")));
        }
    }
    Ok(())
}

/// Returns a list's continue token and revision.
fn next_page(one: &ApiCall) -> Option<(&str, u64)> {
    Some((one.answer["metadata"]["continue"].as_str()?, revision(&one.answer)))
}

fn continued(path: &str) -> Option<&str> {
    path.split(['?', '&']).find_map(|part| part.strip_prefix("continue="))
}

/// Splits an `/asof/` path into the revision and the remaining path.
fn as_of(path: &str) -> Option<(u64, &str)> {
    let rest = path.strip_prefix("/asof/")?;
    let (moment, _) = rest.split_once('/')?;
    Some((moment.parse().ok()?, &rest[moment.len()..]))
}

fn dry(path: &str) -> bool {
    path.contains("dryRun=All")
}

/// Returns the revision of a request with `resourceVersionMatch=Exact`.
fn exactly(path: &str) -> Option<u64> {
    let mut parts = path.split(['?', '&']);
    let then =
        parts.clone().find_map(|part| part.strip_prefix("resourceVersion="))?.parse().ok()?;
    parts.any(|part| part == "resourceVersionMatch=Exact").then_some(then)
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok()).unwrap_or(0)
}

/// The highest revision as a function of time.
struct RevisionTimeline(Vec<(Nanos, u64)>);

impl RevisionTimeline {
    fn new(points: impl Iterator<Item = (Nanos, u64)>) -> Self {
        let mut points: Vec<_> = points.collect();
        points.sort_unstable();
        let mut most = 0;
        for (_, revision) in &mut points {
            most = most.max(*revision);
            *revision = most;
        }
        Self(points)
    }

    /// Returns the value just before `time`.
    fn before(&self, time: Nanos) -> u64 {
        let count = self.0.partition_point(|(at, _)| *at < time);
        count.checked_sub(1).map_or(0, |last| self.0[last].1)
    }
}

/// All versions of each object, as revision and event.
struct ObjectVersions<'a> {
    all: BTreeMap<&'a Key, Vec<(u64, &'a Arc<WatchEvent>)>>,
}

impl<'a> ObjectVersions<'a> {
    fn new(reference: &'a Reference) -> Self {
        let mut all: BTreeMap<&Key, Vec<_>> = BTreeMap::new();
        for event in &reference.events {
            all.entry(&event.object.key).or_default().push((event.revision.0, event));
        }
        Self { all }
    }

    fn check_call(&self, one: &ApiCall, within: (u64, u64)) -> Result<(), String> {
        if let Some((then, path)) = as_of(&one.path) {
            let PathTarget::All { resource, namespace } = parse_path(path) else { return Ok(()) };
            return if one.code == 200 {
                self.list(one, (&resource, namespace.as_deref()), (then, then))
            } else {
                Ok(())
            };
        }
        // A successful dry run returns an object that was never stored. Its errors are still
        // checked.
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
    fn check_state(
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

    /// Whether this write removed the last finalizer of a terminating object. As in Kubernetes
    /// (`deleteWithoutFinalizers`), the response then has the new content under the previous
    /// revision.
    fn removed_last_finalizer(&self, key: &Key, answer: &Value, ceiling: u64) -> bool {
        let meta = &answer["metadata"];
        let last = meta["finalizers"].as_array().is_none_or(Vec::is_empty)
            && !meta["deletionTimestamp"].is_null();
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
            let word = |name: &str| item["metadata"][name].as_str().unwrap_or_default();
            let key = Key::new(resource, word("namespace"), word("name"));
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
        if page || ["limit=", "Selector="].iter().any(|part| one.path.contains(part)) {
            return Ok(());
        }
        let here = |key: &&&Key| {
            &*key.resource == resource
                && namespace.is_none_or(|namespace| &*key.namespace == namespace)
        };
        let wanted = self.all.keys().filter(here).filter(|key| self.at(key, at).is_some()).count();
        if wanted == items.len() {
            Ok(())
        } else {
            Err(format!("the list has {} of {wanted} objects of revision {at}", items.len()))
        }
    }

    /// Returns the event of the object's version at `revision`, or `None` if it did not exist.
    fn at(&self, key: &Key, revision: u64) -> Option<&Arc<WatchEvent>> {
        let versions = self.of(key);
        let count = versions.partition_point(|(from, _)| *from <= revision);
        versions.get(count.checked_sub(1)?).map(|(_, event)| *event).filter(|event| !deleted(event))
    }
}

fn deleted(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted
}

/// Checks that a returned object equals the event's object.
fn check_object(answer: &Value, event: &WatchEvent) -> Result<(), String> {
    let mut truth = event.object.value();
    // The invariant `secrets_encrypted` compares the values of sealed Secrets.
    if !truth["sealedWith"].is_null() {
        truth["data"] = answer["data"].clone();
    }
    let differs = ["spec", "data", "status"].into_iter().find(|part| answer[part] != truth[part]);
    let uid = answer["metadata"]["uid"] == event.object.uid.to_string().as_str();
    match differs {
        None if uid => Ok(()),
        None => Err(format!(
            "{} has uid {}, the log {}",
            event.object.key, answer["metadata"]["uid"], event.object.uid
        )),
        Some(part) => Err(format!(
            "{} of {} at {} is {}, in the log {}",
            part, event.object.key, event.revision.0, answer[part], truth[part]
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    const ONE: &str = "/api/v1/namespaces/d/configmaps/m";
    const ALL: &str = "/api/v1/namespaces/d/configmaps";

    fn map(value: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"namespace": "d", "name": "m"},
            "data": {"k": value},
        })
    }

    /// A ConfigMap that is created at revision 1, updated at 2 and deleted at 3.
    fn reference() -> Reference {
        let builder =
            LogBuilder::default().put("a", "configmaps", map("1")).put("a", "configmaps", map("2"));
        builder.delete("a", "configmaps", "d", "m").build().members.reference
    }

    fn call(at: u64, method: &str, path: &str, code: u16, answer: Value) -> ApiCall {
        let method = method.to_owned();
        let path = path.to_owned();
        ApiCall {
            begin: at * 10,
            end: at * 10 + 5,
            method,
            path,
            name: Some("m".into()),
            by: String::new(),
            code,
            answer,
        }
    }

    fn checked(api_calls: &[ApiCall]) -> Result<(), String> {
        check_calls(api_calls, &reference(), [(0, 3)].into_iter())
    }

    fn version(at: usize) -> Value {
        reference().events[at - 1].object.value()
    }

    #[test]
    fn consistent_responses_pass() {
        let list = json!({"metadata": {"resourceVersion": "2"}, "items": [version(2)]});
        let all = [
            call(1, "POST", ALL, 201, version(1)),
            call(2, "GET", ONE, 200, version(1)),
            call(3, "PUT", ONE, 200, version(2)),
            call(4, "GET", ALL, 200, list),
            call(5, "GET", ONE, 404, json!({})),
        ];
        assert_eq!(checked(&all), Ok(()));
        let mut tried = version(1);
        tried["metadata"]["resourceVersion"] = "".into();
        let dry = format!("{ALL}?dryRun=All");
        assert_eq!(
            checked(&[
                call(1, "POST", &dry, 201, tried.clone()),
                call(2, "POST", &dry, 201, tried)
            ]),
            Ok(())
        );
    }

    #[test]
    fn removing_the_last_finalizer_may_return_the_updated_object() {
        let mut last = version(2);
        last["data"]["k"] = "3".into();
        assert!(checked(&[call(1, "PUT", ONE, 200, last.clone())]).is_err());
        last["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        assert_eq!(checked(&[call(1, "PUT", ONE, 200, last.clone())]), Ok(()));
        last["metadata"]["resourceVersion"] = "1".into();
        assert!(
            checked(&[call(1, "PUT", ONE, 200, last)]).is_err(),
            "another update came before the deletion"
        );
    }

    #[test]
    fn without_member_states_a_later_list_bounds_the_newest_revision() {
        let list = |revision: &str, items: Value| {
            json!({
                "metadata": {"resourceVersion": revision},
                "items": items,
            })
        };
        let early = call(1, "GET", ALL, 200, list("1", json!([version(1)])));
        let mut evidence = Evidence {
            api_calls: vec![early, call(2, "GET", ONE, 200, version(2))],
            ..Evidence::default()
        };
        evidence.members.reference = reference();
        assert_eq!(check(&evidence), Ok(()));
        // The list now begins after the read of revision 2, but returns revision 1.
        evidence.api_calls[1].begin = 3;
        evidence.api_calls[1].end = 8;
        assert!(
            check(&evidence).is_err_and(|found| found.contains("expected 2")),
            "the list is stale"
        );
        evidence.api_calls.truncate(1);
        evidence.api_calls.push(call(0, "GET", ONE, 404, json!({})));
        assert_eq!(check(&evidence), Ok(()), "the object was not created yet");
        evidence.api_calls.insert(0, call(0, "GET", ALL, 200, list("1", json!([version(1)]))));
        evidence.api_calls[2] = ApiCall { begin: 6, end: 8, ..call(0, "GET", ONE, 404, json!({})) };
        assert!(
            check(&evidence).is_err_and(|found| found.contains("never absent")),
            "the object existed between both lists"
        );
    }

    #[test]
    fn violations_are_found() {
        let broken = |api_calls: &[ApiCall], word: &str| {
            let found = checked(api_calls).err().unwrap_or_default();
            assert!(found.contains(word), "{word}: {found}");
        };
        // One client sees revision 2, and a later one sees revision 1.
        broken(
            &[call(1, "PUT", ONE, 200, version(2)), call(2, "GET", ONE, 200, version(1))],
            "replaced at 2",
        );
        let mut invented = version(2);
        invented["data"]["k"] = "3".into();
        broken(&[call(1, "GET", ONE, 200, invented)], "in the log");
        let mut unheard = version(2);
        unheard["metadata"]["resourceVersion"] = "9".into();
        broken(&[call(1, "GET", ONE, 200, unheard)], "never was a version 9");
        let list = |revision: &str, items: Value| {
            json!({
                "metadata": {"resourceVersion": revision},
                "items": items,
            })
        };
        broken(&[call(1, "GET", ALL, 200, list("2", json!([])))], "0 of 1");
        broken(&[call(1, "GET", ALL, 200, list("2", json!([version(1)])))], "at 2 there is");
        broken(
            &[
                call(1, "PUT", ONE, 200, version(2)),
                call(2, "GET", ALL, 200, list("1", json!([version(1)]))),
            ],
            "expected 2",
        );
        let exists = json!({"reason": "AlreadyExists"});
        let later = json!({"metadata": {"resourceVersion": "3"}, "items": []});
        broken(
            &[call(1, "GET", ALL, 200, later), call(2, "POST", ALL, 409, exists)],
            "never there",
        );
        let first =
            json!({"metadata": {"resourceVersion": "1", "continue": "T"}, "items": [version(1)]});
        let limited = format!("{ALL}?limit=1");
        broken(
            &[
                call(1, "GET", &limited, 200, first),
                call(2, "GET", &format!("{limited}&continue=T"), 200, list("2", json!([]))),
            ],
            "the previous page has 1",
        );
        let then = format!("/asof/1{ALL}");
        broken(&[call(1, "GET", &then, 200, list("2", json!([version(2)])))], "expected 1 to 1");
        broken(&[call(1, "GET", &then, 200, list("1", json!([])))], "0 of 1");
        let exact = format!("{ALL}?resourceVersion=1&resourceVersionMatch=Exact");
        broken(&[call(1, "GET", &exact, 200, list("2", json!([version(2)])))], "expected 1 to 1");
        broken(
            &[call(1, "POST", ALL, 201, version(1)), call(1, "POST", ALL, 201, version(1))],
            "created twice",
        );
    }
}
