//! `rutter kubeconfig --user`: prints a short-lived kubeconfig for a named user with one role.
//!
//! The user is a ServiceAccount with one binding, and the kubeconfig has a token of that account.
//! These are ordinary requests of the caller, so RBAC refuses a role that the caller may not give.
//!
//! Each kubeconfig gets a new account and a new binding. A token names the uid of its account, so
//! earlier tokens end, and none of them gains the new role.
use crate::client::{ApiClient, Connection};
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::scope::valid_name;
use crate::{kubeconfig, local_time, output};
use api::format::shell::Command;
use api::rbac::GROUP;
use api::unstructured::text;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::time::Duration;

/// The namespace of the users that have their role everywhere. In an ordinary one, its editors
/// could get tokens of these accounts.
const CLUSTER_USERS: &str = "rutter-users";
/// The label of the accounts that this command may replace.
const LABEL: &str = "rutter.dev/user";
/// The API server issues no token for less than ten minutes.
const LIFETIME_MIN: Duration = Duration::from_mins(10);
const LIFETIME_MAX: Duration = Duration::from_hours(7 * 24);

#[derive(Debug, clap::Args)]
pub(super) struct UserFlags {
    /// Print a kubeconfig for a user of this name instead. That ends the user's earlier one.
    #[arg(long, value_name = "NAME", value_parser = valid_name, conflicts_with = "merge")]
    pub(super) user: Option<String>,
    /// The user's ClusterRole, such as edit, or a Role as role/NAME. Default: rutter:observer, or
    /// with -A rutter:cluster-observer, which only read and ask for explanations and previews.
    #[arg(long, value_name = "ROLE", requires = "user")]
    role: Option<String>,
    /// The namespace in which the user has the role. Default: that of the kubeconfig's context.
    #[arg(short, long, value_parser = valid_name, requires = "user")]
    namespace: Option<String>,
    /// Give the role in the whole cluster.
    #[arg(short = 'A', long, requires = "user", conflicts_with = "namespace")]
    all_namespaces: bool,
    /// How long the kubeconfig is valid, from 10m to 7d.
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", requires = "user")]
    #[arg(value_parser = parse_lifetime)]
    lifetime: Duration,
    /// End the user's kubeconfig now, and remove its role.
    #[arg(long, requires = "user", conflicts_with_all = ["role", "lifetime"])]
    revoke: bool,
}

/// The account and the binding of one user.
struct User<'a> {
    name: &'a str,
    /// That of the account.
    namespace: &'a str,
    is_cluster_wide: bool,
    connection: Connection,
}

pub(super) async fn run(
    name: &str,
    flags: &UserFlags,
    cluster: &ClusterFlags,
    output: Output,
) -> Result<(), Failure> {
    if cluster.recording_dir().is_some() {
        let next = "give the recording itself, as in `rutter mcp --dir DIR`";
        return Err(Failure::new("a recording has no users", next));
    }
    let files = cluster.files()?;
    let own = kubeconfig::log_in(&files)?;
    let home = flags.namespace.as_deref().unwrap_or(&own.namespace);
    let is_cluster_wide = flags.all_namespaces;
    let namespace = if is_cluster_wide { CLUSTER_USERS } else { home };
    let connection = ApiClient::of_cluster(&own)?.connect().await?;
    let mut user = User { name, namespace, is_cluster_wide, connection };

    user.check_account().await?;
    if flags.revoke {
        if !user.remove().await? {
            let what = format!("there is no user {name} {}", user.place());
            return Err(Failure::new(what, "give the -n or -A with which it was created"));
        }
        let result = json!({"revoked": format!("system:serviceaccount:{namespace}:{name}")});
        output::print(output, &result, |_| format!("The kubeconfig of {name} is revoked.\n"));
        return Ok(());
    }

    let cluster = files.select(None)?.extract()["clusters"][0].take();
    let observer = if is_cluster_wide { "rutter:cluster-observer" } else { "rutter:observer" };
    let role = flags.role.as_deref().unwrap_or(observer);
    let issued = user.issue(role, flags.lifetime).await?;
    let context = format!("{name}@{}", text(&cluster, "name"));
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": context,
        "contexts": [{
            "name": context,
            "context": {"cluster": cluster["name"], "user": context, "namespace": home},
        }],
        "users": [{"name": context, "user": {"token": issued["token"]}}],
        "clusters": [cluster],
    });
    let format = if output == Output::Text { Output::Yaml } else { output };
    output::print(format, &config, |_| String::new());

    let revoke = Command::new("rutter kubeconfig --revoke --user").word(name);
    let revoke = if is_cluster_wide { revoke.flags(&["-A"]) } else { revoke.namespace(home) };
    let end = local_time::localize(text(&issued, "expirationTimestamp"));
    if output == Output::Text {
        let place = user.place();
        output::remark(&format!(
            "{name} has the role {role} {place} until {end}, or until `{revoke}`"
        ));
    }
    Ok(())
}

