//! Bodies that never end stay within the budget on every route, and take nothing from others.
use crate::allocator::measure;
use crate::network::{
    Connection, DATA, Listening, answering, begin_http2_review, http2_frame, status_code,
    write_in_pieces,
};
use crate::server::{ADMIN, PODS, Server, collection};
use apiserver::state::ServerConfig;
use futures::StreamExt as _;
use https::Tls;
use node_linux::image::registry::pull;
use node_linux::image::store::ImageStore;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

const REVIEWS: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
/// The server's own timeouts would end a stalled body only later.
const PATIENCE: Duration = Duration::from_secs(30);

async fn server_with_budget(bytes: usize) -> Server {
    let mut config = ServerConfig::new(consensus::Member::standalone());
    config.buffered_bytes_max = bytes;
    Server::with(config).await
}

/// Sends the first `bytes` of a body, without declaring its length.
async fn stall(listening: &Listening, user: &Tls, route: &str, bytes: usize) -> Connection {
    let mut connection = listening.connect(user).await;
    let head = format!("{route} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
    let request = format!("{head}{bytes:x}\r\n{}\r\n", " ".repeat(bytes));
    // The server may close the connection before it has read everything.
    let _ = write_in_pieces(&mut connection, request.as_bytes(), usize::MAX).await;
    connection
}

/// Each method with each path of each built-in kind, and with the other paths of the server.
fn routes() -> Vec<String> {
    let others = "/api /apis /version /livez /metrics /openapi/v2 /openid/v1/jwks \
        /api/v1/watch/pods /api/v1/pods?watch=1 /asof/1/api/v1/pods \
        /rutter/v1/status /rutter/v1/token /rutter/v1/member/remove /rutter/v1/backup/base";
    let mut paths: Vec<String> = others.split(' ').map(str::to_owned).collect();
    for kind in api::kinds::builtin() {
        let all = collection(kind);
        paths.extend(kind.subresources.iter().map(|part| format!("{all}/a/{}", part.name)));
        paths.push(format!("{all}/a"));
        paths.push(all);
    }

    let mut routes = Vec::new();
    for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
        routes.extend(paths.iter().map(|path| format!("{method} {path}")));
    }
    routes
}

/// Each body is larger than the whole budget. So its route must either answer without reading it,
/// or count it and lose the connection. The sender is an administrator, who is exempt from seats.
#[tokio::test]
async fn no_route_holds_a_stalled_body_outside_the_budget() {
    let listening = Listening::new(&server_with_budget(32 << 10).await).await;
    let user = listening.user(ADMIN, "system:masters");
    let routes = routes();
    assert!(routes.len() > 500, "{}", routes.len());

    let outcomes = routes.iter().map(async |route| {
        let mut connection = stall(&listening, &user, route, 48 << 10).await;
        (route, rt::timeout(PATIENCE, status_code(&mut connection)).await)
    });
    // Each connection needs two file descriptors, and a process may have only 1,024.
    let mut outcomes = futures::stream::iter(outcomes).buffer_unordered(300);
    let mut waiting = Vec::new();
    while let Some((route, outcome)) = outcomes.next().await {
        if matches!(outcome, None | Some(Some(408 | 504))) {
            waiting.push(route);
        }
    }
    assert!(waiting.is_empty(), "{} of {} routes wait: {waiting:?}", waiting.len(), routes.len());
}

#[tokio::test]
async fn the_stalled_bodies_of_one_user_leave_the_body_of_another_alone() {
    let listening = Listening::new(&server_with_budget(1 << 20).await).await;
    let modest = listening.user("modest", "guests");
    let mut slow = stall(&listening, &modest, &format!("POST {REVIEWS}"), 60_000).await;

    let greedy = listening.user(ADMIN, "system:masters");
    let flood = async {
        let mut stalled = Vec::new();
        for _ in 0..40 {
            stalled.push(stall(&listening, &greedy, "POST /api/v1/namespaces", 900_000).await);
        }
        stalled
    };
    let (_stalled, cost) = measure(flood).await;
    // The peak includes the buffers of the test's own connections.
    assert!(cost.peak < 16 << 20, "36 MB of stalled bodies need {} bytes", cost.peak);

    write_in_pieces(&mut slow, b"2\r\n{}\r\n0\r\n\r\n", usize::MAX).await.expect("written");
    assert_eq!(status_code(&mut slow).await, Some(201));
}

