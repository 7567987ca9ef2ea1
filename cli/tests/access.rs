//! Who may do what on a real member: each route, revoked credentials, and a full state.
mod full_state;
mod revocation;
mod routes;
mod spellings;

use crate::cluster::machines::Machines;
use crate::cluster::text;
use cli::client::{ApiClient, Connection};
use pki::authority::Key;
use pki::token::Token;
use serde_json::{Value, json};

const CORE: &str = "/api/v1/namespaces/default";

#[derive(Clone)]
enum Identity {
    Admin,
    Anonymous,
    Token(String),
    Certificate { certificate: String, key: String },
}

/// A cluster of one member, which is m2 after a recovery.
struct Member {
    machines: Machines,
    name: &'static str,
}

impl Member {
    fn found(flags: &[&str]) -> Self {
        let mut machines = Machines::new(23_900, flags);
        machines.begin("m1", &["--found"]);
        testing::eventually("the namespace has its account", || {
            machines.try_kubectl("m1", &["get", "sa", "default"], "").status.success()
        });
        Self { machines, name: "m1" }
    }

    fn kubectl(&self, line: &str) -> String {
        let output = self.machines.try_kubectl(self.name, &Vec::from_iter(line.split(' ')), "");
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
        text(&output.stdout).trim().to_owned()
    }

    /// Returns all that the command prints, also if it fails.
    fn rutter(&self, line: &str) -> String {
        let (Ok(printed) | Err(printed)) = crate::recovery::run(self.machines.dir.path(), line, "");
        println!("$ rutter {line}\n{printed}");
        printed
    }

    fn revision(&self) -> u64 {
        self.machines.agree(self.name, 1).0
    }

    async fn connect(&self, identity: &Identity) -> Option<Connection> {
        let mut config = cli::kubeconfig::read(&self.machines.config(self.name)).ok()?;
        if !matches!(identity, Identity::Admin) {
            config.certificate = None;
            config.key = None;
        }
        match identity.clone() {
            Identity::Token(token) => config.token = Some(token),
            Identity::Certificate { certificate, key } => {
                config.certificate = Some(certificate.into());
                config.key = Some(key.into());
            }
            Identity::Admin | Identity::Anonymous => {}
        }
        ApiClient::new(&config).ok()?.connect().await.ok()
    }

    /// Returns the status code and the body. A refusal by TLS counts as 401.
    async fn send(
        &self,
        identity: &Identity,
        method: &str,
        path: &str,
        body: Value,
    ) -> (u16, Value) {
        let Some(mut connection) = self.connect(identity).await else { return (401, Value::Null) };
        let body = (!body.is_null()).then(|| body.to_string().into());
        match connection.call(method.parse().expect("a method"), path, body).await {
            Ok((code, body)) => (code, serde_json::from_slice(&body).unwrap_or_default()),
            Err(_) => (401, Value::Null),
        }
    }

    async fn create(&self, path: &str, object: Value) -> Value {
        let (code, body) = self.send(&Identity::Admin, "POST", path, object).await;
        assert!(code < 300, "{path}: {body}");
        body
    }

    fn account(&self, name: &str) -> Identity {
        self.kubectl(&format!("create sa {name}"));
        Identity::Token(self.kubectl(&format!("create token {name}")))
    }

    async fn join_token(&self, query: &str) -> Token {
        let made = self.create(&format!("/rutter/v1/token?{query}"), json!({})).await;
        Token::parse(made["token"].as_str().expect("a token")).expect("a token")
    }

    async fn join(&self, token: &Token, name: &str) -> Result<pki::authority::Identity, String> {
        let key = Key::generate().expect("a key");
        let links = [self.machines.link(self.name)];
        let joined = link::join::join(&links, token, token.role, name, &key).await;
        joined.map(|joined| joined.identity).map_err(|error| error.to_string())
    }

    /// Lets a new machine join as the Node `name`, which is created if it is missing.
    async fn node(&self, name: &str) -> Identity {
        self.send(&Identity::Admin, "POST", "/api/v1/nodes", json!({"metadata": {"name": name}}))
            .await;
        let token = self.join_token(&format!("role=node&node={name}")).await;
        let joined = self.join(&token, name).await.expect("joins");
        Identity::Certificate { certificate: joined.certificate_pem, key: joined.key_pem }
    }
}
