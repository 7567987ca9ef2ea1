//! The flags that name a member's cloud provider, and those of the provider `local`.
use crate::failure::Failure;
use cloud::grpc::{CloudEndpoint, TlsFiles};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct CloudFlags {
    /// Cloud provider that serves rutter.cloud.v1: unix:PATH, or https://HOST:PORT with mutual TLS.
    /// Give it to every member.
    #[arg(long, value_name = "ENDPOINT")]
    cloud: Option<String>,
    /// CAs that sign the cloud provider's certificate.
    #[arg(long, value_name = "FILE", requires_all = ["cloud", "cloud_cert_file"])]
    cloud_ca_file: Option<PathBuf>,
    /// Client certificate for the cloud provider.
    #[arg(long, value_name = "FILE", requires = "cloud_key_file")]
    cloud_cert_file: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long, value_name = "FILE", requires = "cloud_ca_file")]
    cloud_key_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct GroupFlags {
    /// How many machines the cluster may add in each zone of the local cloud.
    #[arg(long, value_name = "COUNT", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=25))]
    pub(crate) group_nodes_max: u32,
    /// For how long such a machine is idle before the cluster removes it.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) group_idle_seconds: u32,
}

impl CloudFlags {
    pub(crate) fn endpoint(&self) -> Result<Option<CloudEndpoint>, Failure> {
        let Some(text) = &self.cloud else { return Ok(None) };
        CloudEndpoint::parse(text, self.files()).map(Some).ok_or_else(|| {
            Failure::new(
                format!("--cloud {text}: invalid endpoint"),
                "use unix:PATH alone, or https://HOST:PORT with --cloud-ca-file, \
                 --cloud-cert-file and --cloud-key-file",
            )
        })
    }

    fn files(&self) -> Option<TlsFiles> {
        Some(TlsFiles {
            authority: self.cloud_ca_file.clone()?,
            certificate: self.cloud_cert_file.clone()?,
            key: self.cloud_key_file.clone()?,
        })
    }
}

impl GroupFlags {
    /// The same flags for a child process.
    pub(crate) fn arguments(self) -> [String; 2] {
        [
            format!("--group-nodes-max={}", self.group_nodes_max),
            format!("--group-idle-seconds={}", self.group_idle_seconds),
        ]
    }
}
