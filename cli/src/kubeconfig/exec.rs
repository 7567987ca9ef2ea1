//! Runs the credential plug-in of a kubeconfig (client-go's `exec`, with the ExecCredential of
//! `client.authentication.k8s.io`).
use crate::failure::Failure;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::{Command, Stdio};

const VERSIONS: [&str; 2] =
    ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"];
const KIND: &str = "ExecCredential";

/// A token, or a certificate and its key in PEM, or both.
pub(super) struct Credential {
    pub(super) token: Option<String>,
    pub(super) certificate: Option<Vec<u8>>,
    pub(super) key: Option<Vec<u8>>,
}

/// Runs the plug-in `exec` of a kubeconfig in `folder`. The plug-in may ask for `cluster`.
pub(super) fn run(exec: &Value, folder: &Path, cluster: Value) -> Result<Credential, Failure> {
    let program = text(exec, "command").unwrap_or_default();
    let failure = |what: &str, next: &str| {
        Failure::new(format!("the credential plug-in {program:?} {what}"), next)
    };
    let Some(version) = text(exec, "apiVersion").filter(|version| VERSIONS.contains(version))
    else {
        let next = format!("set exec.apiVersion in the kubeconfig to {}", VERSIONS[0]);
        return Err(failure("has an unknown apiVersion", &next));
    };
    let interactive = exec["interactiveMode"] != "Never" && std::io::stdin().is_terminal();
    if exec["interactiveMode"] == "Always" && !interactive {
        return Err(failure("needs a terminal", "run the command in one"));
    }

    let mut request =
        json!({"apiVersion": version, "kind": KIND, "spec": {"interactive": interactive}});
    if exec["provideClusterInfo"] == true {
        request["spec"]["cluster"] = cluster;
    }
    let output = command(exec, folder, program)
        .env("KUBERNETES_EXEC_INFO", request.to_string())
        .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
        .stderr(Stdio::inherit())
        .output();
    let output = output.map_err(|error| {
        let next = text(exec, "installHint").unwrap_or("install it, or correct exec.command");
        failure(&format!("cannot be run: {error}"), next)
    })?;

    let next = "check it with `kubectl auth whoami`";
    if !output.status.success() {
        return Err(failure(&format!("failed with {}", output.status), next));
    }
    // The parser's message could quote a secret.
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    if answer["kind"] != KIND || answer["apiVersion"] != version {
        return Err(failure(&format!("printed text that is not an {KIND} of {version}"), next));
    }
    let status = &answer["status"];
    let token = text(status, "token").map(str::to_owned);
    let certificate = text(status, "clientCertificateData").map(Vec::from);
    let key = text(status, "clientKeyData").map(Vec::from);
    if token.is_none() && (certificate.is_none() || key.is_none()) {
        return Err(failure("returned neither a token nor a certificate with its key", next));
    }
    Ok(Credential { token, certificate, key })
}

/// A program with a slash is relative to the kubeconfig, and any other is looked up in PATH.
fn command(exec: &Value, folder: &Path, program: &str) -> Command {
    let path = if program.contains('/') { folder.join(program) } else { program.into() };
    let list = |field: &str| exec[field].as_array().into_iter().flatten();
    let mut command = Command::new(path);
    for argument in list("args") {
        command.arg(argument.as_str().map_or_else(|| argument.to_string(), str::to_owned));
    }
    for variable in list("env") {
        if let Some(name) = text(variable, "name") {
            command.env(name, text(variable, "value").unwrap_or_default());
        }
    }
    command
}

/// A string field that is not empty.
pub(super) fn text<'a>(value: &'a Value, field: &str) -> Option<&'a str> {
    value[field].as_str().filter(|text| !text.is_empty())
}
