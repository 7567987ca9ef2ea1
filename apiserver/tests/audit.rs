//! Audit events by policy, command notes in the log, and metrics.

use crate::serve;
use crate::serve::{ask, ask_as};
use api::audit::Policy;
use api::user::UserInfo;
use apiserver::interfaces::audit_sink::{AuditConfig, Sink};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct RecordingSink(pub(crate) Mutex<Vec<Value>>);

impl Sink for RecordingSink {
    fn take(&self, line: Bytes) -> bool {
        let event = serde_json::from_slice(&line).expect("an event is JSON");
        self.0.lock().push(event);
        true
    }
}

impl RecordingSink {
    /// The events since the last call, as `stage level verb name code`.
    pub(crate) fn summaries(&self) -> Vec<String> {
        let events = std::mem::take(&mut *self.0.lock());
        let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
        let line = |event: &Value| {
            let what = if event["objectRef"].is_object() {
                &event["objectRef"]["name"]
            } else {
                &event["requestURI"]
            };
            let code = &event["responseStatus"]["code"];
            format!(
                "{} {} {} {} {code}",
                text(&event["stage"]),
                text(&event["level"]),
                text(&event["verb"]),
                text(what)
            )
        };
        events.iter().map(line).collect()
    }

    fn last(&self) -> Value {
        self.0.lock().last().cloned().expect("an event")
    }
}

pub(crate) async fn server(policy: &str) -> (ApiServer, Arc<RecordingSink>) {
    let recorded = Arc::new(RecordingSink::default());
    let policy = format!("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: {policy}");
    let audit = AuditConfig {
        policy: Arc::new(Policy::parse(&policy).expect("a policy")),
        sink: recorded.clone(),
    };
    let server = ApiServer::new(ServerConfig {
        audit: Some(audit),
        ..ServerConfig::new(consensus::Member::standalone())
    });
    apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
    recorded.summaries();
    (server, recorded)
}

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Rules for each audit level.
const LEVELS: &str = r#"[
    {"level": "None", "resources": [{"group": "", "resources": ["namespaces"]}]},
    {"level": "RequestResponse", "verbs": ["create"], "omitStages": ["RequestReceived"]},
    {"level": "Request", "verbs": ["patch"], "omitStages": ["RequestReceived"]},
    {"level": "Metadata", "nonResourceURLs": ["/version"]},
    {"level": "Metadata", "resources": [{"group": ""}]}]"#;

