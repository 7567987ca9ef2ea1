//! Which requests reach a webhook, and what it sees of them.
use super::*;

const APPLY: &str = "Content-Type: application/apply-patch+yaml";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// Each call as `operation resource/subresource name kind: object, old object, options`.
fn summaries(cluster: &Cluster) -> Vec<String> {
    let summary = |(_, request): (String, Value)| {
        let text = |path: &str| request.pointer(path).and_then(Value::as_str).unwrap_or("-");
        let [operation, resource, subresource, name, kind] =
            ["/operation", "/resource/resource", "/subResource", "/name", "/kind/kind"].map(text);
        let kinds = ["/object/kind", "/oldObject/kind", "/options/kind"].map(text).join(" ");
        format!("{operation} {resource}/{subresource} {name} {kind}: {kinds}")
    };
    cluster.calls().into_iter().map(summary).collect()
}

/// Method, path, body, and what a webhook sees, for the objects of `cluster_with_objects`.
fn all_requests() -> Vec<(&'static str, String, Value, &'static str)> {
    let scale = json!({"spec": {"replicas": 2}});
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "n1"}});
    let none = Value::Null;
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    let token = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let review = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let updated = "UPDATE configmaps/- a ConfigMap: ConfigMap ConfigMap UpdateOptions";
    let scaled = "UPDATE deployments/scale d Scale: Scale Scale UpdateOptions";
    let pod = |subresource: &str| format!("{PODS}/p/{subresource}");
    vec![
        (
            "POST",
            MAPS.into(),
            map("b"),
            "CREATE configmaps/- b ConfigMap: ConfigMap - CreateOptions",
        ),
        ("PUT", format!("{MAPS}/a"), map("a"), updated),
        ("PATCH", format!("{MAPS}/a"), label.clone(), updated),
        (
            "DELETE",
            format!("{MAPS}/a?dryRun=All"),
            none.clone(),
            "DELETE configmaps/- a ConfigMap: - ConfigMap DeleteOptions",
        ),
        (
            "DELETE",
            format!("{MAPS}?dryRun=All&fieldSelector=metadata.name=a"),
            none.clone(),
            "DELETE configmaps/- a ConfigMap: - ConfigMap DeleteOptions",
        ),
        ("PATCH", pod("status"), label, "UPDATE pods/status p Pod: Pod Pod UpdateOptions"),
        ("PUT", format!("{DEPLOYMENTS}/d/scale"), scale.clone(), scaled),
        ("PATCH", format!("{DEPLOYMENTS}/d/scale"), scale, scaled),
        ("POST", pod("binding"), binding, "CREATE pods/binding p Binding: Binding - CreateOptions"),
        (
            "POST",
            pod("exec"),
            none.clone(),
            "CONNECT pods/exec p PodExecOptions: PodExecOptions - -",
        ),
        (
            "GET",
            pod("portforward"),
            none.clone(),
            "CONNECT pods/portforward p PodPortForwardOptions: PodPortForwardOptions - -",
        ),
        ("GET", pod("proxy/"), none, "CONNECT pods/proxy p PodProxyOptions: PodProxyOptions - -"),
        (
            "POST",
            pod("eviction"),
            json!({"metadata": {"name": "p"}}),
            "CREATE pods/eviction p Eviction: Eviction - CreateOptions",
        ),
        (
            "POST",
            token.into(),
            json!({}),
            "CREATE serviceaccounts/token default TokenRequest: TokenRequest - CreateOptions",
        ),
        (
            "POST",
            review.into(),
            json!({}),
            "CREATE selfsubjectreviews/- - SelfSubjectReview: SelfSubjectReview - CreateOptions",
        ),
    ]
}

async fn cluster_with_objects() -> Cluster {
    let cluster = Cluster::new().await;
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": pod("")["spec"]});
    let spec = json!({"selector": {"matchLabels": {"a": "b"}}, "template": template});
    cluster.must("POST", DEPLOYMENTS, json!({"metadata": {"name": "d"}, "spec": spec})).await;
    cluster.must("POST", MAPS, map("a")).await;
    cluster.must("POST", PODS, pod("p")).await;
    cluster
}

#[tokio::test]
async fn both_kinds_of_webhook_see_each_request_once() {
    let cluster = cluster_with_objects().await;
    cluster.register(MUTATING, "first", json!({}), allow).await;
    cluster.register(VALIDATING, "second", json!({}), allow).await;
    for (method, path, body, seen) in all_requests() {
        let reply = cluster.send(method, &path, body).await;
        assert!(reply.code < 300 || seen.starts_with("CONNECT"), "{path}: {}", reply.body);
        assert_eq!(summaries(&cluster), [seen, seen], "{method} {path}");
    }

    cluster.must("GET", MAPS, Value::Null).await;
    cluster.send("GET", &format!("{PODS}/p/log"), Value::Null).await;
    assert_eq!(cluster.called(), [""; 0]);
}

