//! API responses are linearizable in the order of the log (Herlihy and Wing, 1990). Revisions give
//! the order, so no search is needed.
//!
//! - After a response with some revision, no later request sees an older state.
//! - Every returned object version exists in the log.
//! - A list equals the state at its revision, and all its pages have that revision.
//! - A read of the past returns the requested revision.
//! - Refusals and other answers without a stored version are right too (`verdicts`).
mod verdicts;
mod versions;

use crate::evidence::Evidence;
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::evidence::counterexample::{Counterexample, Onset};
use crate::evidence::log::Reference;
use crate::world::clock::Nanos;
use std::collections::{BTreeMap, BTreeSet};
use verdicts::Verdict;
use versions::{ObjectVersions, dry, revision};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let api_calls = &evidence.api_calls;
    let reference = &evidence.members.reference;
    let sightings = &evidence.members.history.observed_states;
    if sightings.is_empty() {
        return check_calls(evidence, bounds(api_calls, reference).into_iter());
    }
    check_calls(evidence, sightings.iter().map(|sighting| (sighting.time, sighting.revision.0)))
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
fn check_calls(
    evidence: &Evidence,
    shown: impl Iterator<Item = (Nanos, u64)>,
) -> Result<(), Counterexample> {
    let api_calls = &evidence.api_calls;
    let reference = &evidence.members.reference;
    let returned =
        RevisionTimeline::new(api_calls.iter().map(|one| (one.end, revision(&one.answer))));
    let there = RevisionTimeline::new(shown);
    let past = ObjectVersions::new(reference, api_calls);
    let pages: BTreeMap<&str, u64> = api_calls.iter().filter_map(next_page).collect();
    let mut made = BTreeSet::new();
    for one in api_calls {
        let within = (returned.before(one.begin), there.before(one.end + 1));
        let wrong = |reason: String| Counterexample {
            onset: Onset::Time(one.end),
            text: format!("{} {} returned {}: {reason}", one.method, one.path, one.code),
        };
        past.check_call(one, within).map_err(wrong)?;
        Verdict { call: one, evidence, versions: &past, window: within }.check().map_err(wrong)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::{Value, json};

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
            code,
            answer,
            ..ApiCall::default()
        }
    }

    fn checked(api_calls: &[ApiCall]) -> Result<(), Counterexample> {
        let mut evidence = Evidence { api_calls: api_calls.to_vec(), ..Evidence::default() };
        evidence.members.reference = reference();
        check_calls(&evidence, [(0, 3)].into_iter())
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
            check(&evidence).is_err_and(|found| found.text_at_time(15).contains("expected 2")),
            "the list is stale"
        );
        evidence.api_calls.truncate(1);
        evidence.api_calls.push(call(0, "GET", ONE, 404, json!({})));
        assert_eq!(check(&evidence), Ok(()), "the object was not created yet");
        evidence.api_calls.insert(0, call(0, "GET", ALL, 200, list("1", json!([version(1)]))));
        evidence.api_calls[2] = ApiCall { begin: 6, end: 8, ..call(0, "GET", ONE, 404, json!({})) };
        assert!(
            check(&evidence).is_err_and(|found| found.text_at_time(8).contains("never absent")),
            "the object existed between both lists"
        );
    }

    /// Whether `judged` is accepted while the cluster is known to be at `current`.
    fn is_right_at(current: u64, judged: &ApiCall) -> bool {
        let seen = json!({"metadata": {"resourceVersion": current.to_string()}});
        let api_calls = vec![call(0, "GET", "/other", 200, seen), judged.clone()];
        let mut evidence = Evidence { api_calls, ..Evidence::default() };
        evidence.members.reference = reference();
        check_calls(&evidence, [(0, current)].into_iter()).is_ok()
    }

    #[test]
    fn an_answer_without_a_version_is_right_only_at_its_revisions() {
        let dry_run = format!("{ONE}?dryRun=All");
        let missing = json!({"details": {"name": "m"}});
        let mut conflict = call(1, "PUT", ONE, 409, json!({"message": "precondition failed"}));
        conflict.preconditions.revision = Some(2);
        let second_two = format!("/asof/1970-01-01T00:00:02Z{ALL}");
        let first = json!({"metadata": {"resourceVersion": "1"}, "items": [version(1)]});
        let review = "/reviews?dependsOnAccount=deleted";
        let refusal =
            |path: &str, code, text| call(1, "POST", path, code, json!({"message": text}));
        let cases: [(ApiCall, &[u64]); 15] = [
            (refusal(ONE, 422, "field is immutable when `immutable` is set"), &[]),
            (refusal(ONE, 422, "no new finalizers can be added"), &[]),
            (refusal(ALL, 403, "because it is being terminated"), &[]),
            (refusal(ALL, 403, "exceeded quota: q, requested: pods=1"), &[]),
            (refusal(&format!("{ONE}/eviction"), 429, "the pod's disruption budget"), &[1, 2]),
            (conflict, &[1, 3]),
            (call(1, "PATCH", &format!("{ONE}/status"), 404, missing), &[3]),
            (call(1, "DELETE", ONE, 200, json!({})), &[]),
            (call(1, "PATCH", &dry_run, 200, json!({})), &[1, 2]),
            (call(1, "PATCH", &dry_run, 201, json!({})), &[3]),
            (call(1, "GET", &second_two, 200, first), &[1]),
            (call(1, "GET", &format!("/asof/2{ALL}"), 400, json!({})), &[1]),
            (call(1, "GET", &format!("{ALL}?continue=T"), 410, json!({})), &[]),
            (call(1, "POST", review, 201, json!({"status": {"allowed": true}})), &[]),
            (call(1, "POST", review, 503, json!({})), &[1, 2, 3]),
        ];
        for (judged, expected) in cases {
            let right: Vec<u64> = (1..=3).filter(|at| is_right_at(*at, &judged)).collect();
            assert_eq!(right, expected, "{judged:?}");
        }
    }

    #[test]
    fn violations_are_found() {
        let broken = |api_calls: &[ApiCall], word: &str| {
            let last = api_calls.last().expect("a call");
            let found = checked(api_calls)
                .err()
                .map(|found| found.text_at_time(last.end))
                .unwrap_or_default();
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
        broken(&[call(1, "GET", &limited, 200, list("1", json!([])))], "0 of 1");
        let other = format!("{ALL}?fieldSelector=metadata.name%3Dother");
        broken(&[call(1, "GET", &other, 200, list("1", json!([version(1)])))], "1 of 0");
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