#[tokio::test]
async fn the_policy_selects_the_events() {
    let (server, recorded) = server(LEVELS).await;
    let map = json!({"metadata": {"name": "a"}, "data": {"k": "v"}}).to_string();
    let made = ask(
        &server,
        "POST",
        MAPS,
        &[
            "Audit-Id: mine",
            "User-Agent: t/1",
            "Impersonate-User: ann",
            "Impersonate-Group: system:masters",
        ],
        map,
    )
    .await;
    assert_eq!(
        (made.code, made.headers.get("audit-id").and_then(|id| id.to_str().ok())),
        (201, Some("mine"))
    );
    let event = recorded.last();
    assert_eq!(recorded.summaries(), ["ResponseComplete RequestResponse create a 201"]);
    assert_eq!(event["responseStatus"], json!({"metadata": {}, "code": 201}));
    assert_eq!(event["requestObject"]["data"]["k"], "v");
    assert_eq!(event["responseObject"]["metadata"]["name"], "a");
    assert_eq!(
        (&event["impersonatedUser"]["username"], &event["auditID"]),
        (&json!("ann"), &json!("mine"))
    );
    assert_eq!(event["annotations"]["authorization.k8s.io/decision"], "allow");
    assert_eq!(
        (&event["userAgent"], &event["objectRef"]["resource"]),
        (&json!("t/1"), &json!("configmaps"))
    );

    ask(&server, "GET", &format!("{MAPS}/a"), &[], "").await;
    ask(&server, "GET", &format!("{MAPS}/none"), &[], "").await;
    ask(&server, "GET", "/api/v1/namespaces", &[], "").await;
    ask(&server, "GET", "/version", &[], "").await;
    ask(&server, "GET", "/api", &[], "").await;
    let want = [
        "RequestReceived Metadata get a null",
        "ResponseComplete Metadata get a 200",
        "RequestReceived Metadata get none null",
        "ResponseComplete Metadata get none 404",
        "RequestReceived Metadata get /version null",
        "ResponseComplete Metadata get /version 200",
    ];
    assert_eq!(recorded.summaries(), want);

    let patch = ["Content-Type: application/merge-patch+json"];
    ask(&server, "PATCH", &format!("{MAPS}/a"), &patch, r#"{"data": {"k": "w"}}"#).await;
    assert_eq!(
        (&recorded.last()["requestObject"]["data"]["k"], &recorded.last()["responseObject"]),
        (&json!("w"), &Value::Null)
    );
    let large = json!({"data": {"large": "x".repeat(300_000)}}).to_string();
    ask(&server, "PATCH", &format!("{MAPS}/a"), &patch, large).await;
    assert_eq!(recorded.last()["annotations"]["audit.k8s.io/truncated"], "true");
    assert_eq!(recorded.last()["requestObject"], Value::Null);

    ask(&server, "GET", &format!("{MAPS}/none"), &[], "").await;
    let want = json!({
        "metadata": {}, "code": 404, "status": "Failure", "reason": "NotFound",
        "message": "configmaps \"none\" not found",
        "details": {"name": "none", "kind": "configmaps"},
    });
    assert_eq!(recorded.last()["responseStatus"], want);
    ask(&server, "DELETE", &format!("{MAPS}/a?dryRun=All"), &[], "").await;
    assert_eq!(recorded.last()["responseStatus"]["status"], "Success");
}

#[tokio::test]
async fn a_forbidden_request_is_audited_without_its_body() {
    let (server, recorded) = server(LEVELS).await;
    let unnamed = json!({"metadata": {"name": "b"}}).to_string();
    let bob = ask_as(&server, Some(UserInfo::new("bob", &[])), "POST", MAPS, &[], unnamed).await;
    assert_eq!(
        (bob.code, &recorded.last()["objectRef"]["name"]),
        (403, &Value::Null),
        "its body was not read"
    );
    let bob =
        ask_as(&server, Some(UserInfo::new("bob", &[])), "GET", &format!("{MAPS}/a"), &[], "")
            .await;
    assert_eq!(
        (bob.code, &recorded.last()["annotations"]["authorization.k8s.io/decision"]),
        (403, &json!("forbid"))
    );
    let status = &recorded.last()["responseStatus"];
    assert_eq!((&status["status"], &status["reason"]), (&json!("Failure"), &json!("Forbidden")));
    let message = status["message"].as_str().unwrap_or_default();
    assert!(
        message.starts_with("configmaps \"a\" is forbidden: User \"bob\" cannot get resource"),
        "{message}"
    );
}

#[tokio::test]
async fn exec_is_audited_regardless_of_the_policy() {
    let (server, recorded) = server(r#"[{"level": "None"}]"#).await;
    for path in ["exec?command=ls", "attach", "portforward", "log"] {
        ask(&server, "POST", &format!("/api/v1/namespaces/default/pods/p/{path}"), &[], "").await;
    }
    let summaries =
        ["404", "404", "400"].map(|code| format!("ResponseComplete Metadata create p {code}"));
    assert_eq!(recorded.summaries(), summaries);
}

#[tokio::test]
async fn the_arguments_of_an_exec_are_audited_only_by_a_rule() {
    let path = "/api/v1/namespaces/default/pods/p/exec?command=db&command=";
    for (level, argument) in [("None", "***"), ("Metadata", "-pX")] {
        let (server, recorded) = server(&format!(r#"[{{"level": "{level}"}}]"#)).await;
        ask(&server, "POST", &format!("{path}-pX"), &[], "").await;
        assert_eq!(recorded.last()["requestURI"], format!("{path}{argument}"));
    }
}

/// A sink that is full until it is notified.
#[derive(Default)]
struct FullSink(tokio::sync::Notify);

impl Sink for FullSink {
    fn take(&self, _: Bytes) -> bool {
        true
    }

    fn wait_for_capacity(&self) -> Option<futures::future::BoxFuture<'_, ()>> {
        Some(Box::pin(self.0.notified()))
    }
}

#[tokio::test]
async fn a_full_sink_delays_audited_requests() {
    let full = Arc::new(FullSink::default());
    let policy =
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, verbs: [create]}]";
    let policy = Arc::new(Policy::parse(policy).expect("a policy"));
    let audit = AuditConfig { policy, sink: full.clone() };
    let server = ApiServer::new(ServerConfig {
        audit: Some(audit),
        ..ServerConfig::new(consensus::Member::standalone())
    });
    assert_eq!(ask(&server, "GET", "/version", &[], "").await.code, 200);
    let mut pending =
        Box::pin(ask(&server, "POST", "/api/v1/namespaces", &[], r#"{"metadata": {"name": "a"}}"#));
    assert!(futures::FutureExt::now_or_never(&mut pending).is_none());
    assert_eq!(
        ask(&server, "GET", "/api/v1/namespaces/a", &[], "").await.code,
        404,
        "it has not begun"
    );
    full.0.notify_one();
    assert_eq!(pending.await.code, 201);
}

#[tokio::test]
async fn a_watch_is_audited_at_its_start_and_end() {
    let (server, recorded) = server(r#"[{"level": "Metadata", "verbs": ["watch"]}]"#).await;
    let watched =
        ask(&server, "GET", &format!("{MAPS}?watch=true&timeoutSeconds=1"), &[], "").await;
    assert_eq!(watched.code, 200);
    let want = [
        "RequestReceived Metadata watch - null",
        "ResponseStarted Metadata watch - 200",
        "ResponseComplete Metadata watch - 200",
    ];
    assert_eq!(recorded.summaries(), want);
}

#[tokio::test]
async fn metrics_have_the_names_of_kubernetes() {
    let server = serve::standalone().await;
    for name in ["a", "b", "a"] {
        ask(&server, "POST", MAPS, &[], json!({"metadata": {"name": name}}).to_string()).await;
    }
    ask(&server, "GET", &format!("{MAPS}/a"), &[], "").await;
    ask(&server, "GET", "/apis/no.group/v1/things", &[], "").await;
    let page = ask(&server, "GET", "/metrics", &[], "").await.body;
    let of = |verb: &str, scope: &str, code: u16| {
        format!(
            "apiserver_request_total{{code=\"{code}\",component=\"apiserver\",dry_run=\"\",\
             group=\"\",resource=\"configmaps\",\
             scope=\"{scope}\",subresource=\"\",verb=\"{verb}\",version=\"v1\"}}"
        )
    };
    for line in [
        of("POST", "namespace", 201) + " 2",
        of("POST", "namespace", 409) + " 1",
        of("GET", "resource", 200) + " 1",
        "# TYPE process_cpu_seconds_total counter".to_owned(),
        "# TYPE apiserver_request_duration_seconds histogram".to_owned(),
        "apiserver_resource_objects{group=\"\",resource=\"configmaps\"} 2".to_owned(),
        "apiserver_current_inflight_requests{request_kind=\"readOnly\"} 1".to_owned(),
    ] {
        assert!(page.lines().any(|known| known == line), "{line} is not in\n{page}");
    }
    assert!(!page.contains("no.group"), "unknown resources create no series");
    let mut buckets = page.lines().filter(|line| {
        line.starts_with("apiserver_request_duration_seconds_bucket")
            && line.contains("verb=\"GET\",version=\"v1\"")
    });
    assert_eq!(buckets.next_back().map(|line| line.ends_with("le=\"+Inf\"} 1")), Some(true));
}

#[tokio::test]
async fn the_event_has_the_annotations_of_admission_policies() {
    let (server, recorded) = server(LEVELS).await;
    let case = json!({"name": "a", "binding": {"validationActions": ["Audit"]}, "policies": [{
        "validations": [{"expression": "true"}, {"expression": "false", "message": "no"}],
        "auditAnnotations": [
            {"key": "name", "valueExpression": "' is ' + object.metadata.name"},
            {"key": "nothing", "valueExpression": "null"},
        ],
    }]});
    assert!(crate::policies::configure(&server, &case).await.is_ok());

    let map = json!({"metadata": {"name": "b", "labels": {"case": "a"}}});
    assert_eq!(ask(&server, "POST", MAPS, &[], map.to_string()).await.code, 201);
    let annotations = &recorded.last()["annotations"];
    assert_eq!(annotations["a-0/name"], "is b");
    assert_eq!(annotations.get("a-0/nothing"), None);
    assert_eq!(
        annotations["validation.policy.admission.k8s.io/validation_failure"],
        "[{\"message\":\"no\",\"policy\":\"a-0\",\"binding\":\"a-0\",\"expressionIndex\":1,\
         \"validationActions\":[\"Audit\"]}]"
    );
}
