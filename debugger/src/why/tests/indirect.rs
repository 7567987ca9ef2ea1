//! Causes that are no input of the failing container.
use super::{CONTAINER, Shop, object};
use crate::testing::objects;
use crate::why::answer::{Question, Verdict};
use serde_json::json;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);

#[test]
fn a_new_service_is_blamed_if_the_error_names_its_variable() {
    let mut shop = Shop::new();
    shop.create("bob", objects::service("shop", "metrics"));
    shop.restart();
    shop.crash();
    assert_eq!(shop.why("deploy/web").verdict, Verdict::Unknown);
    let output = Some("invalid METRICS_PORT".into());
    let answer = shop.ask(&Question { object: Some("web".into()), output, ..Question::default() });
    assert_eq!(answer.verdict, Verdict::Confirmed);
    assert_eq!(answer.suspects[0].change.object, "service/metrics");
}

#[test]
fn a_password_that_only_the_server_has_read_needs_a_restart_of_the_client() {
    let mut shop = Shop::new();
    shop.set(
        "deploy/db",
        &format!("{CONTAINER}/envFrom"),
        json!([{"secretRef": {"name": "login"}}]),
    );
    shop.cluster.advance(HOUR);
    let edit = shop.set("secret/login", "/data/password", "bmV3");
    shop.set("deploy/db", "/spec/template/metadata/annotations/restart", "1");
    let revision = shop.cluster.overwrite("system:node:n1", "", &shop.newest_pod(), |pod| {
        pod["status"]["containerStatuses"][0]["ready"] = false.into();
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]);
    });
    shop.settle(revision);
    shop.cluster.advance(Duration::from_mins(1));
    let answer = shop.assert_repair(&["web"], &["kubectl rollout restart -n shop deployment/web"]);
    assert_eq!(answer.suspects[0].change.revision, edit);
}

#[test]
fn the_search_passes_a_ready_dependency() {
    let mut shop = Shop::new();
    shop.create("alice", objects::deployment("shop", "flags", 1));
    shop.create("alice", objects::service("shop", "flags"));
    shop.set("deploy/db", &format!("{CONTAINER}/args"), json!(["http://flags"]));
    shop.set("deploy/web", "/spec/template/metadata/annotations/restart", "1");
    shop.cluster.advance(HOUR);
    let edit = shop.set("deploy/flags", &format!("{CONTAINER}/args"), json!(["--all"]));
    shop.crash();
    shop.assert_undo(&["deploy/web"], edit);
}

#[test]
fn endpoints_whose_writer_has_lost_its_rights_lead_to_that_change() {
    let mut shop = Shop::new();
    shop.set("rolebinding/reads", "/subjects/0/name", "registrar");
    shop.set("role/reader", "/rules/0/resources/0", "endpoints");
    shop.set("svc/db", "/spec/selector", json!({}));
    let subsets = json!([{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}]);
    let endpoints = object("v1", "Endpoints", "db", json!({"subsets": subsets}));
    shop.create("system:serviceaccount:shop:registrar", endpoints);
    shop.set("deploy/web", "/spec/template/metadata/annotations/restart", "1");
    shop.cluster.advance(HOUR);
    let edit = shop.set("role/reader", "/rules", json!([]));
    shop.crash();
    shop.assert_undo(&["deploy/web"], edit);
}