#[tokio::test]
async fn the_incomplete_frames_of_port_forwards_count_against_the_budget() {
    let listening = Listening::new(&server_with_budget(2 << 20).await).await;
    let user = listening.user(ADMIN, "system:masters");
    let request = format!(
        "POST {PODS}/a/portforward HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\n\
         Upgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: portforward.k8s.io\r\n\r\n"
    );
    let frame = https::spdy::data(1, &vec![0; 1 << 20], false);
    let flood = async {
        let mut stalled = Vec::new();
        for _ in 0..40 {
            let mut connection = listening.connect(&user).await;
            connection.write_all(request.as_bytes()).await.expect("written");
            assert_eq!(status_code(&mut connection).await, Some(101));
            // The server may close the connection before it has read everything.
            let _ = write_in_pieces(&mut connection, &frame[..900_000], 16_000).await;
            stalled.push(connection);
        }
        stalled
    };
    let (_stalled, cost) = measure(flood).await;
    assert!(cost.peak < 16 << 20, "36 MB of incomplete frames need {} bytes", cost.peak);
}

#[tokio::test]
async fn a_review_is_refused_at_its_own_limit_before_its_body_ends() {
    let listening = Listening::new(&Server::new().await).await;
    let user = listening.user("nobody", "guests");
    let mut connection = stall(&listening, &user, &format!("POST {REVIEWS}"), 70_000).await;
    assert_eq!(rt::timeout(PATIENCE, status_code(&mut connection)).await, Some(Some(413)));
}

#[tokio::test]
async fn a_declared_length_allocates_nothing() {
    let listening = Listening::new(&Server::new().await).await;
    let user = listening.user(ADMIN, "system:masters");
    let mut connection = listening.connect(&user).await;
    let request = "POST /api/v1/namespaces HTTP/1.1\r\nHost: x\r\nContent-Length: 3000000\r\n\r\n{";
    let exchange = async {
        connection.write_all(request.as_bytes()).await.expect("written");
        connection.shutdown().await.expect("closed");
        status_code(&mut connection).await
    };
    let (_, cost) = measure(exchange).await;
    assert!(cost.peak < 2 << 20, "{}", cost.peak);
}

/// Sends the requests of all users but administrators to a priority level without seats.
async fn remove_all_seats(server: &Server) {
    let group = "/apis/flowcontrol.apiserver.k8s.io/v1";
    let queuing = json!({"queues": 1, "handSize": 1, "queueLengthLimit": 1});
    let limited = json!({"nominalConcurrencyShares": 0, "borrowingLimitPercent": 0,
        "limitResponse": {"type": "Queue", "queuing": queuing}});
    let level = json!({"metadata": {"name": "a"}, "spec": {"type": "Limited", "limited": limited}});
    let path = format!("{group}/flowschemas/catch-all");
    let schema = server.send(ADMIN, "GET", &path, &Value::Null).await;
    let mut schema = model::json::value(&schema.body).expect("JSON");
    schema["metadata"] = json!({"name": "a"});
    schema["spec"]["matchingPrecedence"] = 3.into();
    schema["spec"]["priorityLevelConfiguration"]["name"] = "a".into();
    for (resource, object) in [("prioritylevelconfigurations", level), ("flowschemas", schema)] {
        assert!(server.send(ADMIN, "POST", &format!("{group}/{resource}"), &object).await.is_ok());
    }
}

#[tokio::test]
async fn data_frames_that_wait_for_a_seat_count_with_their_buffers() {
    let server = server_with_budget(1 << 20).await;
    remove_all_seats(&server).await;
    let listening = Listening::new(&server).await;
    let user = listening.user("nobody", "guests").with_protocol("h2");
    let mut connection = listening.connect(&user).await;
    begin_http2_review(&mut connection).await;

    // A server ignores a frame of an unknown type, but reads it into the same buffer.
    let frames = [http2_frame(DATA, 0, b" "), http2_frame(0xfe, 0, &[0; 16_000])].concat();
    let input = frames.repeat(1_500);
    let (_, cost) = measure(write_in_pieces(&mut connection, &input, frames.len())).await;
    assert!(cost.peak < 4 << 20, "1,500 bytes of a body need {} bytes", cost.peak);
}

#[tokio::test]
async fn a_registry_cannot_make_the_agent_decode_more_than_the_budget() {
    let directory = tempfile::tempdir().expect("a directory");
    let images = ImageStore::open(directory.path(), "/none".as_ref()).expect("it opens");
    let images = Arc::new(images.with_local_registries());
    let entry = r#"{"digest":"","annotations":{"":""}}"#;
    let index = format!(r#"{{"manifests":[{}]}}"#, vec![entry; 110_000].join(","));
    let registry = answering(index, usize::MAX, None).await;

    let (result, cost) = measure(pull(&images, &format!("{registry}/app:1"), None)).await;
    assert!(cost.peak < 16 << 20, "an index of 4 MB needs {} bytes", cost.peak);
    let error = result.expect_err("no image");
    assert!(error.to_string().contains("too large"), "{error}");
}
