//! Where the commands find kubeconfigs, and what a user can do about an invalid one.
use crate::failure::Failure;
use client::{ConfigError, PluginError};
pub use client::{Kubeconfig, KubeconfigFiles};
use std::io::ErrorKind::{FileTooLarge, InvalidData, PermissionDenied};
use std::path::{Path, PathBuf};

/// The files of `$KUBECONFIG`.
pub(crate) fn from_environment() -> Option<KubeconfigFiles> {
    KubeconfigFiles::from_list(&std::env::var_os("KUBECONFIG")?)
}

/// The file of `$KUBECONFIG` to which kubectl would write.
pub(crate) fn path_from_environment() -> Option<PathBuf> {
    from_environment().map(|files| files.first().to_owned())
}

/// `~/.kube/config`.
pub(crate) fn path_in_home() -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(".kube/config"))
}

/// Whether the current context's cluster has a name that Rutter generated.
pub(crate) fn is_rutter_context(path: &Path) -> bool {
    let current = KubeconfigFiles::named(path).select(None);
    current.is_ok_and(|current| current.cluster_name().starts_with("rutter-"))
}

/// Reads the current context of a file that Rutter has written. It runs no program.
pub fn read(path: &Path) -> Result<Kubeconfig, Failure> {
    Ok(Kubeconfig::read(path)?)
}

/// Reads the current context of files that the user has chosen, and gets its credentials.
pub fn log_in(files: &KubeconfigFiles) -> Result<Kubeconfig, Failure> {
    Ok(Kubeconfig::log_in(files, None)?)
}

/// Whether `rutter up` or a member writes this file.
pub(crate) fn is_generated(path: &Path) -> bool {
    ["up.lock", "identity.json"].iter().any(|name| path.with_file_name(name).exists())
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        let next = match &error {
            ConfigError::Unreadable { source, .. } if source.kind() == PermissionDenied => {
                "run the command with sudo, or see `rutter help kubeconfig`"
            }
            ConfigError::Unreadable { source, .. }
                if matches!(source.kind(), InvalidData | FileTooLarge) =>
            {
                "or select another kubeconfig with --kubeconfig"
            }
            ConfigError::Malformed { .. } => "correct the file",
            ConfigError::Unreadable { .. } => {
                "start a cluster with `rutter up`, or select one with --dir or --kubeconfig"
            }
            ConfigError::UnknownContext { .. } => {
                "`kubectl config get-contexts` lists the contexts"
            }
            ConfigError::NamedFile { field, .. } => &format!("correct {field} in the kubeconfig"),
            ConfigError::Unsupported { .. } => {
                "use a context with only a certificate, a token, a tokenFile or exec"
            }
            ConfigError::ServerUrl => "fix the server URL in the kubeconfig",
            ConfigError::ProxyUrl => "correct or remove it",
            ConfigError::Tls(_) => "run `rutter up` to write a new kubeconfig",
            ConfigError::Plugin { source, .. } => match source {
                PluginError::Version => "set exec.apiVersion to client.authentication.k8s.io/v1",
                PluginError::NoTerminal => "run the command in one",
                PluginError::Start { install_hint: Some(hint), .. } => hint,
                PluginError::Start { .. } => "install it, or correct exec.command",
                _ => "check it with `kubectl auth whoami`",
            },
            _ => "use a kubeconfig with a current context, such as the one that `rutter up` writes",
        };
        Self::new(&error, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn the_current_context_is_read_and_invalid_files_are_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("config");
        let text = "apiVersion: v1\nkind: Config\ncurrent-context: here\ncontexts:\n- name: \
            here\n  context: {cluster: c, user: u}\n\
            clusters:\n- name: c\n  cluster: {server: 'https://127.0.0.1:6443/', \
            certificate-authority-data: aGk=}\nusers:\n- name: u\n  user: {token: t}\n";
        std::fs::write(&path, text).expect("writes");
        let read_back = read(&path).expect("reads");
        assert_eq!(read_back.server, "https://127.0.0.1:6443");
        assert_eq!(read_back.authority.as_deref(), Some(&b"hi"[..]));
        assert_eq!(read_back.token.as_deref(), Some("t"));
        for bad in ["", "{", "- a", "current-context: x"] {
            std::fs::write(&path, bad).expect("writes");
            assert!(read(&path).is_err(), "{bad}");
        }
    }

    #[test]
    fn credentials_come_from_a_token_file_or_a_plug_in() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("config");
        std::fs::write(dir.path().join("token"), "from-file\n").expect("writes");
        let version = "client.authentication.k8s.io/v1";
        let plug_in = |script: &str, status: Value| {
            let answer = json!({"apiVersion": version, "kind": "ExecCredential", "status": status});
            json!({"exec": {
                "apiVersion": version, "command": "sh", "args": ["-c", script],
                "env": [{"name": "ANSWER", "value": answer.to_string()}],
                "interactiveMode": "Never", "provideClusterInfo": true,
            }})
        };
        let answer = r#"echo "$KUBERNETES_EXEC_INFO" | grep -q https://h && echo "$ANSWER""#;
        let missing = json!({"apiVersion": version, "command": "./none", "installHint": "get it"});
        for (user, expected) in [
            (json!({"token": "old", "tokenFile": "token"}), Ok("from-file")),
            (json!({"tokenFile": "none"}), Err("correct tokenFile")),
            (json!({"client-key": "none"}), Err("correct client-key")),
            (plug_in(answer, json!({"token": "from-plug-in"})), Ok("from-plug-in")),
            (plug_in(answer, json!({"clientCertificateData": "c", "clientKeyData": "k"})), Ok("k")),
            (plug_in(answer, json!({"clientKeyData": "k"})), Err("neither a token nor")),
            (plug_in("echo text", Value::Null), Err("not an ExecCredential")),
            (plug_in("exit 3", Value::Null), Err("exit status: 3")),
            (json!({"exec": missing}), Err("get it")),
            (json!({"exec": missing, "token": "static"}), Ok("static")),
            (json!({"auth-provider": {"name": "oidc"}}), Err("not supported")),
        ] {
            let file = json!({
                "current-context": "x", "users": [{"name": "u", "user": user}],
                "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
                "clusters": [{"name": "c", "cluster": {"server": "https://h"}}],
            });
            std::fs::write(&path, file.to_string()).expect("writes");
            match (log_in(&KubeconfigFiles::named(&path)), expected) {
                (Ok(config), Ok(secret)) => {
                    assert_eq!(config.token.map(Vec::from).or(config.key), Some(secret.into()));
                }
                (Err(failure), Err(part)) => {
                    assert!(failure.to_string().contains(part), "{failure}")
                }
                (found, _) => panic!("{user}: {found:?}"),
            }
        }
    }
}
