//! Reads a kubeconfig as kubectl does: the current context's server, authority and
//! credentials.
// The integration tests include this file by its path, which changes where modules are looked up.
#[path = "kubeconfig/exec.rs"]
mod exec;

use crate::failure::Failure;
use base64::Engine as _;
use exec::{Credential, text};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The server and credentials of a context.
#[derive(Clone, Debug)]
pub struct Kubeconfig {
    /// `https://host:port`, without a trailing slash.
    pub server: String,
    /// The name in the server's certificate, if it is not the host of `server`.
    pub server_name: Option<String>,
    /// `host:port` of all members, if a member has written the file.
    pub members: Vec<String>,
    pub namespace: String,
    /// PEM.
    pub authority: Option<Vec<u8>>,
    pub insecure: bool,
    /// PEM.
    pub certificate: Option<Vec<u8>>,
    /// PEM.
    pub key: Option<Vec<u8>>,
    pub token: Option<String>,
}

/// The first file of `$KUBECONFIG`.
pub(crate) fn path_from_environment() -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("KUBECONFIG")?)
        .find(|path| !path.as_os_str().is_empty())
}

/// `~/.kube/config`.
pub(crate) fn path_in_home() -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(".kube/config"))
}

/// Whether the current context's cluster has a name that Rutter generated.
pub(crate) fn is_rutter_context(path: &Path) -> bool {
    current(path).is_ok_and(|current| {
        current.context["cluster"].as_str().is_some_and(|name| name.starts_with("rutter-"))
    })
}

/// `None` if the file is unreadable or has no current context.
pub(crate) fn current_context_name(path: &Path) -> Option<String> {
    current(path).ok()?.name.as_str().map(str::to_owned)
}

/// A field of any user in the file that makes a client run a program or send another file. An
/// unreadable file has none.
pub(crate) fn external_credential(path: &Path) -> Option<&'static str> {
    let file: Value = serde_saphyr::from_str(&std::fs::read_to_string(path).ok()?).ok()?;
    let users = file["users"].as_array()?;
    let is_set = |field: &&str| users.iter().any(|user| !user["user"][*field].is_null());
    ["exec", "auth-provider", "tokenFile"].into_iter().find(is_set)
}

/// The current context of a file, with its cluster and user.
struct CurrentContext {
    name: Value,
    context: Value,
    cluster: Value,
    user: Value,
    /// The base of relative paths.
    folder: PathBuf,
}

fn bad(path: &Path, error: &str) -> Failure {
    Failure::new(
        format!("{}: {error}", path.display()),
        "use a kubeconfig with a current context, such as the one that `rutter up` writes",
    )
}

fn current(path: &Path) -> Result<CurrentContext, Failure> {
    select(path, None)
}

/// Reads the context `chosen`, or else the current one.
fn select(path: &Path, chosen: Option<&str>) -> Result<CurrentContext, Failure> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        let next = match error.kind() {
            std::io::ErrorKind::PermissionDenied => {
                "run the command with sudo, or see `rutter help kubeconfig`"
            }
            _ => "start a cluster with `rutter up`, or select one with --dir or --kubeconfig",
        };
        Failure::new(format!("{}: {error}", path.display()), next)
    })?;
    let file: Value = serde_saphyr::from_str(&text)
        .map_err(|error| bad(path, &format!("not a kubeconfig ({error})")))?;
    let named = |list: &str, name: &Value, part: &str| -> Option<Value> {
        let entries = file.get(list)?.as_array()?;
        entries
            .iter()
            .find(|entry| entry.get("name") == Some(name))
            .and_then(|entry| entry.get(part))
            .cloned()
    };
    let name = chosen.map(Value::from).or_else(|| file.get("current-context").cloned());
    let name = name.unwrap_or_default();
    let context = named("contexts", &name, "context").ok_or_else(|| match chosen {
        Some(chosen) => Failure::new(
            format!("{} has no context {chosen:?}", path.display()),
            "`kubectl config get-contexts` lists the contexts",
        ),
        None => bad(path, "it has no current context"),
    })?;
    let part = |list: &str, member: &str| {
        context.get(member).and_then(|name| named(list, name, member)).unwrap_or_default()
    };
    let (cluster, user) = (part("clusters", "cluster"), part("users", "user"));
    let folder = path.parent().unwrap_or(Path::new(".")).to_owned();
    Ok(CurrentContext { name, context, cluster, user, folder })
}