#[tokio::test]
async fn a_denial_stops_each_request_but_the_deletion_of_the_configuration() {
    for kind in [MUTATING, VALIDATING] {
        let cluster = cluster_with_objects().await;
        cluster.register(kind, "guard", json!({}), deny).await;
        let revision = cluster.member.view().revision();
        for (method, path, body, _) in all_requests() {
            let reply = cluster.send(method, &path, body).await;
            let denied = r#"admission webhook "guard.example.com" denied the request: no"#;
            assert_eq!((reply.code, message(&reply).as_str()), (403, denied), "{method} {path}");
        }
        assert_eq!(cluster.send("DELETE", MAPS, Value::Null).await.code, 403);
        assert_eq!(cluster.member.view().revision(), revision);

        let own = format!("/apis/admissionregistration.k8s.io/v1/{kind}/guard");
        cluster.must("DELETE", &own, Value::Null).await;
        cluster.must("POST", MAPS, map("b")).await;
    }
}

#[tokio::test]
async fn a_webhook_sees_each_port_that_would_be_forwarded() {
    let cluster = cluster_with_objects().await;
    cluster.register(VALIDATING, "look", json!({}), allow).await;
    cluster.send("GET", &format!("{PODS}/p/portforward?ports=80,%2022"), Value::Null).await;
    let (_, request) = cluster.calls().pop().expect("a call");
    assert_eq!(request["object"]["ports"], json!([80, 22]));
}

#[tokio::test]
async fn a_review_has_the_user_and_the_options() {
    let cluster = cluster_with_objects().await;
    cluster.register(VALIDATING, "look", json!({}), allow).await;
    let only_call = || cluster.calls().pop().expect("a call").1;

    let applied = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "b"}}"#;
    let path = format!("{MAPS}/b?fieldManager=m&dryRun=All");
    assert_eq!(ask(&cluster.api, "PATCH", &path, &[APPLY], applied).await.code, 201);
    let request = only_call();
    let options = json!({
        "apiVersion": "meta.k8s.io/v1", "kind": "CreateOptions",
        "dryRun": ["All"], "fieldManager": "m",
    });
    assert_eq!((&request["options"], &request["dryRun"]), (&options, &json!(true)));
    assert_eq!(request["userInfo"]["username"], "admin");
    assert_eq!(request["namespace"], "default");

    cluster.must("DELETE", &format!("{MAPS}/a"), json!({"propagationPolicy": "Orphan"})).await;
    assert_eq!(only_call()["options"]["propagationPolicy"], "Orphan");
    cluster.must("DELETE", &format!("{MAPS}/a?gracePeriodSeconds=3"), Value::Null).await;
    assert_eq!(only_call()["options"]["gracePeriodSeconds"], 3);

    let exec = format!("{PODS}/p/exec?command=ls&command=-l&stdout=1&container=c");
    cluster.send("POST", &exec, Value::Null).await;
    let options = json!({
        "apiVersion": "v1", "kind": "PodExecOptions",
        "command": ["ls", "-l"], "container": "c", "stdout": true,
    });
    assert_eq!(only_call()["object"], options);
}

#[tokio::test]
async fn webhooks_change_bodies_that_are_not_stored() {
    let cluster = cluster_with_objects().await;
    let change = |request: &Value| match request["subResource"].as_str().unwrap_or_default() {
        "scale" => add("/spec/replicas", json!(7)),
        "binding" => add("/target/name", json!("other")),
        "token" => add("/spec/expirationSeconds", json!(700)),
        "exec" => add("/command", json!(["true"])),
        _ => add("/path", json!("/other")),
    };
    cluster.register(MUTATING, "change", json!({}), change).await;
    cluster.register(VALIDATING, "look", json!({"rules": rules("pods/exec")}), allow).await;

    let scale = cluster.must("PUT", &format!("{DEPLOYMENTS}/d/scale"), json!({"spec": {}})).await;
    assert_eq!(scale["spec"]["replicas"], 7);
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "n1"}});
    cluster.must("POST", &format!("{PODS}/p/binding"), binding).await;
    let bound = cluster.must("GET", &format!("{PODS}/p"), Value::Null).await;
    assert_eq!(bound["spec"]["nodeName"], "other");
    let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let token = cluster.must("POST", path, json!({"spec": {"expirationSeconds": 3600}})).await;
    assert_eq!(token["spec"]["expirationSeconds"], 700);

    cluster.send("POST", &format!("{PODS}/p/exec?command=sh&stdin=1"), Value::Null).await;
    let (name, request) = cluster.calls().pop().expect("a call");
    assert_eq!((name.as_str(), &request["object"]["command"]), ("look", &json!(["true"])));
    let proxy = cluster.send("GET", &format!("{PODS}/p/proxy/"), Value::Null).await;
    assert!(message(&proxy).ends_with("not supported for this operation"), "{}", proxy.body);
}

