//! Tests of the lists, and of the names, moments and operations that all answers share.
mod authors;

use crate::changes::log::Content;
use crate::changes::selection::{ListRequest, Selection};
use crate::changes::{blame, difference, log, timeline};
use crate::testing::{TestCluster, objects};
use crate::{moment, operation, reference};
use model::object::key::Key;
use model::revision::Revision;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::time::Duration;

fn config_map(name: &str, data: &Value) -> Value {
    let metadata = json!({"name": name, "namespace": "shop"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
}

fn request(selector: &str) -> ListRequest {
    let selection = Selection::parse(selector).expect("a selector");
    assert_eq!(Selection::parse(&selection.to_selector()).as_ref(), Ok(&selection));
    ListRequest { namespace: Some("shop".into()), selection, ..ListRequest::default() }
}

/// The namespace `shop`, and the revision before a minute of changes.
fn incident() -> (TestCluster, Revision) {
    let mut cluster = TestCluster::new(1);
    cluster.apply("carol", "kubectl", objects::namespace("shop"));
    cluster.apply("alice", "kubectl", objects::deployment("shop", "web", 2));
    cluster.apply("alice", "kubectl", config_map("web", &json!({"MODE": "good", "LOG": "info"})));
    cluster.apply("alice", "kubectl", config_map("old", &json!({})));
    cluster.advance(Duration::from_mins(2));
    let before = cluster.view().revision();

    cluster.apply("bob", "Helm/3.19", config_map("web", &json!({"MODE": "fast", "LOG": "info"})));
    let web = Key::new("deployments.apps", "shop", "web");
    cluster.edit("system:serviceaccount:ci:deploy", "argo", &web, |web| {
        web["spec"]["template"]["spec"]["containers"][0]["image"] = "web:2".into();
    });
    cluster.delete("dave", "kubectl", &Key::new("configmaps", "shop", "old"));
    cluster.advance(Duration::from_mins(1));
    (cluster, before)
}

#[test]
fn the_log_of_an_unknown_namespace_names_the_nearest() {
    let request = ListRequest { namespace: Some("shp".into()), ..ListRequest::default() };
    let listed = log::list(incident().0.past(), &request, Content::Omitted);
    let error = listed.map(drop).expect_err("it is refused");
    assert!(error.message.ends_with("the nearest name is namespace/shop"), "{error:?}");
}

fn log_lines(cluster: &TestCluster, selector: &str) -> Vec<String> {
    let page = log::list(cluster.past(), &request(selector), Content::Omitted).expect("a list");
    let line = |change: log::Change| {
        let origin = change.origin;
        let what = change.difference;
        format!("{} ({}) {} {}", origin.who, origin.author.program, what.object, what.summary)
    };
    page.items.into_iter().map(line).collect()
}

#[test]
fn the_log_selects_by_object_moment_author_field_and_deletion() {
    let (cluster, before) = incident();
    let mode = "bob (helm) configmap/web data.MODE: good -> fast";
    let created = "alice (kubectl) configmap/web created";
    let account = "carol (kubectl) serviceaccount/default created";
    let deleted = "dave (kubectl) configmap/old deleted";
    let image = "service account ci/deploy (argo) deployment/web \
        spec.template.spec.containers[name=web].image: web:1 -> web:2";
    for (selector, want) in [
        ("object=cm/web", &[mode, created][..]),
        ("since=-90s", &[deleted, image, mode]),
        ("since=-90s,by=people", &[deleted, mode]),
        ("by=carol", &[account, "carol (kubectl) namespace/shop created"]),
        ("field=data.MODE", &[mode, created]),
        ("field=data.LOG", &[created]),
        ("object=deploy,since=-90s,field=spec.template.spec.containers[name\\=web]", &[image]),
        ("deleted=true", &[deleted]),
        (&format!("object=ConfigMap/web,until={before}"), &[created]),
    ] {
        assert_eq!(log_lines(&cluster, selector), want, "{selector}");
    }
    assert!(!log_lines(&cluster, "").contains(&account.to_owned()));
    let has_status = |selector| log_lines(&cluster, selector).concat().contains("status.");
    assert!(!has_status("object=deploy/web") && has_status("object=deploy/web,all=true"));
}

#[test]
fn a_deletion_names_the_user_who_requested_it() {
    let (mut cluster, _) = incident();
    let revision = cluster.delete("erin", "kubectl", &Key::new("namespaces", "", "shop"));
    cluster.advance(Duration::from_mins(1));
    let lines = log_lines(&cluster, "deleted=true");
    let want = format!("namespace/shop deleted, as erin requested at revision {revision}");
    assert!(lines[0].ends_with(&want) && !lines.concat().contains(" pod/"), "{lines:#?}");
    let lines = log_lines(&cluster, "deleted=true,by=erin");
    assert_eq!(lines, ["erin (kubectl) namespace/shop deletion requested"]);
}

#[test]
fn pages_of_any_size_join_to_the_whole_list() {
    let (cluster, _) = incident();
    let past = cluster.past();
    let lists: [(&str, &dyn Fn(&ListRequest) -> (Value, Option<String>)); 3] = [
        ("all=true", &|request| {
            let page = log::list(past, request, Content::Omitted).expect("a list");
            (json!(page.items), page.next)
        }),
        ("since=1,all=true", &|request| {
            let page = difference::list(past, request).expect("a list");
            (json!(page.items), page.next)
        }),
        ("", &|request| {
            let page = timeline::list(past, request).expect("a list");
            (json!(page.items), page.next)
        }),
    ];
    for (selector, list) in lists {
        let (whole, next) = list(&request(selector));
        assert!(next.is_none() && whole[1].is_object(), "{selector}: {whole}");
        for limit in [1, 7] {
            let mut request = ListRequest { limit: Some(limit), ..request(selector) };
            let mut joined = Vec::new();
            while joined.is_empty() || request.from.is_some() {
                let (items, next) = list(&request);
                joined.extend(items.as_array().expect("a list").iter().cloned());
                request.from = next;
            }
            assert_eq!(json!(joined), whole, "{selector}");
        }
    }
}

#[test]
fn a_difference_has_only_the_net_changes() {
    let (mut cluster, before) = incident();
    cluster.apply("bob", "helm", config_map("web", &json!({"MODE": "good", "LOG": "info"})));
    cluster.apply("bob", "helm", config_map("old", &json!({"a": "1"})));
    let page = difference::list(cluster.past(), &request(&format!("since={before}")));
    let items = page.expect("a list").items;
    let lines: Vec<_> = items.iter().map(|one| format!("{} {}", one.object, one.summary)).collect();
    assert_eq!(lines.len(), 2, "{lines:#?}");
    assert_eq!(lines[0], "configmap/old deleted and created again; data.a: added 1");
    assert!(lines[1].starts_with("deployment/web ") && lines[1].contains("web:1 -> web:2"));
}

#[test]
fn a_difference_has_endpoints_only_on_request() {
    let (mut cluster, before) = incident();
    cluster.apply("bob", "helm", objects::service("shop", "web"));
    cluster.settle();
    let has_endpoints = |all: bool| {
        let page = difference::list(cluster.past(), &request(&format!("since={before},all={all}")));
        page.expect("a list").items.iter().any(|one| one.resource == "endpoints")
    };
    assert!(!has_endpoints(false) && has_endpoints(true));
}

#[test]
fn blame_prints_the_object_and_names_the_author_of_each_field() {
    let (cluster, _) = incident();
    let page = blame::list(cluster.past(), &request("object=deploy/web,all=true"));
    let blame = &page.expect("a list").items[0];
    let author = |text: &str| {
        let line = blame.lines.iter().find(|line| line.text.contains(text)).expect(text);
        let origin = blame.origins.iter().find(|origin| Some(origin.revision) == line.revision);
        origin.expect(text).who.clone()
    };
    assert_eq!(author("web:2"), "service account ci/deploy");
    assert_eq!(author("imagePullPolicy"), "alice");
    assert_eq!(author("observedGeneration"), "deployment controller");

    let text: String = blame.lines.iter().map(|line| line.text.clone() + "\n").collect();
    let printed = api::codec::yaml::parse(text.as_bytes()).expect("YAML").value;
    let stored = cluster.view().get("deployments.apps", "shop", "web").expect("it exists").value();
    assert_eq!([&printed["spec"], &printed["status"]], [&stored["spec"], &stored["status"]]);
}

#[test]
fn a_long_value_is_cut_to_the_part_that_differs() {
    let (mut cluster, _) = incident();
    for word in ["one", "two"] {
        let text = format!("{0}\n{word}\n{0}", "\u{e9}".repeat(100_000));
        cluster.apply("bob", "helm", config_map("big", &json!({"a.conf": text})));
    }
    let page = log::list(cluster.past(), &request("object=cm/big"), Content::Omitted);
    let change = &page.expect("a list").items[0].difference;
    assert!(change.fields[0].abridged && json!(change).to_string().len() < 20_000);
    let summary = &change.summary;
    let parts = ["data[\"a.conf\"]: \"...", "\\none\\n", "\\ntwo\\n"];
    assert!(summary.len() < 250 && parts.iter().all(|part| summary.contains(part)), "{summary}");
}

#[test]
fn an_unknown_object_names_the_nearest_name_and_the_oldest_moment() {
    let (cluster, _) = incident();
    let oldest = "the oldest kept moment, revision 1 at 2027-01-15T08:00:00Z";
    for (namespace, text, want) in [
        ("shop", "cm/wbe", format!("{oldest}; the nearest name is configmap/web")),
        ("shop", "cm/olt", "the nearest name is configmap/old".into()),
        ("default", "deploy/web", "another namespace has one: add -n shop".into()),
        ("shop", "deploymnet/web", "the nearest is deployment;".into()),
        ("shop", "web", "write KIND/NAME".into()),
    ] {
        let error = reference::find(cluster.past(), namespace, text).expect_err(text);
        assert!(error.message.contains(&want), "{}", error.message);
    }
}

#[test]
fn an_object_of_a_deleted_kind_is_found() {
    let mut cluster = TestCluster::new(0);
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "sails.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"plural": "sails", "kind": "Sail", "shortNames": ["sl"]},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object"}}}],
        },
    });
    cluster.apply("alice", "kubectl", definition);
    cluster.settle();
    let sail =
        json!({"apiVersion": "example.com/v1", "kind": "Sail", "metadata": {"name": "main"}});
    cluster.apply("alice", "kubectl", sail);
    let resource = "customresourcedefinitions.apiextensions.k8s.io";
    cluster.delete("alice", "kubectl", &Key::new(resource, "", "sails.example.com"));
    cluster.settle();
    assert!(cluster.past().kinds.by_name("sl").is_none());
    let found = reference::find(cluster.past(), "default", "sl/main").expect("it existed");
    assert_eq!(found.key, Key::new("sails.example.com", "default", "main"));
}

