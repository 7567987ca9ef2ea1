//! The beginning and the end of a problem, and what a workload needs.
use super::{Shop, assert_finds, object};
use crate::testing::objects;
use crate::why::answer::{NeedRole, Question, Verdict};
use serde_json::json;
use std::time::Duration;

#[test]
fn a_change_after_the_first_failure_is_no_suspect() {
    let mut shop = Shop::new();
    let edit = shop.set("cm/settings", "/data/MODE", "fast");
    shop.restart();
    shop.crash();
    let later = shop.set("cm/settings", "/data/LEVEL", "debug");
    shop.crash();

    let answer = shop.assert_undo(&["deploy/web"], edit);
    assert_eq!(answer.suspects.len(), 1);
    assert!((edit..later).contains(&answer.episode.expect("an episode").since.revision));
}

#[test]
fn a_healed_object_shows_its_last_failure_and_that_can_be_explained() {
    let mut shop = Shop::new();
    let mut change = |app| {
        shop.cluster.advance(Duration::from_mins(5));
        shop.set("svc/web", "/spec/selector/app", app)
    };
    let [_, _, broken, repaired] = ["wbe", "web", "ewb", "web"].map(&mut change);

    let answer = shop.why("svc/web");
    assert!(answer.healthy && answer.repair.is_none());
    let episode = answer.episode.expect("an episode");
    assert_eq!((episode.since.revision, episode.count), (broken, 2));
    assert_eq!(episode.ended_by.expect("an end").revision, repaired);

    let then = shop.ask(&Question { at: Some(episode.example.to_string()), ..Question::default() });
    assert_eq!((then.verdict, then.suspects[0].change.revision), (Verdict::Confirmed, broken));
    assert!(then.repair.is_none());
}

#[test]
fn a_crash_without_a_changed_input_has_no_suspect_and_says_what_was_checked() {
    let mut shop = Shop::new();
    shop.set("cm/unused", "/data/a", "2");
    shop.crash();
    let answer = shop.why("deploy/web");
    assert!(answer.verdict == Verdict::Unknown && answer.suspects.is_empty());
    assert!(answer.checked.concat().contains("may reach the name server, service/db"));
}

#[test]
fn a_ready_client_that_a_policy_shuts_out_has_a_problem() {
    let mut shop = Shop::new();
    let pods = |app| json!({"podSelector": {"matchLabels": {"app": app}}});
    let mut spec = pods("db");
    spec["ingress"] = json!([{"from": [pods("web")]}]);
    shop.create(
        "bob",
        object("networking.k8s.io/v1", "NetworkPolicy", "db", json!({"spec": spec})),
    );
    let answer = shop.why("deploy/web");
    assert!(answer.healthy);
    for need in [("deployment/db", NeedRole::Backend), ("networkpolicy/db", NeedRole::Policy)] {
        assert!(answer.needs.iter().any(|it| (&*it.object, it.role) == need), "{need:?}");
    }

    let edit = shop.set("networkpolicy/db", "/spec/ingress/0/from/0", pods("blog"));
    let answer = shop.assert_undo(&["deploy/web", "ingress/front"], edit);
    assert_finds(&answer, "on port 80, because of networkpolicy/db");
    assert_eq!(answer.episode.expect("an episode").since.revision, edit);
}

#[test]
fn a_lost_connection_is_found_behind_many_healthy_workloads() {
    let mut shop = Shop::new();
    for number in 0..40 {
        let mut idle = objects::deployment("shop", &format!("app-{number}"), 1);
        idle["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({});
        shop.create("alice", idle);
    }
    assert!(shop.ask(&Question::default()).healthy);

    let pods = |app| json!({"podSelector": {"matchLabels": {"app": app}}});
    let mut spec = pods("db");
    spec["ingress"] = json!([{"from": [pods("blog")]}]);
    shop.create(
        "bob",
        object("networking.k8s.io/v1", "NetworkPolicy", "db", json!({"spec": spec})),
    );
    assert_finds(&shop.ask(&Question::default()), "on port 80, because of networkpolicy/db");
}

#[test]
fn a_slow_start_is_blamed_on_nothing_until_it_is_slower_than_the_good_one() {
    let mut shop = Shop::new();
    shop.set("deploy/web", "/spec/replicas", 1);
    shop.cluster.set_pods_start(false);
    let report = |shop: &mut Shop, ready: bool| {
        let key = shop.newest_pod();
        shop.cluster.overwrite("system:node:n1", "", &key, |pod| {
            let state = json!({"running": {"startedAt": pod["metadata"]["creationTimestamp"]}});
            pod["status"] = json!({
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": if ready { "True" } else { "False" }}],
                "containerStatuses": [{"name": "web", "ready": ready, "state": state}],
            });
        });
        shop.cluster.advance(Duration::from_mins(1));
    };
    shop.restart();
    report(&mut shop, false);
    report(&mut shop, true);

    let edit = shop.set("deploy/web", &format!("{}/image", super::CONTAINER), "web:2");
    report(&mut shop, false);
    assert!(shop.why("deploy/web").suspects.is_empty());
    shop.cluster.advance(Duration::from_mins(1));
    shop.assert_undo(&["deploy/web"], edit);
}
