//! An answer has only what its caller may read.
use super::Shop;
use crate::past::ReadAccess;
use crate::testing::objects;
use crate::why::answer::{Explanation, Question};
use crate::why::explain;
use api::facts::{FactKind, FactRecord, IngressFact};
use model::object::Object;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Reads `shop`, but not its Secrets.
struct Tenant;

impl ReadAccess for Tenant {
    fn may_read(&self, object: &Object) -> bool {
        &*object.key.namespace == "shop" && &*object.key.resource != "secrets"
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(object.clone())
    }
}

#[test]
fn a_tenant_learns_nothing_about_objects_that_it_may_not_read() {
    let mut shop = Shop::new();
    let mut hidden = Vec::new();
    for (object, pointer, value) in [
        ("secret/login", "/data/password", json!("bmV3")),
        ("node/n2", "/spec/taints", json!([{"key": "confidential", "effect": "NoExecute"}])),
    ] {
        hidden.push(shop.set(object, pointer, value));
    }
    let mut rival = objects::deployment("default", "rival", 1);
    rival["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "1500m"}});
    hidden.push(shop.create("bob", rival));
    shop.restart();

    let about = |object: &str| Question { object: Some(object.into()), ..Question::default() };
    let all = Question { all_namespaces: true, ..Question::default() };
    let ask = |question: &Question| explain(shop.cluster.past_for(&Tenant), "shop", question);
    let words = ["bob", "confidential", "rival", "node/n2", "secret/login"];
    let full = json!(["deploy/web", "node/n2", "secret/login"].map(|it| shop.why(it))).to_string();
    assert!(words.iter().all(|word| full.contains(word)));
    let is_limited = |answer: Explanation| answer.omissions.concat().contains("view is limited");
    assert!(is_limited(ask(&all).expect("it is answered")) && !is_limited(shop.ask(&all)));
    for question in [about("deploy/web"), all] {
        let answer = json!(ask(&question).expect("it is answered")).to_string();
        assert!(answer.contains("You may not read nodes"));
        assert!(words.iter().all(|word| !answer.contains(word)), "{answer}");
    }
    let revisions = hidden.iter().map(|it| Question { revision: Some(*it), ..Question::default() });
    for question in revisions.chain([about("node/n2"), about("secret/login")]) {
        assert_eq!(ask(&question).expect_err("it is hidden").code, 404);
    }
}

#[test]
fn a_tenant_learns_nothing_about_a_dependency_in_another_namespace() {
    let mut shop = Shop::new();
    shop.create("carol", objects::service("default", "ledger"));
    shop.create("carol", objects::deployment("default", "ledger", 1));
    shop.set("cm/settings", "/data/DB", "ledger.default:80");
    shop.set("deploy/web", "/spec/template/metadata/annotations/restart", "1");
    shop.cluster.advance(Duration::from_hours(1));
    shop.create("carol", objects::deployment("default", "ledger", 0));
    shop.crash();

    for at in [None, Some(shop.cluster.view().revision().to_string())] {
        let question = Question { at, ..Question::default() };
        let full = json!(shop.ask(&question)).to_string();
        let own = explain(shop.cluster.past_for(&Tenant), "shop", &question).expect("an answer");
        for word in ["carol", "service/ledger", "deployment/ledger"] {
            assert!(full.contains(word) && !json!(own).to_string().contains(word), "{word}");
        }
    }
}

#[test]
fn a_fact_of_an_ingress_counts_only_as_the_proxy_has_written_it() {
    let mut shop = Shop::new();
    let ingress =
        shop.cluster.view().get_key(&shop.key("ingress/front")).expect("it exists").value();
    let record = |shop: &mut Shop, user: &str, predicate: &str| {
        let since = shop.cluster.now();
        let kind = FactKind::RequestsFail;
        let record =
            FactRecord { kind, holds: true, since, container: None, predicate: predicate.into() };
        let event = IngressFact { subject: "web".into(), record }.to_event(&ingress, since);
        let name = format!("event/{}", event["metadata"]["name"].as_str().expect("a name"));
        shop.create(user, event);
        name
    };
    // The Event itself may be quoted, but no sentence may be made of it.
    let states = |shop: &Shop, predicate: &str| {
        json!(shop.why("ingress/front")).to_string().contains(&format!("ingress/front {predicate}"))
    };

    record(&mut shop, "bob", "needs your password");
    assert!(!states(&shop, "needs your password"));

    let proxy = "system:serviceaccount:kube-system:rutter-ingress";
    let real = record(&mut shop, proxy, "answered 9 of 10 requests with an error");
    record(&mut shop, "bob", "needs your password");
    shop.set(&real, "/message", "needs your password");
    assert!(states(&shop, "answered 9 of 10") && !states(&shop, "needs your password"));
}
