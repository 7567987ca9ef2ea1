//! Failures of ready pods, and the candidates that a nearer change must not hide.
use super::{CONTAINER, Shop, object};
use crate::why::answer::{Explanation, Question, Verdict};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::json;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);

/// The node of the newest pod of `web` records a fact.
fn record(shop: &mut Shop, kind: &str, since: Millis) {
    record_for(shop, &shop.newest_pod(), kind, since);
}

fn record_for(shop: &mut Shop, pod: &Key, kind: &str, since: Millis) {
    let fact = json!({
        "type": format!("rutter.dev/{kind}"), "status": "True", "reason": "Container:web",
        "lastTransitionTime": since.rfc3339(), "message": "had its errors rise",
    });
    let revision = shop.cluster.overwrite("system:node:n1", "", pod, |pod| {
        pod["status"]["conditions"].as_array_mut().expect("it has conditions").push(fact);
    });
    shop.settle(revision);
}

fn release(shop: &mut Shop, app: &str) -> Revision {
    shop.set(&format!("deploy/{app}"), &format!("{CONTAINER}/image"), "app:2")
}

fn first(answer: &Explanation) -> (Verdict, Revision) {
    (answer.verdict, answer.suspects[0].change.revision)
}

#[test]
fn the_onset_of_a_fact_leads_to_a_dependency_an_hour_later_and_without_an_object() {
    let mut shop = Shop::new();
    shop.set("deploy/web", &format!("{CONTAINER}/env"), json!([{"name": "BANNER", "value": "a"}]));
    shop.cluster.advance(Duration::from_secs(20));
    let guilty = release(&mut shop, "db");
    let onset = shop.cluster.now();
    record(&mut shop, "OutputFails", onset);
    shop.cluster.advance(HOUR);
    shop.set("deploy/db", &format!("{CONTAINER}/args"), json!(["--sale"]));

    for answer in [shop.why("deploy/web"), shop.ask(&Question::default())] {
        assert_eq!(first(&answer), (Verdict::Likely, guilty));
        assert!(answer.measured);
        assert!(
            onset.since(answer.episode.expect("an episode").since.time) < Duration::from_secs(1)
        );
    }
}

#[test]
fn a_symptom_shows_in_the_past_from_its_onset_and_not_only_from_its_record() {
    let mut shop = Shop::new();
    let guilty = release(&mut shop, "db");
    let onset = shop.cluster.now();
    shop.cluster.advance(Duration::from_secs(3));
    let meanwhile = shop.set("cm/unused", "/data/a", "later");
    shop.cluster.advance(Duration::from_secs(10));
    record(&mut shop, "OutputFails", onset);
    let at = Some(meanwhile.0.to_string());
    let answer = shop.ask(&Question { object: Some("web".into()), at, ..Question::default() });
    assert_eq!(first(&answer), (Verdict::Likely, guilty));
}

#[test]
fn a_name_that_is_the_whole_value_of_a_variable_leads_to_its_service() {
    let mut shop = Shop::new();
    shop.set("cm/settings", "/data/DB", "none");
    shop.set("deploy/web", &format!("{CONTAINER}/env"), json!([{"name": "UP", "value": "db"}]));
    shop.cluster.advance(HOUR);
    let guilty = release(&mut shop, "db");
    let onset = shop.cluster.now();
    record(&mut shop, "OutputFails", onset);
    assert_eq!(first(&shop.why("deploy/web")), (Verdict::Likely, guilty));
}

#[test]
fn refusals_that_begin_with_a_rollout_are_its_problem_whatever_it_changes() {
    for (pause, verdict) in [(0, Verdict::Likely), (20, Verdict::Healthy)] {
        let mut shop = Shop::new();
        let variables = json!([{"name": "PRICING", "value": "new"}]);
        let edit = shop.set("deploy/web", &format!("{CONTAINER}/env"), variables);
        shop.cluster.advance(Duration::from_secs(pause));
        let onset = shop.cluster.now();
        record(&mut shop, "RequestsRefused", onset);
        assert_eq!(first(&shop.why("deploy/web")), (verdict, edit));
    }
}

#[test]
fn two_changes_that_arrive_together_are_a_tie() {
    let mut shop = Shop::new();
    release(&mut shop, "web");
    release(&mut shop, "db");
    let onset = shop.cluster.now();
    record(&mut shop, "OutputFails", onset);
    assert_eq!(shop.why("deploy/web").verdict, Verdict::Tie);
}

