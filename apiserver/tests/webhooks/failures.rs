//! Webhooks that answer badly, slowly or not at all.
use super::*;
use futures::future::{join_all, pending};

const FAILED: &str = r#"Internal error occurred: failed calling webhook "bad.example.com": "#;

type BadAnswer = fn(&Value) -> (u16, String);

/// Failed calls, and a part of the message for each.
const FAILED_CALLS: [(BadAnswer, &str); 12] = [
    (|_| (500, "sorry".into()), r#"status code 500: "sorry""#),
    (|_| (302, String::new()), "status code 302"),
    (|_| (200, "<html>".into()), "received invalid webhook response: expected value"),
    (|_| (200, "{}".into()), "webhook response was absent"),
    (|_| (200, " ".repeat(3 * 1024 * 1024 + 1)), "the response is larger than 3145728 bytes"),
    (|review| answer(review, json!({"uid": "other"})), r#", got "other""#),
    (|review| answer(review, json!({"allowed": "yes"})), "expected a boolean"),
    (
        |review| answer(&json!({"request": review["request"]}), json!({})),
        "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got /, Kind=",
    ),
    (|review| answer(review, json!({"patch": "W10="})), "but not response.patchType"),
    (|review| answer(review, json!({"patchType": "JSONPatch"})), "but not response.patch"),
    (|review| answer(review, json!({"patch": "?"})), "response.patch is not base64"),
    (|review| answer(review, patch(json!({}))), "received undecodable patch"),
];

#[tokio::test]
async fn the_failure_policy_decides_about_a_failed_call() {
    let closed = Cluster::new().await;
    let open = Cluster::new().await;
    configure(&closed.api, MUTATING, "bad", json!({})).await;
    configure(&open.api, MUTATING, "bad", json!({"failurePolicy": "Ignore"})).await;
    for (index, (bad, part)) in FAILED_CALLS.into_iter().enumerate() {
        for cluster in [&closed, &open] {
            cluster.handle("bad", move |review| ready(bad(&review)).boxed());
        }
        let reply = closed.send("POST", MAPS, map("a")).await;
        let text = message(&reply);
        assert!(reply.code == 500 && text.starts_with(FAILED) && text.contains(part), "{text}");

        open.must("POST", MAPS, map(&format!("m{index}"))).await;
        let key = "failed-open.mutation.webhook.admission.k8s.io/round_0_index_0";
        assert_eq!(open.audit_annotations()[key], "bad.example.com", "{part}");
    }
}

#[tokio::test]
async fn a_bad_patch_is_refused_whatever_the_failure_policy() {
    let cluster = Cluster::new().await;
    cluster.must("POST", MAPS, map("a")).await;
    configure(&cluster.api, MUTATING, "bad", json!({"failurePolicy": "Ignore"})).await;
    let many = vec![json!({"op": "test", "path": "/data/k", "value": "v"}); 10_001];
    let cases = [
        ("PUT", add("/no/where", json!(1)), r#"applied: "add" of "/no/where" fails"#),
        ("PUT", patch(many.into()), "The allowed maximum operations in a JSON patch is 10000"),
        ("PUT", add("/data", json!(1)), "returned a patch whose result cannot be decoded"),
        ("PUT", add("", json!([])), "changed the apiVersion"),
        ("PUT", add("/kind", json!("Secret")), "changed the kind"),
        ("PUT", add("/metadata/name", json!("b")), "changed the name"),
        ("PUT", add("/metadata/namespace", json!("kube-system")), "changed the namespace"),
        ("PUT", add("/metadata/uid", json!("1")), "changed the uid"),
        ("DELETE", add("/data", json!({})), "attempted to modify the object"),
    ];
    for (method, response, part) in cases {
        cluster.handle("bad", move |review| ready(answer(&review, response.clone())).boxed());
        let body = if method == "PUT" { map("a") } else { Value::Null };
        let text = message(&cluster.send(method, &format!("{MAPS}/a"), body).await);
        let start = r#"Internal error occurred: admission webhook "bad.example.com" "#;
        assert!(text.starts_with(start) && text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn a_validating_webhook_may_not_patch() {
    let cluster = Cluster::new().await;
    cluster.register(VALIDATING, "bad", json!({}), |_| add("/data", json!({}))).await;
    let text = message(&cluster.send("POST", MAPS, map("a")).await);
    assert!(text.ends_with("validating webhook may not return response.patch"), "{text}");
}

#[tokio::test]
async fn an_answer_in_v1beta1_needs_no_uid_and_no_types() {
    let cluster = Cluster::new().await;
    cluster.handle("old", |review| {
        assert_eq!(review["apiVersion"], "admission.k8s.io/v1beta1");
        let patch = br#"[{"op": "add", "path": "/data/x", "value": "y"}]"#.to_vec();
        ready((200, json!({"response": {"allowed": true, "patch": patch}}).to_string())).boxed()
    });
    let versions = json!({"admissionReviewVersions": ["v2", "v1beta1", "v1"]});
    configure(&cluster.api, MUTATING, "old", versions).await;
    assert_eq!(cluster.must("POST", MAPS, map("a")).await["data"]["x"], "y");
}

#[tokio::test]
async fn a_call_ends_at_its_timeout() {
    let cluster = Cluster::new().await;
    cluster.handle("bad", |_| pending().boxed());
    configure(&cluster.api, VALIDATING, "bad", json!({"timeoutSeconds": 1})).await;
    let reason = "failed to call webhook: Post \"https://hooks.example.com:443/bad?timeout=1s\": \
        context deadline exceeded";
    assert_eq!(message(&cluster.send("POST", MAPS, map("a")).await), format!("{FAILED}{reason}"));
}

#[tokio::test]
async fn validating_webhooks_run_in_parallel_and_the_first_in_order_counts() {
    let cluster = Cluster::new().await;
    let second_answered = Arc::new(tokio::sync::Notify::new());
    let signal = second_answered.clone();
    cluster.handle("a", move |review| {
        let signal = signal.clone();
        Box::pin(async move {
            signal.notified().await;
            let cause = json!({"reason": "FieldValueInvalid", "field": "data", "message": "bad"});
            let status = json!({"code": 422, "reason": "Invalid", "details": {"causes": [cause]}});
            answer(&review, json!({"allowed": false, "status": status}))
        })
    });
    configure(&cluster.api, VALIDATING, "a", json!({})).await;
    let second = move |request: &Value| {
        second_answered.notify_one();
        deny(request)
    };
    cluster.register(VALIDATING, "b", json!({}), second).await;

    let status = cluster.send("POST", MAPS, map("a")).await.json();
    assert_eq!(
        status["message"],
        r#"admission webhook "a.example.com" denied the request: Invalid"#
    );
    assert_eq!((&status["code"], &status["reason"]), (&json!(422), &json!("Invalid")));
    assert_eq!(status["details"]["causes"][0]["field"], "data");
}

#[tokio::test]
async fn webhooks_that_hang_get_a_limited_number_of_calls_and_delay_no_other() {
    let cluster = Cluster::new().await;
    cluster.handle("fine", |review| {
        tokio::task::yield_now().map(move |()| answer(&review, json!({}))).boxed()
    });
    configure(&cluster.api, VALIDATING, "fine", json!({"rules": rules("pods")})).await;
    for name in ["a", "b", "c", "d", "e"] {
        cluster.handle(name, |_| pending().boxed());
    }
    let hang = async |count: usize| {
        let requests = (0..count).map(|_| cluster.send("POST", MAPS, map("a")));
        let mut requests = Box::pin(join_all(requests.map(tokio::task::unconstrained)));
        let mut calls = 0;
        for _ in 0..count {
            assert!((&mut requests).now_or_never().is_none());
            tokio::task::yield_now().await;
            calls += cluster.calls().len();
        }
        let dry_run = format!("{PODS}?dryRun=All");
        join_all((0..20).map(|_| cluster.must("POST", &dry_run, pod("p")))).await;
        assert_eq!(cluster.called(), ["fine"; 20]);
        calls
    };

    configure(&cluster.api, VALIDATING, "a", json!({"rules": rules("configmaps")})).await;
    assert_eq!(hang(70).await, 64);
    for name in ["b", "c", "d", "e"] {
        configure(&cluster.api, VALIDATING, name, json!({"rules": rules("configmaps")})).await;
    }
    assert_eq!(hang(70).await, 5 * 8 + 256);
}
