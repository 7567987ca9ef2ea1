//! A leader loses the other members, but keeps its clients. It must refuse every request whose
//! answer could be out of date, and still serve those that help in an outage.
use super::client::revision;
use super::{CLIENTS, MEMBERS, block_on};
use crate::cluster::machines::Machines;
use bytes::Bytes;
use cli::client::{ApiClient, Connection};
use cli::kubeconfig;
use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;
use testing::{eventually_async, seen};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
/// Only a watch that hangs takes this long. The simulator checks the bound of ten seconds.
const EVENT_WAIT_MAX: Duration = Duration::from_secs(120);

#[test]
fn a_member_without_a_majority_says_so() {
    let Some(mut machines) = Machines::on_hosts(&[&MEMBERS[..], &[CLIENTS]].concat()) else {
        return;
    };
    machines.found();
    block_on(&machines.topology, || cut_off_the_leader(&machines));
}

#[test]
fn a_write_that_outlasts_its_leader_is_authorized_again() {
    let Some(mut machines) = Machines::on_hosts(&[&MEMBERS[..], &[CLIENTS]].concat()) else {
        return;
    };
    machines.found();
    block_on(&machines.topology, || write_while_the_leader_returns(&machines));
}

async fn write_while_the_leader_returns(machines: &Machines) {
    let first = Caller::new(machines, MEMBERS[0], None);
    let binding = json!({
        "metadata": {"name": "accounts"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": "system:serviceaccounts:default"}],
    });
    first.change("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding).await;
    let deleted_token = first.new_account("deleted").await;
    let kept_token = first.new_account("kept").await;
    let leader = first.leader().await;
    let follower = MEMBERS.into_iter().find(|name| *name != leader).expect("a follower");
    let majority = Caller::new(machines, follower, None);

    machines.topology.isolate(leader, &MEMBERS);
    majority.change("GET", MAPS, Value::Null).await;
    majority.change("DELETE", &format!("{ACCOUNTS}/deleted"), Value::Null).await;
    let create = async |token: String, name: &str| {
        let caller = Caller::new(machines, leader, Some(token));
        caller.call("POST", MAPS, &json!({"metadata": {"name": name}})).await.0
    };
    let heal = async {
        rt::sleep(Duration::from_secs(1)).await;
        machines.topology.heal();
    };
    let (revoked, allowed, ()) = futures::future::join3(
        create(deleted_token, "revoked"),
        create(kept_token, "allowed"),
        heal,
    )
    .await;

    // On a slow machine, the member gives up before it has reached the others again.
    assert_matches!(revoked, 401 | 503 | 504, "a deleted account got {revoked}");
    assert_matches!(allowed, 201 | 503 | 504, "a valid account got {allowed}");
    majority.expect(404, &[get(&format!("{MAPS}/revoked"))]).await;
}

async fn cut_off_the_leader(machines: &Machines) {
    let first = Caller::new(machines, MEMBERS[0], None);
    let blocked = json!({"metadata": {"name": "replaced", "finalizers": ["example.com/wait"]}});
    first.change("POST", MAPS, blocked).await;
    let mut old_map = first.change("DELETE", &format!("{MAPS}/replaced"), Value::Null).await;
    let old_token = first.new_account("deleted").await;
    let leader = first.leader().await;
    let follower = MEMBERS.into_iter().find(|name| *name != leader).expect("a follower");
    let alone = Caller::new(machines, leader, None);
    let majority = Caller::new(machines, follower, None);
    let past = revision(&old_map);
    let mut blind_watch = alone.watch(past).await;
    let mut live_watch = majority.watch(past).await;

    machines.topology.isolate(leader, &MEMBERS);
    majority.change("GET", MAPS, Value::Null).await;
    old_map["metadata"]["finalizers"] = json!([]);
    majority.change("PUT", &format!("{MAPS}/replaced"), old_map).await;
    let new_map = majority.change("POST", MAPS, json!({"metadata": {"name": "replaced"}})).await;
    majority.change("DELETE", &format!("{ACCOUNTS}/deleted"), Value::Null).await;
    let new_account = Caller::new(machines, leader, Some(majority.new_account("new").await));
    let requests = requests_about_the_present(&new_map, &old_token);
    let old_account = Caller::new(machines, leader, Some(old_token));

    // The member does not know yet that it is alone.
    let discovery = [get("/api")];
    futures::future::join3(
        alone.expect(503, &requests),
        old_account.expect(503, &discovery),
        new_account.expect(503, &discovery),
    )
    .await;
    assert_eq!(live_watch.next().await.expect("an election ends no watch")["type"], "DELETED");
    let last = blind_watch.next().await.expect("the watch ends with an event");
    assert!(last["type"] == "ERROR" && last["object"]["code"] == 503, "{last}");
    assert_eq!(blind_watch.next().await, None);

    // Now it knows.
    let old_reads = [
        get(&format!("{MAPS}?resourceVersion=0")),
        get(&format!("{MAPS}/replaced?resourceVersion={past}")),
        get(&format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={past}")),
    ];
    alone.expect(503, &[&requests[..], &old_reads].concat()).await;
    old_account.expect(503, &requests_about_the_past(past)).await;
    alone.expect(200, &requests_about_the_past(past)).await;
    alone.expect(200, &["/livez", "/version", "/metrics", "/rutter/v1/status"].map(get)).await;
    alone.expect(500, &[get("/readyz")]).await;
    let mut connection = alone.0.connect().await.expect("the member listens");
    connection.call(Method::GET, MAPS, None).await.expect("the member answers");
    assert!(connection.call(Method::GET, "/livez", None).await.is_err(), "it sends clients away");

    machines.topology.heal();
    assert_eq!(alone.change("GET", &format!("{MAPS}/replaced"), Value::Null).await, new_map);
    alone.expect(200, &old_reads).await;
    old_account.expect(401, &discovery).await;
    new_account.expect(200, &discovery).await;
}

/// The old view gives a wrong answer to each of these, or could, without a command in the log.
fn requests_about_the_present(new_map: &Value, old_token: &str) -> Vec<Request> {
    let map = format!("{MAPS}/replaced");
    let request = |method, path: &str, body| Request { method, path: path.into(), body };
    let access = json!({"user": "ann", "resourceAttributes": {"verb": "get", "resource": "pods"}});
    let named = json!({"metadata": {"name": "other"}});
    vec![
        request("PUT", &map, new_map.clone()),
        request("PUT", &format!("{MAPS}/other"), named.clone()),
        request("DELETE", &map, Value::Null),
        request("DELETE", &map, json!({"preconditions": {"uid": new_map["metadata"]["uid"]}})),
        request("DELETE", &format!("{MAPS}?labelSelector=none&resourceVersion=0"), Value::Null),
        request("POST", &format!("{MAPS}?dryRun=All"), named.clone()),
        request("POST", "/api/v1/namespaces/new/configmaps", named.clone()),
        request("POST", "/apis/example.com/v1/widgets", named),
        request("POST", &format!("{ACCOUNTS}/deleted/token"), json!({})),
        request(
            "POST",
            "/apis/authentication.k8s.io/v1/tokenreviews",
            json!({"spec": {"token": old_token}}),
        ),
        request(
            "POST",
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            json!({"spec": access}),
        ),
        get(&format!("/asof/-1s{map}")),
        get(&format!("/asof/{}{map}", revision(new_map))),
        get("/apis/history.rutter.dev/v1/moments/-1s"),
        get("/apis/example.com/v1/widgets?resourceVersion=0"),
        get("/apis"),
        get("/openapi/v3"),
        get("/rutter/v1/token"),
        get("/rutter/v1/log"),
    ]
}

fn requests_about_the_past(revision: u64) -> [Request; 5] {
    [
        get(&format!("/asof/{revision}/apis")),
        get(&format!("/asof/{revision}{MAPS}/replaced")),
        get(&format!("{MAPS}?resourceVersion={revision}&resourceVersionMatch=Exact")),
        get(&format!("/apis/history.rutter.dev/v1/moments/{revision}")),
        get(&format!("/rutter/v1/log?to={revision}")),
    ]
}

#[derive(Clone)]
struct Request {
    method: &'static str,
    path: String,
    body: Value,
}

fn get(path: &str) -> Request {
    Request { method: "GET", path: path.into(), body: Value::Null }
}

/// One user of one member. Each request has its own connection.
struct Caller(ApiClient);

impl Caller {
    /// Without a token, the caller has the administrator's certificate.
    fn new(machines: &Machines, member: &str, token: Option<String>) -> Self {
        let mut config = kubeconfig::read(&machines.config(member)).expect("a kubeconfig");
        if token.is_some() {
            config.certificate = None;
            config.key = None;
            config.token = token;
        }
        Self(ApiClient::new(&config).expect("a client"))
    }

    /// Returns the status and the body. A body that is no JSON document becomes a string.
    async fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let mut connection = self.0.connect().await.expect("the member listens");
        let body = (!body.is_null()).then(|| Bytes::from(body.to_string()));
        let answer = connection.call(method.parse().expect("a method"), path, body).await;
        let (code, bytes) = answer.expect("the member answers");
        (
            code,
            serde_json::from_slice(&bytes)
                .unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into()),
        )
    }

    /// Repeats a request until it succeeds.
    async fn change(&self, method: &str, path: &str, body: Value) -> Value {
        let attempt = async || seen(self.call(method, path, &body).await, |(code, _)| *code < 300);
        eventually_async(&format!("{method} {path}"), attempt).await.1
    }

    async fn leader(&self) -> &'static str {
        eventually_async("a member leads", async || {
            let (_, status) = self.call("GET", "/rutter/v1/status", &Value::Null).await;
            MEMBERS.into_iter().find(|name| status["leader"] == *name)
        })
        .await
    }

    /// Creates a service account, and returns a token of it.
    async fn new_account(&self, name: &str) -> String {
        self.change("POST", ACCOUNTS, json!({"metadata": {"name": name}})).await;
        let issued = self.change("POST", &format!("{ACCOUNTS}/{name}/token"), json!({})).await;
        issued["status"]["token"].as_str().expect("a token").to_owned()
    }

    /// Sends the requests at the same time, and lists all that get another status.
    async fn expect(&self, expected: u16, requests: &[Request]) {
        let check = async |Request { method, path, body }: &Request| {
            let (code, answer) = self.call(method, path, body).await;
            (code != expected).then(|| format!("{method} {path}: {code} {}", answer["message"]))
        };
        let answers = futures::future::join_all(requests.iter().map(check)).await;
        let wrong: Vec<String> = answers.into_iter().flatten().collect();
        assert!(wrong.is_empty(), "expected {expected}: {wrong:#?}");
    }

    async fn watch(&self, from: u64) -> Watch {
        let mut connection = self.0.connect().await.expect("the member listens");
        let path =
            format!("{MAPS}?watch=1&fieldSelector=metadata.name%3Dreplaced&resourceVersion={from}");
        let response = connection.open(Method::GET, &path, None).await.expect("the member answers");
        assert_eq!(response.status(), 200);
        Watch { _connection: connection, body: response.into_body(), unread: Vec::new() }
    }
}

struct Watch {
    _connection: Connection,
    body: Incoming,
    unread: Vec<u8>,
}

impl Watch {
    /// The next event, or `None` at the end of the response.
    async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).expect("an event is JSON"));
            }
            let frame = rt::timeout(EVENT_WAIT_MAX, self.body.frame()).await;
            let frame = frame.expect("the watch has an event, or ends")?.expect("a frame");
            self.unread.extend_from_slice(frame.data_ref().expect("the frame has data"));
        }
    }
}