#[test]
fn moments_and_marks_are_resolved() {
    let (mut cluster, before) = incident();
    cluster.apply("bob", "rutter", config_map(moment::MARKS, &json!({"good": before.to_string()})));
    cluster.delete("erin", "kubectl", &Key::new("namespaces", "", "shop"));
    cluster.settle();
    for (text, want) in [
        ("good", Ok(before)),
        ("-90s", Ok(before)),
        ("2027-01-15T08:01:00Z", Ok(before)),
        ("-0s", Ok(cluster.view().revision())),
        ("god", Err(400)),
        ("a/b", Err(400)),
        ("99999", Err(400)),
        ("2028-01-01T00:00:00Z", Err(400)),
        ("-1d", Err(410)),
    ] {
        let resolved = moment::resolve(cluster.past(), "shop", text);
        assert_eq!(resolved.map_err(|error| error.code), want, "{text}");
    }
}

#[test]
fn an_operation_ends_at_a_pause_and_has_one_user_and_program() {
    let (mut cluster, _) = incident();
    let mut revisions = Vec::new();
    for (pause, user, agent) in [
        (0, "bob", "Helm/3.19"),
        (5, "bob", "Helm/3.19"),
        (4, "bob", "Helm/3.19"),
        (0, "alice", "Helm/3.19"),
        (1, "bob", "kubectl"),
        (3, "bob", "Helm/3.19"),
        (4, "bob", "Helm/3.19"),
        (5, "bob", "Helm/3.19"),
    ] {
        cluster.advance(Duration::from_secs(pause));
        let object = config_map(&format!("m{}", revisions.len()), &json!({}));
        revisions.push(cluster.apply(user, agent, object));
    }
    let want = [1, 2, 5, 6].map(|at| revisions[at]);
    for revision in want {
        let changes = operation::around(cluster.past(), revision).expect("an operation");
        assert_eq!(changes.iter().map(|one| one.event.revision).collect::<Vec<_>>(), want);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn the_lines_of_a_blame_are_the_object_in_yaml(
        data in prop::collection::btree_map("[a0.-]{1,3}", "[a0 :#\n-]{0,8}", 1..6),
    ) {
        let mut cluster = TestCluster::new(0);
        cluster.apply("carol", "kubectl", objects::namespace("shop"));
        cluster.apply("bob", "helm", config_map("any", &json!(data)));
        let page = blame::list(cluster.past(), &request("object=cm/any")).expect("a list");
        let lines = &page.items[0].lines;
        let text: String = lines.iter().map(|line| line.text.clone() + "\n").collect();
        let printed = api::codec::yaml::parse(text.as_bytes()).expect("YAML").value;
        prop_assert_eq!(&printed["data"], &json!(data), "{}", text);
    }
}
