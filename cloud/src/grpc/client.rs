//! The client of a provider. It connects for each call, so a provider may start late, restart or
//! move, and renewed certificates are used at once. The caller limits the time.
use super::calls::{self, ClusterRequest, Deleted, InstanceList, LoadBalancerList};
use super::status::{error_of, failed};
use crate::limits::CLOUD_GRPC_BYTES_MAX;
use crate::messages::{Cloud, Instance, LoadBalancer, LoadBalancerSpec, NewInstance};
use crate::provider::{CloudError, CloudProvider, Reply};
use grpc::{Client, Message};
use https::{Identity, Tls, Trust};
use hyper::http::uri::Authority;
use std::path::{Path, PathBuf};

const HTTPS_PORT: u16 = 443;

/// Where a provider listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloudEndpoint {
    Unix(PathBuf),
    /// TCP with mutual TLS.
    Tls(Authority, TlsFiles),
}

/// The PEM files of mutual TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CAs that sign the provider's certificate.
    pub authority: PathBuf,
    /// The member's certificate.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// A provider in another process.
pub struct GrpcCloud(CloudEndpoint);

impl CloudEndpoint {
    /// Parses `unix:PATH`, or `https://HOST:PORT` with its files. Returns `None` for anything else.
    #[must_use]
    pub fn parse(text: &str, files: Option<TlsFiles>) -> Option<Self> {
        let Some(files) = files else {
            let path = text.strip_prefix("unix://").or_else(|| text.strip_prefix("unix:"));
            return path.filter(|path| !path.is_empty()).map(|path| Self::Unix(path.into()));
        };
        let server = text.strip_prefix("https://")?.trim_end_matches('/');
        Some(Self::Tls(server.parse().ok()?, files))
    }
}

impl TlsFiles {
    fn read(&self) -> Result<Tls, CloudError> {
        let read = |path: &Path| {
            rt::input::read_pem(path).map_err(|error| failed(&path.display().to_string(), &error))
        };
        let identity = Identity { certificate: &read(&self.certificate)?, key: &read(&self.key)? };
        let tls = Tls::new(Trust::Authorities(&read(&self.authority)?), Some(identity));
        Ok(tls.map_err(|error| failed("invalid TLS files", &error))?.with_protocol("h2"))
    }
}

impl GrpcCloud {
    /// Returns a client. It does not connect yet.
    ///
    /// # Errors
    /// If the files for TLS are missing or invalid.
    pub fn new(endpoint: CloudEndpoint) -> Result<Self, CloudError> {
        if let CloudEndpoint::Tls(_, files) = &endpoint {
            files.read()?;
        }
        Ok(Self(endpoint))
    }

    async fn call<R>(&self, method: &str, request: impl Message) -> Result<R, CloudError>
    where
        R: Message + Default,
    {
        let mut client = self.connect().await?;
        client.answer_bytes_max = CLOUD_GRPC_BYTES_MAX;
        client.call(&format!("{}{method}", calls::SERVICE), &request).await.map_err(error_of)
    }

    async fn connect(&self) -> Result<Client, CloudError> {
        let (server, tls) = match &self.0 {
            CloudEndpoint::Unix(path) => return Ok(Client::unix(path)),
            CloudEndpoint::Tls(server, files) => (server, files.read()?),
        };
        let host = server.host().trim_matches(['[', ']']);
        let stream = https::dial(host, server.port_u16().unwrap_or(HTTPS_PORT), Some(&tls)).await;
        let stream =
            stream.map_err(|error| failed(&format!("cannot connect to {server}"), &error))?;
        let origin = format!("https://{server}").parse().expect("the server is an authority");
        Ok(Client::over(stream, origin))
    }
}

impl CloudProvider for GrpcCloud {
    fn describe<'a>(&'a self, cluster: &'a str) -> Reply<'a, Cloud> {
        Box::pin(self.call(calls::DESCRIBE, ClusterRequest { cluster: cluster.into() }))
    }

    fn list_instances<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<Instance>> {
        let call = self.call(calls::LIST_INSTANCES, ClusterRequest { cluster: cluster.into() });
        Box::pin(async { call.await.map(|list: InstanceList| list.instances) })
    }

    fn create_instance<'a>(&'a self, cluster: &'a str, new: NewInstance) -> Reply<'a, Instance> {
        let request = calls::CreateInstanceRequest { cluster: cluster.into(), instance: Some(new) };
        Box::pin(self.call(calls::CREATE_INSTANCE, request))
    }

    fn delete_instance<'a>(&'a self, cluster: &'a str, id: &'a str) -> Reply<'a, ()> {
        let request = calls::DeleteInstanceRequest { cluster: cluster.into(), id: id.into() };
        Box::pin(async { self.call(calls::DELETE_INSTANCE, request).await.map(|Deleted {}| ()) })
    }

    fn list_load_balancers<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<LoadBalancer>> {
        let request = ClusterRequest { cluster: cluster.into() };
        let call = self.call(calls::LIST_LOAD_BALANCERS, request);
        Box::pin(async { call.await.map(|list: LoadBalancerList| list.load_balancers) })
    }

    fn ensure_load_balancer<'a>(
        &'a self,
        cluster: &'a str,
        spec: LoadBalancerSpec,
    ) -> Reply<'a, LoadBalancer> {
        let cluster = cluster.into();
        let request = calls::EnsureLoadBalancerRequest { cluster, spec: Some(spec) };
        Box::pin(self.call(calls::ENSURE_LOAD_BALANCER, request))
    }

    fn delete_load_balancer<'a>(&'a self, cluster: &'a str, service_uid: &'a str) -> Reply<'a, ()> {
        let request = calls::DeleteLoadBalancerRequest {
            cluster: cluster.into(),
            service_uid: service_uid.into(),
        };
        let call = self.call(calls::DELETE_LOAD_BALANCER, request);
        Box::pin(async { call.await.map(|Deleted {}| ()) })
    }
}