/// Reads the current context of a file that Rutter has written. It runs no program.
pub fn read(path: &Path) -> Result<Kubeconfig, Failure> {
    parse(path, &current(path)?)
}

/// Reads the current context of a file that the user has chosen, and gets its credentials as
/// client-go does: `tokenFile` replaces `token`, and `exec` runs if there is no other credential.
pub fn log_in(path: &Path) -> Result<Kubeconfig, Failure> {
    log_in_to(path, None)
}

/// As `log_in`, for the named context if there is one.
pub(crate) fn log_in_to(path: &Path, context: Option<&str>) -> Result<Kubeconfig, Failure> {
    let current = select(path, context)?;
    let (mut config, user) = (parse(path, &current)?, &current.user);
    if let Some(file) = text(user, "tokenFile") {
        let token = read_file(path, "tokenFile", &current.folder.join(file))?;
        config.token = Some(String::from_utf8_lossy(&token).trim().to_owned());
    }
    if config.token.is_none() && config.certificate.is_none() && user["exec"].is_object() {
        let cluster = cluster_info(&current.cluster, &config);
        let Credential { token, certificate, key } =
            exec::run(&user["exec"], &current.folder, cluster)?;
        config = Kubeconfig { token, certificate, key, ..config };
    }

    // Without `as`, the command would have more rights than the file intends.
    let anonymous = config.token.is_none() && config.certificate.is_none();
    let unsupported: &[&str] =
        if anonymous { &["as", "auth-provider", "username"] } else { &["as"] };
    match unsupported.iter().find(|field| !user[**field].is_null()) {
        None => Ok(config),
        Some(field) => Err(Failure::new(
            format!("{}: the user's field {field} is not supported", path.display()),
            "use a context with only a certificate, a token, a tokenFile or exec",
        )),
    }
}

fn parse(path: &Path, current: &CurrentContext) -> Result<Kubeconfig, Failure> {
    let CurrentContext { context, cluster, user, folder, .. } = current;
    let pem = |from: &Value, field: &str| -> Result<Option<Vec<u8>>, Failure> {
        let Some(data) = text(from, &format!("{field}-data")) else {
            return text(from, field)
                .map(|file| read_file(path, field, &folder.join(file)))
                .transpose();
        };
        let decoded = base64::engine::general_purpose::STANDARD.decode(data);
        decoded.map(Some).map_err(|_| bad(path, &format!("{field}-data is not base64")))
    };
    let server =
        text(cluster, "server").ok_or_else(|| bad(path, "its current context has no server"))?;
    let members = extension(cluster, control::kubeconfig::MEMBERS)["addresses"].clone();
    Ok(Kubeconfig {
        members: serde_json::from_value(members).unwrap_or_default(),
        server: server.trim_end_matches('/').to_owned(),
        server_name: text(cluster, "tls-server-name").map(str::to_owned),
        namespace: text(context, "namespace").unwrap_or("default").to_owned(),
        authority: pem(cluster, "certificate-authority")?,
        insecure: cluster["insecure-skip-tls-verify"] == true,
        certificate: pem(user, "client-certificate")?,
        key: pem(user, "client-key")?,
        token: text(user, "token").map(str::to_owned),
    })
}

/// The description of the cluster that a credential plug-in may ask for.
fn cluster_info(cluster: &Value, config: &Kubeconfig) -> Value {
    const EXTENSION: &str = "client.authentication.k8s.io/exec";
    let base64 = |pem| base64::engine::general_purpose::STANDARD.encode(pem);
    json!({
        "server": config.server, "tls-server-name": config.server_name,
        "insecure-skip-tls-verify": config.insecure,
        "certificate-authority-data": config.authority.as_ref().map(base64),
        "config": extension(cluster, EXTENSION),
    })
}

