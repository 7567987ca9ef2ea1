//! The flags for authenticators and encryption, with kube-apiserver's names and file formats.
use std::path::PathBuf;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct AuthenticationFlags {
    /// AuthenticationConfiguration that lists the trusted OpenID Connect issuers.
    #[arg(long, value_name = "FILE")]
    pub(crate) authentication_config: Option<PathBuf>,
    /// Kubeconfig of a webhook that checks bearer tokens which no other authenticator accepts.
    #[arg(long, value_name = "FILE")]
    pub(crate) authentication_token_webhook_config_file: Option<PathBuf>,
    /// EncryptionConfiguration with the keys for Secrets, instead of keys that the members make.
    #[arg(long, value_name = "FILE")]
    pub(crate) encryption_provider_config: Option<PathBuf>,
}

impl AuthenticationFlags {
    /// The same flags for a child process, which has the same working directory.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let flags = [
            ("--authentication-config", &self.authentication_config),
            ("--encryption-provider-config", &self.encryption_provider_config),
            (
                "--authentication-token-webhook-config-file",
                &self.authentication_token_webhook_config_file,
            ),
        ];
        let present = flags.into_iter().filter_map(|(flag, path)| Some((flag, path.as_ref()?)));
        present.flat_map(|(flag, path)| [flag.to_owned(), path.display().to_string()]).collect()
    }
}