#[test]
fn errors_from_the_start_are_a_failure_only_if_the_predecessor_had_none() {
    let mut shop = Shop::new();
    let errors = |shop: &Shop| {
        let line = |age| (shop.cluster.now() - Duration::from_secs(age)).rfc3339() + " ERROR x\n";
        String::from_iter((1..25).rev().map(line))
    };
    let started = shop.cluster.now();
    for pod in shop.pods("web") {
        record_for(&mut shop, &pod.key, "OutputFailsFromStart", started);
    }
    release(&mut shop, "web");
    shop.cluster.advance(Duration::from_secs(30));
    assert!(shop.why_with_output("deploy/web", &errors(&shop)).healthy);

    shop.cluster.advance(HOUR);
    let guilty = shop.set("deploy/web", &format!("{CONTAINER}/image"), "app:3");
    shop.cluster.advance(Duration::from_secs(30));
    assert_eq!(
        first(&shop.why_with_output("deploy/web", &errors(&shop))),
        (Verdict::Likely, guilty)
    );
}

#[test]
fn a_healthy_answer_lists_the_changes_of_a_dependency() {
    let mut shop = Shop::new();
    let edit = release(&mut shop, "db");
    assert_eq!(first(&shop.why("deploy/web")), (Verdict::Healthy, edit));
}

#[test]
fn an_own_change_does_not_hide_that_of_a_neighbouring_container() {
    let mut shop = Shop::new();
    let containers = "/spec/template/spec/containers";
    shop.cluster.edit("alice", "kubectl", &shop.key("deploy/web"), |web| {
        let all = web.pointer_mut(containers).and_then(|all| all.as_array_mut());
        all.expect("it has containers").push(json!({"name": "proxy", "image": "proxy:1"}));
    });
    shop.cluster.advance(HOUR);
    shop.cluster.set_pods_start(false);
    shop.set("cm/settings", "/data/MODE", "fast");
    let edit = shop.set("deploy/web", &format!("{containers}/1/args"), json!(["--port=80"]));
    shop.crash();
    let answer = shop.why("deploy/web");
    assert!(answer.suspects.iter().any(|suspect| suspect.tied && suspect.change.revision == edit));
}

#[test]
fn a_custom_object_that_selects_the_pods_of_a_dependency_is_a_candidate() {
    let mut shop = Shop::new();
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({"openAPIV3Schema": schema});
    shop.create(
        "alice",
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "delays.example.com"},
            "spec": {
                "group": "example.com", "scope": "Namespaced",
                    "names": {"kind": "Delay", "plural": "delays"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        }),
    );
    let delay = |app: &str| {
        object(
            "example.com/v1",
            "Delay",
            app,
            json!({"spec": {"selector": {"labels": {"app": app}}}}),
        )
    };
    let guilty = shop.create("bob", delay("db"));
    shop.create("bob", delay("blog"));
    let onset = shop.cluster.now();
    record(&mut shop, "OutputFails", onset);
    let answer = shop.why("deploy/web");
    assert_eq!((first(&answer), answer.suspects.len()), ((Verdict::Likely, guilty), 1));
}

#[test]
fn writers_that_fight_are_a_problem_until_they_stop() {
    let mut shop = Shop::new();
    for round in 0..8 {
        let user = ["ann", "ben"][round % 2];
        let revision = shop.cluster.edit(user, "script", &shop.key("cm/unused"), |map| {
            map["data"]["a"] = user.into();
        });
        shop.settle(revision);
    }
    let answer = shop.ask(&Question::default());
    assert_eq!(answer.verdict, Verdict::External);
    assert!(answer.headline.starts_with("configmap/unused has writers that fight over data.a"));
    shop.cluster.advance(HOUR);
    assert!(shop.ask(&Question::default()).healthy);
}

#[test]
fn the_change_that_makes_admission_refuse_the_repair_is_taken_back_first() {
    let mut shop = Shop::new();
    let stop = shop.set("deploy/web", "/spec/replicas", 0);
    let webhook = json!({
        "name": "freeze.example.com", "clientConfig": {"url": "https://freeze.example.com"},
        "sideEffects": "None", "admissionReviewVersions": ["v1"],
    });
    let kind = "ValidatingWebhookConfiguration";
    let freeze =
        object("admissionregistration.k8s.io/v1", kind, "freeze", json!({"webhooks": [webhook]}));
    let freeze = shop.create("carl", freeze);
    let ask = |refusal: &str| {
        let refusal = Some(refusal.into());
        shop.ask(&Question { object: Some("web".into()), refusal, ..Question::default() })
    };

    let answer = ask(r#"admission webhook "freeze.example.com" denied the request"#);
    assert!(answer.headline.contains("Admission refuses its repair, because carl created"));
    let commands = [format!("rutter undo {freeze}"), format!("rutter undo -n shop {stop}")];
    assert_eq!(answer.repair.expect("a repair").commands, commands);
    assert!(ask("no").repair.expect("a repair").text.contains("would refuse the repair now: no."));
}
