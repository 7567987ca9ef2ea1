//! Reads a kubeconfig as kubectl does: the current context's server, authority and client
//! certificate.
use crate::failure::Failure;
use base64::Engine as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The server and credentials of a context.
#[derive(Clone, Debug)]
pub(crate) struct Kubeconfig {
    /// `https://host:port`, without a trailing slash.
    pub(crate) server: String,
    pub(crate) namespace: String,
    /// PEM.
    pub(crate) authority: Option<Vec<u8>>,
    pub(crate) insecure: bool,
    /// PEM.
    pub(crate) certificate: Option<Vec<u8>>,
    /// PEM.
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) token: Option<String>,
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
    let name = file.get("current-context").cloned().unwrap_or_default();
    let context = named("contexts", &name, "context")
        .ok_or_else(|| bad(path, "it has no current context"))?;
    let part = |list: &str, member: &str| {
        context.get(member).and_then(|name| named(list, name, member)).unwrap_or_default()
    };
    let (cluster, user) = (part("clusters", "cluster"), part("users", "user"));
    let folder = path.parent().unwrap_or(Path::new(".")).to_owned();
    Ok(CurrentContext { name, context, cluster, user, folder })
}

/// Reads the current context of the file.
pub(crate) fn read(path: &Path) -> Result<Kubeconfig, Failure> {
    let CurrentContext { context, cluster, user, folder, .. } = current(path)?;
    let pem = |from: &Value, member: &str| -> Option<Vec<u8>> {
        if let Some(data) = from.get(format!("{member}-data")).and_then(Value::as_str) {
            return base64::engine::general_purpose::STANDARD.decode(data).ok();
        }
        std::fs::read(folder.join(from.get(member)?.as_str()?)).ok()
    };
    let server = cluster.get("server").and_then(Value::as_str);
    let server = server.ok_or_else(|| bad(path, "its current context has no server"))?;
    Ok(Kubeconfig {
        server: server.trim_end_matches('/').to_owned(),
        namespace: context.get("namespace").and_then(Value::as_str).unwrap_or("default").to_owned(),
        authority: pem(&cluster, "certificate-authority"),
        insecure: cluster.get("insecure-skip-tls-verify").and_then(Value::as_bool).unwrap_or(false),
        certificate: pem(&user, "client-certificate"),
        key: pem(&user, "client-key"),
        token: user.get("token").and_then(Value::as_str).map(str::to_owned),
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
        assert_eq!(read(&path).expect("the kubeconfig is valid").server, "https://h:1/asof/12");
    }
}