fn extension<'a>(cluster: &'a Value, name: &str) -> &'a Value {
    let mut all = cluster["extensions"].as_array().into_iter().flatten();
    all.find(|one| one["name"] == name).map_or(&Value::Null, |one| &one["extension"])
}

/// Whether `rutter up` or a member writes this file.
pub(crate) fn is_generated(path: &Path) -> bool {
    ["up.lock", "identity.json"].iter().any(|name| path.with_file_name(name).exists())
}

/// Reads the file that `field` of the kubeconfig at `path` names.
fn read_file(path: &Path, field: &str, file: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(file).map_err(|error| {
        Failure::new(
            format!("cannot read {}: {error}", file.display()),
            format!("correct {field} in {}", path.display()),
        )
    })
}

/// The server URL without any `/asof/` suffix.
pub(crate) fn without_as_of(server: &str) -> &str {
    server.split("/asof/").next().unwrap_or(server).trim_end_matches('/')
}

/// Extracts the current context and points its server at `/asof/<revision>`.
pub(crate) fn as_of(path: &Path, revision: &str) -> Result<Value, Failure> {
    let mut config = extract(path)?;
    let server = &mut config["clusters"][0]["cluster"]["server"];
    *server =
        format!("{}/asof/{revision}", without_as_of(server.as_str().unwrap_or_default())).into();
    Ok(config)
}

/// The current context of the file as a kubeconfig of its own, with absolute paths: one cluster,
/// one user, one context.
pub(crate) fn extract(path: &Path) -> Result<Value, Failure> {
    let CurrentContext { name, context, mut cluster, mut user, folder } = current(path)?;
    if !cluster["server"].is_string() {
        return Err(bad(path, "its current context has no server"));
    }
    let absolute = |value: Option<&mut Value>| {
        let Some(value) = value else { return };
        if let Some(file) = value.as_str().filter(|file| !file.is_empty())
            && let Ok(file) = std::path::absolute(folder.join(file))
        {
            *value = file.display().to_string().into();
        }
    };
    absolute(cluster.get_mut("certificate-authority"));
    for member in ["client-certificate", "client-key", "tokenFile"] {
        absolute(user.get_mut(member));
    }
    // A command without a slash is looked up in PATH.
    let program = user.pointer_mut("/exec/command");
    absolute(
        program.filter(|program| program.as_str().is_some_and(|program| program.contains('/'))),
    );
    Ok(json!({"apiVersion": "v1", "kind": "Config", "current-context": name,
        "clusters": [{"name": context["cluster"], "cluster": cluster}],
        "users": [{"name": context["user"], "user": user}],
        "contexts": [{"name": name, "context": context}]}))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            match (log_in(&path), expected) {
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

    #[test]
    fn an_asof_kubeconfig_keeps_the_files_of_its_context() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("config");
        let text = "current-context: here\ncontexts:\n- name: here\n  context: {cluster: c, user: \
            u, namespace: shop}\n- name: other\n  context: {}\n\
            clusters:\n- name: c\n  cluster: {server: 'https://h:1/asof/7', certificate-authority: \
            ca.pem}\n\
            users:\n- name: u\n  user: {exec: {command: ./login}, client-key: /k.pem}\n";
        std::fs::write(&path, text).expect("writes");
        let moved = as_of(&path, "12").expect("a kubeconfig");
        let at = |pointer: &str| {
            moved.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        let here = |name: &str| dir.path().join(name).display().to_string();
        assert_eq!(at("/clusters/0/cluster/server"), "https://h:1/asof/12");
        assert_eq!(at("/clusters/0/cluster/certificate-authority"), here("ca.pem"));
        assert_eq!(
            (at("/users/0/user/client-key"), at("/users/0/user/exec/command")),
            ("/k.pem".into(), here("login"))
        );
        assert_eq!(
            (at("/contexts/0/context/namespace"), moved["contexts"].as_array().map(Vec::len)),
            ("shop".into(), Some(1))
        );
        std::fs::write(&path, moved.to_string()).expect("writes");
        assert_eq!(as_of(&path, "12").expect("the kubeconfig is valid"), moved);
    }
}
