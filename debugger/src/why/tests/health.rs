//! What counts as healthy and as failing, and how many problems are summed up.
use super::{Shop, object};
use crate::testing::objects;
use crate::why::answer::{Question, Verdict};
use serde_json::json;
use std::time::Duration;

/// Each line with its age in seconds.
fn output(shop: &Shop, lines: impl IntoIterator<Item = (u64, &'static str)>) -> String {
    let time = |age| (shop.cluster.now() - Duration::from_secs(age)).rfc3339();
    lines.into_iter().map(|(age, text)| time(age) + " " + text + "\n").collect()
}

#[test]
fn a_rollout_is_no_problem_until_it_takes_too_long() {
    let mut shop = Shop::new();
    shop.restart();
    for answer in [shop.why("deploy/web"), shop.ask(&Question::default())] {
        assert!(answer.healthy && answer.repair.is_none());
        assert_eq!(answer.verdict, Verdict::Progressing);
    }
    shop.cluster.advance(Duration::from_mins(3));
    assert!(!shop.why("deploy/web").healthy);
}

#[test]
fn a_cordon_and_an_unused_stopped_workload_are_only_remarks() {
    let mut shop = Shop::new();
    // These nodes have no addresses for the Service of the ingress proxy.
    shop.delete("ingress/front");
    shop.cluster.advance(Duration::from_hours(1));
    shop.create("alice", objects::deployment("shop", "spare", 0));
    shop.set("node/n2", "/spec/unschedulable", true);
    let answer = shop.ask(&Question { all_namespaces: true, ..Question::default() });
    assert_eq!((answer.verdict, answer.warnings.len()), (Verdict::Healthy, 2));
}

#[test]
fn a_ready_pod_fails_if_its_errors_go_on_and_are_new() {
    const ERROR: &str = "ERROR nil pointer in basket";
    let shop = Shop::new();
    let ask = |is_error: &dyn Fn(u64) -> bool| {
        let lines = (0..200).rev().map(|age| (age, if is_error(age) { ERROR } else { "paid" }));
        let answer = shop.why_with_output("deploy/web", &output(&shop, lines));
        assert_eq!(answer.quoted_output, [ERROR]);
        answer
    };
    assert!(!ask(&|age| age < 30 && age.is_multiple_of(3)).healthy, "new");
    assert!(ask(&|_| true).healthy, "nothing but errors, and as always");
    assert!(ask(&|age| age.is_multiple_of(20)).healthy, "rare, and as always");
    assert!(ask(&|age| age < 60 && age.is_multiple_of(10)).healthy, "new, but few");
    assert!(ask(&|age| (60..70).contains(&age)).healthy, "over");
    let single = ask(&|age| age == 1);
    assert_eq!(single.headline, "deployment/web is ready, but its output has errors.");
    assert!(single.healthy && !single.unseen.is_empty());
}

#[test]
fn a_ready_object_shows_new_messages_and_the_changes_of_its_ingress() {
    let mut shop = Shop::new();
    let edit = shop.set("ingress/front", "/spec/defaultBackend/service/name", "db");
    let lines = (0..90).rev().map(|age| (age, if age < 9 { "queue is full" } else { "paid" }));
    let answer = shop.why_with_output("ingress/front", &output(&shop, lines));
    assert_eq!(answer.quoted_output, ["queue is full"]);
    assert!(answer.healthy && answer.suspects[0].change.revision == edit);
}

#[test]
fn errors_since_a_release_lead_to_it() {
    let mut shop = Shop::new();
    let release = shop.set("deploy/web", &format!("{}/image", super::CONTAINER), "web:2");
    shop.cluster.advance(Duration::from_secs(30));
    let errors = output(&shop, (1..28).rev().step_by(2).map(|age| (age, "ERROR no basket")));
    let answer = shop.why_with_output("deploy/web", &errors);
    assert_eq!((answer.verdict, answer.suspects[0].change.revision), (Verdict::Likely, release));
}

#[test]
fn a_deleted_service_that_a_ready_pod_does_not_miss_is_only_a_warning() {
    let mut shop = Shop::new();
    shop.delete("svc/db");
    let answer = shop.why_with_output("deploy/web", "paid");
    assert!(answer.healthy && answer.warnings[0].contains("service/db"));
    assert_eq!(
        shop.why_with_output("deploy/web", "cannot reach db:80").verdict,
        Verdict::Confirmed
    );
}

#[test]
fn a_job_that_blocks_its_schedule_is_a_problem() {
    let mut shop = Shop::new();
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "c:1"}]});
    let spec = json!({
        "schedule": "* * * * *", "concurrencyPolicy": "Forbid",
        "jobTemplate": {"spec": {"template": {"spec": pod}}},
    });
    shop.create("alice", object("batch/v1", "CronJob", "report", json!({"spec": spec})));
    shop.cluster.advance(Duration::from_mins(2));
    assert!(shop.why("cronjob/report").healthy);
    shop.cluster.advance(Duration::from_mins(4));
    assert!(shop.why("cronjob/report").headline.starts_with("cronjob/report skips its runs"));
}

#[test]
fn problems_with_one_cause_are_one_line_with_a_count() {
    let mut shop = Shop::new();
    for node in ["n1", "n2"] {
        shop.lose_node(node);
    }
    for number in 0..30 {
        shop.create("alice", objects::deployment("default", &format!("app-{number}"), 1));
    }
    let answer = shop.ask(&Question { all_namespaces: true, ..Question::default() });
    assert!(answer.headline.starts_with("node/n1 is not ready."));
    assert!(answer.headline.ends_with("The same symptom affects 1 more node."));
    let [pending, stranded] = &answer.others[..] else { panic!("there are two further groups") };
    assert!(pending.similar >= 29 && stranded.text.contains("is on a node that is not ready"));
}
