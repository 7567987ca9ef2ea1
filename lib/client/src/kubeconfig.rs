//! The server and the credentials of a context or a pod (client-go: `rest.Config`).
use crate::credentials::{Renewal, Source, read_pem};
use crate::error::ConfigError;
use crate::files::{Cluster, KubeconfigFiles, SelectedContext};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use https::Proxy;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where a pod finds `token`, `ca.crt` and `namespace`.
pub const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Certificates and keys are PEM.
#[derive(Clone, Debug, Default)]
pub struct Kubeconfig {
    /// `https://host:port`, without a trailing slash.
    pub server: String,
    /// The name in the server's certificate, if it is not the host of `server`.
    pub server_name: Option<String>,
    pub proxy: ProxyChoice,
    /// Those of the cluster, by name.
    pub extensions: BTreeMap<String, Value>,
    pub namespace: String,
    /// `None` trusts the CAs of this machine.
    pub authority: Option<Vec<u8>>,
    pub insecure: bool,
    /// The cluster's `disable-compression`.
    pub is_compression_disabled: bool,
    pub certificate: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
    pub token: Option<String>,
    /// Replaces credentials that expire.
    pub(crate) renewal: Option<Arc<Renewal>>,
}

#[derive(Clone, Debug, Default)]
pub enum ProxyChoice {
    #[default]
    Direct,
    /// `HTTPS_PROXY` and `NO_PROXY`.
    Environment,
    Url(Proxy),
}

impl Kubeconfig {
    /// Reads the current context of a file that Rutter has written. It runs no program, and uses no
    /// proxy.
    ///
    /// # Errors
    /// If the file, or one that it names, is missing or invalid.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        Self::of_context(&KubeconfigFiles::named(path).select(None)?)
    }

    /// Reads the named or the current context of files that the user has chosen. As in client-go,
    /// `tokenFile` replaces `token`, and `exec` runs if there is no other credential.
    ///
    /// # Errors
    /// As `read`, or if the plug-in fails, or the user has an unsupported field.
    pub fn log_in(files: &KubeconfigFiles, context: Option<&str>) -> Result<Self, ConfigError> {
        let account = Path::new(SERVICE_ACCOUNT_DIR);
        if let Some(server) = service_address()
            && context.is_none()
            && files.are_absent()
            && account.exists()
        {
            return Ok(Self { proxy: ProxyChoice::Environment, ..Self::in_pod(&server, account)? });
        }

        let selected = files.select(context)?;
        let mut config = Self::of_context(&selected)?;
        let SelectedContext { cluster, user, .. } = selected;
        config.proxy = match &cluster.proxy_url {
            Some(url) => ProxyChoice::Url(Proxy::parse(url).ok_or(ConfigError::ProxyUrl)?),
            None => ProxyChoice::Environment,
        };
        if let Some(path) = user.token_file {
            config.renew_from(Source::TokenFile(path))?;
        } else if let Some(plugin) = user.exec
            && config.is_anonymous()
        {
            config.renew_from(Source::Plugin(plugin, config.describe(cluster)))?;
        }

        // Without `as`, the command would have more rights than the file intends.
        let needed: &[&str] =
            if config.is_anonymous() { &["as", "auth-provider", "username"] } else { &["as"] };
        match needed.iter().find(|field| user.unsupported.contains_key(**field)) {
            Some(field) => Err(ConfigError::Unsupported { files: files.to_string(), field }),
            None => Ok(config),
        }
    }

    /// Uses the ServiceAccount in the directory `account` at the server `host:port`.
    ///
    /// # Errors
    /// If the token or the CA cannot be read.
    pub fn in_pod(server: &str, account: &Path) -> Result<Self, ConfigError> {
        let namespace = rt::input::read_text(account.join("namespace"));
        let mut config = Self {
            server: format!("https://{server}"),
            namespace: namespace.as_deref().map_or("default", str::trim).to_owned(),
            authority: Some(read_pem("certificate-authority", &account.join("ca.crt"))?),
            ..Self::default()
        };
        config.renew_from(Source::TokenFile(account.join("token")))?;
        Ok(config)
    }

    /// The same server, with only this credential.
    #[must_use]
    pub fn with_token(self, token: String) -> Self {
        Self { certificate: None, key: None, token: Some(token), renewal: None, ..self }
    }

    fn of_context(selected: &SelectedContext) -> Result<Self, ConfigError> {
        let SelectedContext { context, cluster, user, .. } = selected;
        let pem = |field, data: &Option<String>, path: &Option<PathBuf>| match data {
            Some(data) => {
                let decoded = BASE64_STANDARD.decode(data.replace(['\r', '\n'], ""));
                decoded.map(Some).or(Err(ConfigError::NotBase64 { field }))
            }
            None => path.as_ref().map(|path| read_pem(field, path)).transpose(),
        };
        let extensions = cluster.extensions.clone().into_iter().flatten();
        Ok(Self {
            server: cluster.server.trim_end_matches('/').to_owned(),
            server_name: cluster.tls_server_name.clone(),
            extensions: extensions.map(|one| (one.name, one.extension)).collect(),
            namespace: context.namespace.as_deref().unwrap_or("default").to_owned(),
            authority: pem(
                "certificate-authority",
                &cluster.certificate_authority_data,
                &cluster.certificate_authority,
            )?,
            insecure: cluster.insecure_skip_tls_verify.unwrap_or(false),
            is_compression_disabled: cluster.disable_compression.unwrap_or(false),
            certificate: pem(
                "client-certificate",
                &user.client_certificate_data,
                &user.client_certificate,
            )?,
            key: pem("client-key", &user.client_key_data, &user.client_key)?,
            token: user.token.clone(),
            ..Self::default()
        })
    }

    fn is_anonymous(&self) -> bool {
        self.token.is_none() && self.certificate.is_none()
    }

    fn renew_from(&mut self, source: Source) -> Result<(), ConfigError> {
        let credential = source.fetch()?;
        self.token.clone_from(&credential.token);
        if let Some(identity) = credential.identity() {
            self.certificate = Some(identity.certificate.into());
            self.key = Some(identity.key.into());
        }
        self.renewal = Some(Renewal::new(source, credential));
        Ok(())
    }

    /// The description of the cluster that a credential plug-in may ask for.
    fn describe(&self, cluster: Cluster) -> Value {
        let authority = self.authority.as_ref().map(|pem| BASE64_STANDARD.encode(pem));
        json!({
            "server": self.server, "tls-server-name": self.server_name,
            "insecure-skip-tls-verify": self.insecure, "proxy-url": cluster.proxy_url,
            "certificate-authority-data": authority,
            "config": self.extensions.get("client.authentication.k8s.io/exec"),
        })
    }
}

/// `host:port` of the Service `kubernetes`; `None` outside of a pod.
#[must_use]
pub fn service_address() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let port = variable("KUBERNETES_SERVICE_PORT")?.parse().ok()?;
    Some(authority(&variable("KUBERNETES_SERVICE_HOST")?, port))
}

pub(crate) fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
