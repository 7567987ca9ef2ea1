//! The requests of the scheduling benchmark: creating many objects, churn, and waiting for binds.
#![expect(clippy::disallowed_methods, reason = "a measurement must not copy each piece")]
use super::cases::Churn;
use super::objects::namespace_name;
use cli::client::{ApiClient, Connection};
use cli::failure::Failure;
use futures::future::try_join_all;
use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::body::Incoming;
use serde_json::Value;
use std::convert::Infallible;
use std::time::Duration;

/// Concurrent creates. Many of them share one log entry.
const CREATORS: usize = 192;
/// The cluster has settled when its revision stays the same for this long.
const SETTLE_PAUSE: Duration = Duration::from_millis(200);
/// The benchmark fails if no pod is bound for this long.
const STALL_MAX: Duration = Duration::from_secs(60);
const CREATE_PAUSE: Duration = Duration::from_millis(200);
const DELETE_PAUSE: Duration = Duration::from_millis(20);

pub(super) fn pods_path(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}

pub(super) async fn create(
    connection: &mut Connection,
    path: &str,
    object: &Value,
) -> Result<(), Failure> {
    match connection.call(Method::POST, path, Some(object.to_string().into())).await? {
        (201, _) => Ok(()),
        (_, body) => Err(Failure::new(
            format!("POST {path}: {}", String::from_utf8_lossy(&body)),
            "measure on a less busy machine",
        )),
    }
}

/// Creates `count` objects. `make` returns the collection's path and the object for a number.
pub(super) async fn create_all(
    client: &ApiClient,
    count: usize,
    make: &dyn Fn(usize) -> (String, Value),
) -> Result<(), Failure> {
    let creators = (0..CREATORS.min(count)).map(|first| async move {
        let mut connection = client.connect().await?;
        for (path, object) in (first..count).step_by(CREATORS).map(make) {
            create(&mut connection, &path, &object).await?;
        }
        Ok(())
    });
    try_join_all(creators).await.map(drop)
}

/// Waits until the controllers have stopped writing, and returns the revision.
pub(super) async fn settle(connection: &mut Connection) -> Result<String, Failure> {
    let mut seen = String::new();
    loop {
        let list = connection.json(Method::GET, "/api/v1/namespaces?limit=1", None).await?;
        let revision = cli::output::field(&list["metadata"], "resourceVersion");
        if revision == seen {
            return Ok(revision);
        }
        seen = revision;
        rt::sleep(SETTLE_PAUSE).await;
    }
}

/// Runs until a request fails.
pub(super) async fn churn(client: &ApiClient, churn: Option<Churn>) -> Result<Infallible, Failure> {
    let mut connection = client.connect().await?;
    let path = pods_path(&namespace_name(0));
    let began = rt::now();
    let mut number = 0;
    loop {
        let pause = match churn {
            None => std::future::pending().await,
            Some(Churn::Create(shape)) => {
                create(&mut connection, &path, &shape.pod(number)).await?;
                CREATE_PAUSE
            }
            Some(Churn::Delete(shape)) => {
                let name = cli::output::field(&shape.pod(number)["metadata"], "name");
                connection.call(Method::DELETE, &format!("{path}/{name}"), None).await?;
                DELETE_PAUSE
            }
        };
        number += 1;
        rt::sleep_until(began.after(pause * number as u32)).await;
    }
}

/// A watch of the bound pods in one namespace.
pub(super) struct BoundPods(Incoming);

impl BoundPods {
    pub(super) async fn watch(
        connection: &mut Connection,
        namespace: &str,
    ) -> Result<Self, Failure> {
        let path = format!("{}?watch=true&fieldSelector=spec.nodeName%21%3D", pods_path(namespace));
        Ok(Self(connection.open(Method::GET, &path, None).await?.into_body()))
    }

    /// Waits until `count` pods are bound.
    pub(super) async fn wait(mut self, count: usize) -> Result<(), Failure> {
        let mut bound = 0;
        let mut text = String::new();
        while bound < count {
            let Some(Some(Ok(frame))) = rt::timeout(STALL_MAX, self.0.frame()).await else {
                return Err(Failure::new(
                    format!("only {bound} of {count} pods were bound"),
                    "use a larger --percent or a less busy machine",
                ));
            };
            text += &String::from_utf8_lossy(&frame.into_data().unwrap_or_default());
            let whole = text.rfind('\n').map_or(0, |end| end + 1);
            bound +=
                text[..whole].lines().filter(|line| line.starts_with(r#"{"type":"ADDED""#)).count();
            text.drain(..whole);
        }
        Ok(())
    }
}
