//! `rutter up --local-registry`: serves the registry, and announces it in the ConfigMap that Tilt
//! and other tools read (KEP-1755).
use super::listeners::{Surroundings, next_local_connection};
use crate::client::ApiClient;
use crate::failure::Failure;
use crate::flags::scope::refusal;
use crate::named::slot::REGISTRY_OFFSET;
use hyper::Method;
use node_linux::image::local_registry::LocalRegistry;
use serde_json::json;
use std::path::Path;

const DIR: &str = "registry";
const NAME: &str = "local-registry-hosting";
const PATH: &str = "/api/v1/namespaces/kube-public/configmaps/local-registry-hosting";

#[derive(Debug, clap::Args)]
pub(super) struct RegistryFlags {
    /// Run a registry for this cluster on localhost, at the API port plus 50.
    #[arg(long)]
    local_registry: bool,
    /// The images that this registry keeps. A push removes those that were used longest ago.
    #[arg(long, value_name = "GIB", default_value_t = 5, requires = "local_registry")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    local_registry_gib: u32,
}

impl RegistryFlags {
    /// The registry's name in the names of images, if there is one.
    pub(super) fn host(&self, api_port: u16) -> Option<String> {
        self.local_registry.then(|| format!("localhost:{}", api_port + REGISTRY_OFFSET))
    }

    /// The flags that let a node pull from it.
    pub(super) fn node_arguments(&self, api_port: u16) -> Vec<String> {
        let Some(host) = self.host(api_port) else { return Vec::new() };
        let numeric = host.replace("localhost", "127.0.0.1");
        Vec::from([host, numeric].map(|host| format!("--registry={host}=http://{host}")))
    }

    /// Serves the registry until the process ends.
    pub(super) async fn start(&self, dir: &Path, api_port: u16) -> Result<(), Failure> {
        if !self.local_registry {
            return Ok(());
        }
        let listener = Surroundings::detect().listen(api_port + REGISTRY_OFFSET).await?;
        let dir = dir.join(DIR);
        let registry = LocalRegistry::open(&dir, u64::from(self.local_registry_gib) << 30);
        let registry = registry.map_err(|error| {
            Failure::new(error, format!("correct that, or remove {} and push again", dir.display()))
        })?;
        rt::spawn("registry", async move {
            loop {
                registry.serve(next_local_connection(&listener).await);
            }
        });
        Ok(())
    }

    /// Writes the ConfigMap. If only an earlier start had the registry, it is deleted.
    pub(super) async fn announce(
        &self,
        dir: &Path,
        api_port: u16,
        target: &ApiClient,
    ) -> Result<(), Failure> {
        if !dir.join(DIR).exists() {
            return Ok(());
        }
        let mut connection = target.connect().await?;
        let answer = match self.host(api_port) {
            Some(host) => {
                let object = json!({
                    "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME},
                    "data": {"localRegistryHosting.v1": format!("host: \"{host}\"\n")},
                });
                let path = format!("{PATH}?fieldManager=rutter-up&force=true");
                let body = Some(object.to_string().into());
                connection
                    .call_with(Method::PATCH, &path, body, "application/apply-patch+yaml")
                    .await?
            }
            None => connection.call(Method::DELETE, PATH, None).await?,
        };
        match answer {
            (..300, _) => Ok(()),
            (404, _) if !self.local_registry => Ok(()),
            (status, body) => Err(refusal(status, &body)),
        }
    }
}