impl User<'_> {
    /// Refuses an account that has another purpose, and perhaps other rights.
    async fn check_account(&mut self) -> Result<(), Failure> {
        let account = self.find(Method::GET, &self.account()).await?;
        if account.is_none_or(|account| account["metadata"]["labels"][LABEL] == "true") {
            return Ok(());
        }
        let Self { name, namespace, .. } = self;
        let what = format!("the ServiceAccount {namespace}/{name} was not made by this command");
        Err(Failure::new(what, "choose another name"))
    }

    /// Replaces the account and the binding, and returns the status of a TokenRequest.
    async fn issue(&mut self, role: &str, lifetime: Duration) -> Result<Value, Failure> {
        let binding = self.binding_of(role).await?;
        // The earlier kubeconfig stays valid if the caller may not give the role.
        let mut trial = binding.clone();
        trial["metadata"] = json!({"name": format!("{}:trial", self.binding_name())});
        self.create(&format!("{}?dryRun=All", self.bindings()), &trial).await?;

        let namespace = format!("/api/v1/namespaces/{CLUSTER_USERS}");
        if self.is_cluster_wide && self.find(Method::GET, &namespace).await?.is_none() {
            self.create("/api/v1/namespaces", &json!({"metadata": {"name": CLUSTER_USERS}}))
                .await?;
        }
        self.remove().await?;
        let account = json!({"metadata": {"name": self.name, "labels": {LABEL: "true"}}});
        self.create(&self.accounts(), &account).await?;

        let granted = self.grant(&binding, lifetime).await;
        if granted.is_err() {
            self.remove().await.ignore_error("nobody has a token, and the first error is reported");
        }
        granted
    }

    async fn grant(&mut self, binding: &Value, lifetime: Duration) -> Result<Value, Failure> {
        self.create(&self.bindings(), binding).await?;
        let request = json!({"spec": {"expirationSeconds": lifetime.as_secs()}});
        Ok(self.create(&format!("{}/token", self.account()), &request).await?["status"].take())
    }

    /// Deletes the account and the binding. Returns whether either existed.
    async fn remove(&mut self) -> Result<bool, Failure> {
        let mut existed = false;
        for path in [self.account(), format!("{}/{}", self.bindings(), self.binding_name())] {
            existed |= self.find(Method::DELETE, &path).await?.is_some();
        }
        Ok(existed)
    }

    /// Returns the binding for `NAME` or `role/NAME`.
    async fn binding_of(&mut self, role: &str) -> Result<Value, Failure> {
        let (kind, name, roles) = match role.strip_prefix("role/") {
            Some(_) if self.is_cluster_wide => {
                return Err(Failure::new("a Role has one namespace", "give -n, or a ClusterRole"));
            }
            Some(name) => ("Role", name, format!("namespaces/{}/roles", self.namespace)),
            None => ("ClusterRole", role, "clusterroles".into()),
        };
        // An administrator may bind a role that does not exist. A caller who may not read roles
        // gets the refusal from the binding.
        let encoded = utf8_percent_encode(name, NON_ALPHANUMERIC);
        let path = format!("/apis/{GROUP}/v1/{roles}/{encoded}");
        if self.connection.call(Method::GET, &path, None).await?.0 == 404 {
            let next =
                "`kubectl get clusterroles,roles` lists them, and a Role is given as role/NAME";
            return Err(Failure::new(format!("there is no {kind} {name}"), next));
        }
        Ok(json!({
            "metadata": {"name": self.binding_name()},
            "roleRef": {"apiGroup": GROUP, "kind": kind, "name": name},
            "subjects": [
                {"kind": "ServiceAccount", "name": self.name, "namespace": self.namespace},
            ],
        }))
    }

    /// Sends a request for one object. `None` if that does not exist.
    async fn find(&mut self, method: Method, path: &str) -> Result<Option<Value>, Failure> {
        match self.connection.call(method, path, None).await? {
            (404, _) => Ok(None),
            (status, body) => object(status, &body).map(Some),
        }
    }

    async fn create(&mut self, path: &str, value: &Value) -> Result<Value, Failure> {
        let body = Some(value.to_string().into());
        let (status, body) = self.connection.call(Method::POST, path, body).await?;
        object(status, &body)
    }

    fn place(&self) -> String {
        let namespace = if self.is_cluster_wide { "the whole cluster" } else { self.namespace };
        format!("in {namespace}")
    }

    fn accounts(&self) -> String {
        format!("/api/v1/namespaces/{}/serviceaccounts", self.namespace)
    }

    fn account(&self) -> String {
        format!("{}/{}", self.accounts(), self.name)
    }

    fn bindings(&self) -> String {
        if self.is_cluster_wide {
            return format!("/apis/{GROUP}/v1/clusterrolebindings");
        }
        format!("/apis/{GROUP}/v1/namespaces/{}/rolebindings", self.namespace)
    }

    fn binding_name(&self) -> String {
        format!("rutter:user:{}", self.name)
    }
}

/// Returns the object of a response, or its refusal.
fn object(status: u16, body: &[u8]) -> Result<Value, Failure> {
    let value: Value = serde_json::from_slice(body).map_err(|_| {
        Failure::new(
            format!("the answer with HTTP status {status} is no JSON"),
            "see `rutter status`",
        )
    })?;
    let next = match status {
        ..300 => return Ok(value),
        401 | 403 => "give a role whose rights you have, or ask an administrator",
        404 | 422 => "check the namespace and the role",
        _ => "run the command again, or see `rutter status`",
    };
    // The further lines of a refused binding list all rules that the caller lacks.
    let message = text(&value, "message").lines().next().unwrap_or_default();
    Err(Failure::new(message.trim_end_matches(':'), next))
}

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = model::duration::parse(text);
    let lifetime = lifetime.filter(|lifetime| (LIFETIME_MIN..=LIFETIME_MAX).contains(lifetime));
    lifetime.ok_or_else(|| "give a duration from 10m to 7d".into())
}
