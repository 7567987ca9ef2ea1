//! `rutter kubeconfig`: prints the administrator's kubeconfig, or merges it into the user's own.
mod user;

use crate::failure::{Failure, Output};
use crate::flags::cluster::{self, ClusterFlags};
use crate::{kubeconfig, output};
use api::format::shell;
use client::KubeconfigFiles;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::io::{self};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
#[command(mut_arg("kubeconfig", |flag| flag.help("Kubeconfig to read. Default: that of the cluster \
    on this machine, or with --user $KUBECONFIG first")))]
pub(crate) struct Export {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Add the cluster to $KUBECONFIG or ~/.kube/config and make it the current context. Other
    /// contexts are kept.
    #[arg(long)]
    merge: bool,
    #[command(flatten)]
    other: user::UserFlags,
}

pub(crate) async fn run(flags: &Export, output: Output) -> Result<(), Failure> {
    if is_in_past() {
        return Err(Failure::new(
            "under `rutter asof`, no command gets a kubeconfig for the present",
            "use $KUBECONFIG for the past, or run this command without `rutter asof`",
        ));
    }
    if let Some(name) = &flags.other.user {
        return user::run(name, &flags.other, &flags.cluster, output).await;
    }

    let files = match flags.cluster.context {
        Some(_) => flags.cluster.files()?,
        None => KubeconfigFiles::named(
            flags.cluster.named()?.map_or_else(cluster::local_kubeconfig, Ok)?,
        ),
    };
    let config = files.select(None)?.extract();
    if !flags.merge {
        output::print(output, &config, yaml);
        return Ok(());
    }
    let path = destination()?;
    let result = merge_into(&path, config).map_err(|error| {
        Failure::new(
            format!("{} was not changed: {error}", path.display()),
            "repair it, or set $KUBECONFIG to another file",
        )
    })?;
    output::print(output, &result, |result| {
        let context = result["context"].as_str().unwrap_or_default();
        let previous =
            result["previous"].as_str().filter(|previous| !["", context].contains(previous));
        let back =
            previous.map(|name| shell::Command::new("kubectl config use-context").word(name));
        let back = back.map(|command| format!(" `{command}` switches back."));
        format!(
            "The current context of {} is now {context}.{}\nIts certificate is valid for at most \
             30 days: merge again then.\n",
            path.display(),
            back.unwrap_or_default()
        )
    });
    Ok(())
}

/// Whether $KUBECONFIG names a past state, as it does under `rutter asof`.
fn is_in_past() -> bool {
    kubeconfig::from_environment().is_some_and(|files| {
        let config = files.select(None).map(|context| context.extract()).unwrap_or_default();
        config["clusters"][0]["cluster"]["server"].as_str().is_some_and(|it| it.contains("/asof/"))
    })
}

fn yaml(config: &Value) -> String {
    // JSON is YAML too.
    api::codec::yaml::print(config).unwrap_or_else(|_| format!("{config:#}\n"))
}

/// The user's own kubeconfig, with symbolic links resolved.
fn destination() -> Result<PathBuf, Failure> {
    // Never merge into a kubeconfig that `rutter up` or a member will overwrite.
    let path = kubeconfig::path_from_environment()
        .filter(|path| !kubeconfig::is_generated(path))
        .or_else(kubeconfig::path_in_home);
    let path = path.ok_or_else(|| {
        Failure::new("this user has no home directory", "set $KUBECONFIG to a file")
    })?;
    Ok(path.canonicalize().unwrap_or(path))
}

/// `{file, context, previous}`: the file, and its current context after and before.
fn merge_into(path: &Path, config: Value) -> io::Result<Value> {
    let mut own: Value = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Value::Null,
        Ok(found) if !found.is_file() => return Err(io::Error::other("it is not a regular file")),
        _ => read_only_document(path)?,
    };
    let previous = own["current-context"].clone();
    merge(&mut own, config).ok_or_else(|| io::Error::other("it is not a kubeconfig"))?;
    replace(path, &yaml(&own))?;
    Ok(json!({
        "file": path.display().to_string(), "context": own["current-context"],
        "previous": previous,
    }))
}

/// kubectl ignores a second document, as after `cat other >> config`. But writing the file back
/// would delete it, with its keys.
fn read_only_document(path: &Path) -> io::Result<Value> {
    use api::codec::yaml::{documents, parse_file};
    let text = rt::input::read_text(path)?;
    let value = parse_file(&text).map_err(io::Error::other)?.value;
    let is_empty = |document: &str| parse_file(document).is_ok_and(|parsed| parsed.value.is_null());
    let filled = documents(&text).filter(|document| !is_empty(document)).count();
    if filled > usize::from(!value.is_null()) {
        return Err(io::Error::other("it has a further document after `---`, which would be lost"));
    }
    Ok(value)
}

/// Adds or updates the entries of `config` in `own`; `None` if `own` is not a kubeconfig.
fn merge(own: &mut Value, mut config: Value) -> Option<()> {
    // Many clusters call their user kubernetes-admin, so the user gets the unique name of the
    // context.
    let name = config["current-context"].take();
    config["users"][0]["name"] = name.clone();
    config["contexts"][0]["context"]["user"] = name.clone();
    if own.is_null() {
        *own = json!({"apiVersion": "v1", "kind": "Config"});
    }
    own.as_object().filter(|own| own.get("kind").is_none_or(|kind| kind == "Config"))?;
    for list in ["clusters", "users", "contexts"] {
        if own[list].is_null() {
            own[list] = json!([]);
        }
        let entries = own[list].as_array_mut()?;
        let new = config[list][0].take();
        match entries.iter_mut().find(|entry| entry["name"] == new["name"]) {
            // The user may have chosen a namespace in it.
            Some(_) if list == "contexts" => {}
            Some(old) => *old = new,
            None => entries.push(new),
        }
    }
    own["current-context"] = name;
    Some(())
}

/// Replaces the file atomically, with the same owner and mode 0600.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let temporary = path.with_extension(format!("{:016x}", rt::random()));
    durable::write_through(&temporary, path, text.as_bytes(), Readers::Owner)
}
