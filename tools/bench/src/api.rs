//! A closed-loop load on any Kubernetes API server: each client sends its next request when it gets
//! a response.
use super::measure::Measurement;
use super::operation::{BenchRequest, Iteration, Operation, collection, config_map};
use super::server_cpu::ServerCpu;
use cli::client::{ApiClient, Connection};
use cli::failure::Failure;
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) struct RequestLoad {
    pub(crate) operation: Operation,
    pub(crate) clients: usize,
    pub(crate) size: usize,
    pub(crate) seconds: u64,
    pub(crate) namespace: String,
    /// The server's processes, whose CPU time is counted.
    pub(crate) pids: Vec<u32>,
}

/// Runs one round in an existing namespace. `admin` is used to read the server's metrics.
pub(crate) async fn run(
    target: &ApiClient,
    admin: &ApiClient,
    load: &RequestLoad,
) -> Result<Measurement, Failure> {
    let salt = rt::random();
    let mut connections = Vec::new();
    for client in 0..load.clients {
        let mut connection = target.connect().await?;
        let iteration =
            Iteration { namespace: &load.namespace, client, number: 0, salt, size: load.size };
        if let Some(request) = load.operation.setup_request(&iteration) {
            let (status, response) = send(&mut connection, request).await?;
            // 409: an earlier round created the object.
            if status >= 300 && status != 409 {
                return Err(setup_failure(&response));
            }
        }
        connections.push(connection);
    }
    let start = rt::now();
    let cost = ServerCpu::start(admin, &load.pids).await;
    let end = start.after(Duration::from_secs(load.seconds));
    let mut loops = Vec::new();
    for (client, connection) in connections.into_iter().enumerate() {
        let operation = load.operation;
        let size = load.size;
        let namespace = load.namespace.clone();
        loops.push(rt::spawn("api client", async move {
            let iteration = Iteration {
                namespace: &namespace,
                client,
                number: 0,
                salt: salt ^ client as u64,
                size,
            };
            repeat(connection, operation, iteration, end).await
        }));
    }
    let mut total = Measurement::default();
    for each in loops {
        total.add(each.await.unwrap_or_default());
    }
    total.elapsed_us = rt::now().since(start).as_micros() as u64;
    total.cpu_us = cost.used_us().await;
    total.checked("the API server")
}

async fn repeat(
    mut connection: Connection,
    operation: Operation,
    mut iteration: Iteration<'_>,
    end: rt::Instant,
) -> Measurement {
    let mut measured = Measurement::default();
    while rt::now() < end {
        iteration.number += 1;
        let request = operation.request(&iteration);
        let sent = rt::now();
        match send(&mut connection, request).await {
            Ok((status, _)) if status < 300 => {
                measured.latencies_us.push(rt::now().since(sent).as_micros() as u64)
            }
            Ok((_, body)) => record_error(&mut measured, &String::from_utf8_lossy(&body)),
            Err(error) => {
                record_error(&mut measured, &error.what);
                break;
            }
        }
    }
    measured
}

async fn send(
    connection: &mut Connection,
    request: BenchRequest,
) -> Result<(u16, bytes::Bytes), Failure> {
    connection.call_with(request.method, &request.path, request.body, request.content_type).await
}

/// The error for a setup object that the server rejected.
fn setup_failure(response: &[u8]) -> Failure {
    let response: String = String::from_utf8_lossy(response).chars().take(300).collect();
    Failure::new(
        format!("cannot create an object: {response}"),
        "check that the kubeconfig's user may write ConfigMaps and pods",
    )
}

fn record_error(measured: &mut Measurement, error: &str) {
    measured.errors += 1;
    measured.error.get_or_insert_with(|| error.chars().take(300).collect());
}

/// Concurrent clients that create the initial objects.
const FILL_CLIENTS: usize = 32;

/// Creates the objects that list operations read.
pub(crate) async fn fill(
    target: &ApiClient,
    namespace: &str,
    objects: usize,
    size: usize,
) -> Result<(), Failure> {
    let mut tasks = Vec::new();
    for client in 0..FILL_CLIENTS.min(objects) {
        let mut connection = target.connect().await?;
        let path = collection(namespace);
        tasks.push(rt::spawn("fill", async move {
            for number in (client..objects).step_by(FILL_CLIENTS) {
                let body = config_map(&format!("f-{number}"), size, 0);
                let (status, response) = connection.call(Method::POST, &path, Some(body)).await?;
                if status >= 300 {
                    return Err(setup_failure(&response));
                }
            }
            Ok::<(), Failure>(())
        }));
    }
    for task in tasks {
        task.await.unwrap_or_else(|_| {
            Err(Failure::new("a client of the benchmark failed", "measure again"))
        })?;
    }
    Ok(())
}

pub(crate) async fn create_namespace(target: &ApiClient, namespace: &str) -> Result<(), Failure> {
    let body = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
    target
        .connect()
        .await?
        .json(Method::POST, "/api/v1/namespaces", Some(&body))
        .await
        .map(|_: Value| ())
}

/// Deletes the namespace and its objects.
pub(crate) async fn remove_namespace(target: &ApiClient, namespace: &str) {
    if let Ok(mut connection) = target.connect().await {
        // The results are valid even if the cleanup fails.
        let _ = connection.call(Method::DELETE, &collection(namespace), None).await;
        let _ =
            connection.call(Method::DELETE, &format!("/api/v1/namespaces/{namespace}"), None).await;
    }
}
