//! The flags of the debugger's commands that select a cluster and a namespace, as kubectl's do.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use crate::flags::cluster::ClusterFlags;
use crate::{kubeconfig, local_time};
use api::history::API_VERSION;
use api::validation::names;
use client::Kubeconfig;
use hyper::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub(crate) struct ScopeFlags {
    /// The namespace. Default: that of the kubeconfig's context.
    #[arg(short, long, value_parser = valid_name)]
    pub(crate) namespace: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}

/// The flags of a command that reads many objects.
#[derive(Debug, clap::Args)]
pub(crate) struct SelectionFlags {
    /// All namespaces, and the objects that have none.
    #[arg(short = 'A', long)]
    pub(crate) all_namespaces: bool,
    /// Only objects with these labels: app=web,tier!=db.
    #[arg(short = 'l', long)]
    pub(crate) selector: Option<String>,
}

/// A connection to the API server that answers a command.
pub(crate) struct ScopedConnection {
    pub(crate) connection: Connection,
    pub(crate) namespace: String,
}

impl ScopeFlags {
    pub(crate) async fn connect(&self) -> Result<ScopedConnection, Failure> {
        let mut server = ScopedConnection::of_cluster(&self.cluster).await?;
        server.namespace = self.namespace.clone().unwrap_or(server.namespace);
        Ok(server)
    }
}

impl ScopedConnection {
    /// Connects to a running cluster, or serves a stopped one.
    pub(crate) async fn of_cluster(cluster: &ClusterFlags) -> Result<Self, Failure> {
        let config = match cluster.serve_if_stopped().await? {
            Some(file) => kubeconfig::read(&file.0)?,
            None => kubeconfig::log_in(&cluster.files()?)?,
        };
        Self::open(config).await
    }

    pub(crate) async fn open(config: Kubeconfig) -> Result<Self, Failure> {
        let connection = ApiClient::of_cluster(&config)?.connect().await?;
        Ok(Self { connection, namespace: config.namespace })
    }

    /// Creates an object of `history.rutter.dev` in the namespace, and returns the answer.
    pub(crate) async fn create<T: DeserializeOwned>(
        &mut self,
        plural: &str,
        object: &Value,
    ) -> Result<T, Failure> {
        self.call(Method::POST, &self.path(plural), Some(object)).await
    }

    /// Sends a request to the debugger. Its errors end with the next step, after a semicolon.
    pub(crate) async fn call<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, Failure> {
        self.call_explaining(method, path, body, refusal).await
    }

    /// Like [`Self::call`], but `explain` converts the code and the body of a refusal.
    pub(crate) async fn call_explaining<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        explain: impl FnOnce(u16, &[u8]) -> Failure,
    ) -> Result<T, Failure> {
        let body = body.map(|body| body.to_string().into());
        let (status, bytes) = self.connection.call(method, path, body).await?;
        if status >= 300 {
            return Err(explain(status, &bytes));
        }
        serde_json::from_slice(&bytes).map_err(|error| {
            Failure::new(
                format!("the server's answer cannot be read: {error}"),
                "use the version of rutter that the cluster runs",
            )
        })
    }

    /// Returns the path of a resource of `history.rutter.dev` in the namespace.
    pub(crate) fn path(&self, plural: &str) -> String {
        format!("/apis/{API_VERSION}/namespaces/{}/{plural}", self.namespace)
    }
}

/// Moves the namespace and the context behind the last subcommand, which defines them. kubectl
/// accepts them anywhere.
pub(crate) fn move_behind_subcommands(
    mut command: &clap::Command,
    arguments: &[String],
) -> Vec<String> {
    let mut kept = Vec::new();
    let mut moved = Vec::new();
    let mut rest = arguments;
    while command.has_subcommands()
        && let Some(first) = rest.first()
    {
        let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| first.starts_with(*prefix));
        let (target, count) = match first.as_str() {
            "-n" | "--namespace" | "--context" => (&mut moved, 2),
            "-o" | "--output" | "--log-format" => (&mut kept, 2),
            _ if begins(&["-n", "--namespace=", "--context="]) => (&mut moved, 1),
            _ if begins(&["-o", "--output=", "--log-format="]) => (&mut kept, 1),
            name => {
                let Some(subcommand) = command.find_subcommand(name) else { break };
                command = subcommand;
                (&mut kept, 1)
            }
        };
        let Some((taken, later)) = rest.split_at_checked(count) else { break };
        target.extend_from_slice(taken);
        rest = later;
    }
    [kept.as_slice(), moved.as_slice(), rest].concat()
}

/// Converts a `Status` of the debugger.
pub(crate) fn refusal(status: u16, body: &[u8]) -> Failure {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = response["message"].as_str().map(debugger::quoted_values::redact);
    let message = message.as_deref().map(local_time::localize);
    let message = message.unwrap_or_else(|| format!("HTTP status {status}"));
    if let Some((what, next)) = message.rsplit_once("; ") {
        return Failure::new(what, next);
    }
    let next = match status {
        401 | 403 => "ask an administrator for this permission, or use another kubeconfig",
        404 => "check that the cluster runs this version of Rutter",
        410 => "give a later moment",
        429 | 500.. => "try again in a moment, or see `rutter status`",
        _ => "check the arguments; see `rutter help`",
    };
    Failure::new(message, next)
}

pub(crate) fn valid_name(name: &str) -> Result<String, String> {
    names::subdomain(name).pop().map_or_else(|| Ok(name.into()), Err)
}
