//! Runs the credential plug-in of a kubeconfig (client-go's `exec`, with the ExecCredential of
//! `client.authentication.k8s.io`).
use crate::error::{ConfigError, PluginError};
use api::codec::yaml;
use https::Identity;
use model::redaction::REDACTED;
use rt::input::FILE_BYTES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const VERSIONS: [&str; 2] =
    ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"];
const KIND: &str = "ExecCredential";

/// The field `exec` of a user.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Plugin {
    pub command: PathBuf,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    api_version: String,
    install_hint: Option<String>,
    provide_cluster_info: bool,
    interactive_mode: InteractiveMode,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Variable {
    name: String,
    value: String,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
enum InteractiveMode {
    Never,
    #[default]
    IfAvailable,
    Always,
}

/// A token, or a certificate and its key in PEM, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Credential {
    pub token: Option<String>,
    pub client_certificate_data: Option<String>,
    pub client_key_data: Option<String>,
    pub expiration_timestamp: Option<String>,
}

impl Credential {
    pub(crate) fn identity(&self) -> Option<Identity<'_>> {
        let certificate = self.client_certificate_data.as_ref()?.as_bytes();
        Some(Identity { certificate, key: self.client_key_data.as_ref()?.as_bytes() })
    }

    /// A malformed time counts as expired.
    pub(crate) fn has_expired(&self) -> bool {
        let Some(text) = &self.expiration_timestamp else { return false };
        text.parse().map_or(0, jiff::Timestamp::as_millisecond) <= rt::wall().0.cast_signed()
    }
}

impl Plugin {
    /// Adds the program's name to the error of a run.
    pub(crate) fn fail(&self, source: PluginError) -> ConfigError {
        // A whole command line, with its passwords, may stand in the place of the program.
        let command = self.command.to_string_lossy();
        let program = match command.split_once(char::is_whitespace) {
            Some((program, _)) if !self.command.exists() => format!("{program} {REDACTED}").into(),
            _ => self.command.clone(),
        };
        ConfigError::Plugin { program, source }
    }

    /// Runs the program to its end. It may ask for `cluster`.
    pub(crate) fn run(&self, cluster: &Value) -> Result<Credential, PluginError> {
        let version = self.api_version.as_str();
        if !VERSIONS.contains(&version) {
            return Err(PluginError::Version);
        }
        let interactive = match (&self.interactive_mode, std::io::stdin().is_terminal()) {
            (InteractiveMode::Never, _) => false,
            (InteractiveMode::Always, false) => return Err(PluginError::NoTerminal),
            (_, is_terminal) => is_terminal,
        };

        let mut request =
            json!({"apiVersion": version, "kind": KIND, "spec": {"interactive": interactive}});
        if self.provide_cluster_info {
            request["spec"]["cluster"] = cluster.clone();
        }
        let mut command = Command::new(&self.command);
        command
            .args(self.args.iter().flatten())
            .envs(self.env.iter().flatten().map(|variable| (&variable.name, &variable.value)))
            .env("KUBERNETES_EXEC_INFO", request.to_string())
            .stdin(if interactive { Stdio::inherit() } else { Stdio::null() });
        let install_hint = self.install_hint.clone();
        let (status, output) = rt::input::read_output(&mut command, FILE_BYTES_MAX)
            .map_err(|source| PluginError::Start { source: source.into(), install_hint })?
            .ok_or(PluginError::TooLarge)?;
        if !status.success() {
            return Err(PluginError::Exit(status));
        }

        // client-go takes YAML too.
        let text = model::text::decode(&output).or(Err(PluginError::Malformed))?;
        let mut answer = yaml::parse_file(&text).or(Err(PluginError::Malformed))?.value;
        if answer["kind"] != KIND || answer["apiVersion"] != version {
            return Err(PluginError::Malformed);
        }
        remove_unset(&mut answer);
        match Credential::deserialize(&answer["status"]) {
            Ok(found) if found.token.is_some() || found.identity().is_some() => Ok(found),
            _ => Err(PluginError::NoCredential),
        }
    }
}

/// Go does not tell a missing field from null or an empty string. Extensions stay as they are.
pub(crate) fn remove_unset(document: &mut Value) {
    let mut pending = vec![document];
    while let Some(value) = pending.pop() {
        match value {
            Value::Array(items) => {
                // An item that was commented out except for its dash.
                items.retain(|item| !item.is_null());
                pending.extend(items);
            }
            Value::Object(fields) => {
                fields.retain(|_, value| !value.is_null() && value != "");
                if let Some(Value::Array(words)) = fields.get_mut("args") {
                    // Their positions count, so a null stays, as an empty word.
                    for word in words.iter_mut().filter(|word| word.is_null()) {
                        *word = "".into();
                    }
                }
                let known = fields.iter_mut().filter(|(name, _)| *name != "extension");
                pending.extend(known.map(|(_, value)| value));
            }
            _ => {}
        }
    }
}