#[tokio::test]
async fn an_equivalent_version_is_converted_in_both_directions() {
    let cluster = Cluster::new().await;
    let mut rules = rules("horizontalpodautoscalers");
    rules[0]["apiVersions"] = json!(["v1"]);
    let target = |_: &Value| add("/spec/targetCPUUtilizationPercentage", json!(33));
    cluster.register(MUTATING, "old", json!({"rules": rules}), target).await;
    cluster
        .register(VALIDATING, "exact", json!({"rules": rules, "matchPolicy": "Exact"}), deny)
        .await;

    let spec =
        json!({"maxReplicas": 2, "scaleTargetRef": {"kind": "ReplicationController", "name": "d"}});
    let path = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
    let made = cluster.must("POST", path, json!({"metadata": {"name": "h"}, "spec": spec})).await;
    assert_eq!(made["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"], 33);
    let (_, request) = cluster.calls().remove(0);
    assert_eq!(request["object"]["apiVersion"], "autoscaling/v1");
    assert_eq!([&request["kind"]["version"], &request["requestKind"]["version"]], ["v1", "v2"]);
}

#[tokio::test]
async fn no_webhook_sees_the_token_that_is_signed_for_a_secret() {
    let cluster = Cluster::new().await;
    cluster.register(VALIDATING, "look", json!({}), allow).await;
    let secrets = "/api/v1/namespaces/default/secrets";
    let annotations = json!({"kubernetes.io/service-account.name": "default"});
    let secret = json!({
        "metadata": {"name": "s", "annotations": annotations},
        "type": "kubernetes.io/service-account-token",
    });
    cluster.must("POST", secrets, secret.clone()).await;
    cluster.must("PUT", &format!("{secrets}/s"), secret).await;

    let tokens: Vec<Value> =
        cluster.calls().iter().map(|(_, call)| call["object"]["data"]["token"].clone()).collect();
    assert_eq!(tokens, [Value::Null, Value::Null]);
    let stored = cluster.must("GET", &format!("{secrets}/s"), Value::Null).await;
    assert!(stored["data"]["token"].is_string());
}

#[tokio::test]
async fn warnings_and_annotations_reach_the_client_and_the_audit_log() {
    let cluster = Cluster::new().await;
    let remark = |request: &Value| {
        let mut response = add("/data/x", json!("y"));
        extend(&mut response, json!({"warnings": ["old", "old"], "auditAnnotations": {"a": "b"}}));
        response["allowed"] = (request["name"] != "bad").into();
        response
    };
    cluster.register(MUTATING, "remark", json!({}), remark).await;
    let warnings =
        |reply: &Reply| reply.headers.get_all("warning").iter().cloned().collect::<Vec<_>>();
    let patch_key = "patch.webhook.admission.k8s.io/round_0_index_0";

    assert_eq!(warnings(&cluster.send("POST", MAPS, map("a")).await), [r#"299 - "old""#]);
    let annotations = cluster.audit_annotations();
    assert_eq!(annotations["remark.example.com/a"], "b");
    assert_eq!(
        annotations["mutation.webhook.admission.k8s.io/round_0_index_0"],
        r#"{"configuration":"remark","mutated":true,"webhook":"remark.example.com"}"#
    );
    assert!(annotations[patch_key].as_str().is_some_and(|patch| patch.contains("/data/x")));

    cluster.must("PUT", &format!("{MAPS}/a"), map("a")).await;
    assert_eq!(cluster.audit_annotations()[patch_key], Value::Null, "the level is Metadata");

    let denied = cluster.send("POST", MAPS, map("bad")).await;
    assert!(message(&denied).ends_with("denied the request without explanation"));
    assert_eq!((denied.code, warnings(&denied).len()), (400, 1));
    assert_eq!(cluster.audit_annotations()["remark.example.com/a"], "b");
}

#[tokio::test]
async fn a_service_whose_address_is_taken_during_admission_is_reviewed_with_another() {
    const SERVICES: &str = "/api/v1/namespaces/default/services";
    let _marks = model::marks::ExpectedMarks::new(&["random-allocation-collided"]);
    let cluster = Cluster::new().await;
    let api = cluster.api.clone();
    cluster.handle("rival", move |review| {
        let api = api.clone();
        Box::pin(async move {
            let service = &review["request"]["object"];
            // Only the first of these requests succeeds, because the name is then taken.
            if service["metadata"]["name"] == "web" {
                let rival = json!({"metadata": {"name": "rival"}, "spec": service["spec"]});
                ask(&api, "POST", SERVICES, &[], rival.to_string()).await;
            }
            answer(&review, json!({}))
        })
    });
    configure(&cluster.api, VALIDATING, "rival", json!({"rules": rules("services")})).await;

    let web = json!({"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}});
    let web = cluster.must("POST", SERVICES, web).await;
    let rival = cluster.must("GET", &format!("{SERVICES}/rival"), Value::Null).await;
    assert_ne!(web["spec"]["clusterIP"], rival["spec"]["clusterIP"]);

    let calls = cluster.calls();
    let mut reviewed = calls.iter().map(|(_, request)| &request["object"]);
    let last = reviewed.rfind(|service| service["metadata"]["name"] == "web").expect("a review");
    assert_eq!(last["spec"]["clusterIP"], web["spec"]["clusterIP"]);
}
