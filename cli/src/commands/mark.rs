//! `rutter mark`: gives a moment a name, saves the files of local volumes for it, and lists the
//! names.
use crate::failure::{Failure, Output};
use crate::flags::scope::{ScopeFlags, ScopedConnection, refusal};
use crate::flags::when::When;
use crate::home::ClusterHome;
use crate::named::container::ClusterContainer;
use crate::os::VolumeFiles;
use crate::output::{self, field};
use debugger::moment::{MARKS, is_mark_name};
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// A disk copies this much within a few seconds, which is shorter than the usual probes allow.
const UNASKED_BYTES_MAX: u64 = 1 << 30;
/// Owns the files of a mark until that is written.
const NEW_MARK: &str = "mark";

#[derive(Debug, clap::Args)]
pub(crate) struct Mark {
    /// The name, such as before-upgrade. Without it, the marks of the namespace are listed.
    #[arg(value_parser = valid_name)]
    name: Option<String>,
    /// The moment: a revision, 15m, 14:02, yesterday, or a mark. Default: now.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true, requires = "name")]
    at: Option<When>,
    /// Remove the mark.
    #[arg(long, requires = "name", conflicts_with = "at")]
    delete: bool,
    /// Save the files of the local volumes for `rutter reset`, also if they exceed 1 GiB or the
    /// cluster is this machine's service. Their pods pause meanwhile.
    #[arg(long, requires = "name", conflicts_with_all = ["at", "delete", "no_data"])]
    data: bool,
    /// Save no files of volumes.
    #[arg(long, requires = "name")]
    no_data: bool,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(flags: &Mark, output: Output) -> Result<(), Failure> {
    let mut server = flags.scope.connect().await?;
    let namespace = server.namespace.clone();
    let Some(name) = &flags.name else {
        print_all(&read(&mut server, &namespace).await?.0["data"], output);
        return Ok(());
    };
    let files = match ClusterHome::find(&flags.scope.cluster)? {
        Some(ClusterHome::Container(cluster)) => {
            let container = ClusterContainer::of(&cluster).expect("its home is a container");
            let line = flags.arguments(name, &namespace, output);
            return container.run_to_end(&mut container.rutter(&line)?);
        }
        // The user of a copied kubeconfig may have no access to the nodes' directories.
        Some(ClusterHome::Dir(dir)) if is_writable(&dir) => VolumeFiles::open(&dir)?,
        _ => None,
    };

    let (marks, newest) = read(&mut server, &namespace).await?;
    let previous = &marks["data"][name];
    let owner = owner(&namespace, name);
    if flags.delete && previous.is_null() {
        // The mark may have gone with its namespace.
        files.map_or(Ok(()), |files| files.assign(&[(&owner, None)]))?;
        let what = format!("there is no mark {name}");
        return Err(Failure::new(what, "`rutter mark` lists the marks"));
    }
    let revision = match &flags.at {
        _ if flags.delete => None,
        Some(moment) => Some(moment.resolve(&mut server).await?.0),
        None => Some(newest),
    };
    let mut saved = Vec::new();
    if !flags.delete && flags.at.is_none() && !flags.no_data {
        saved = save_files(flags, files.as_ref(), &mut server, newest).await?;
    }

    // If the command is killed between these steps, the earlier mark still has its files.
    let assign =
        |changes: &[(&str, Option<u64>)]| files.iter().try_for_each(|files| files.assign(changes));
    assign(&[(NEW_MARK, revision)])?;
    let text = revision.map(|revision| revision.to_string());
    write(&mut server, &namespace, json!({name: text}), json!({})).await?;
    assign(&[(&owner, revision), (NEW_MARK, None)])?;

    let result =
        json!({"name": name, "revision": text, "previous": previous, "savedClaims": saved});
    output::print(output, &result, |result| {
        let revision = field(result, "revision");
        let was = field(result, "previous");
        let line = match (flags.delete, previous.is_null()) {
            (true, _) => format!("removed the mark {name}, which was revision {was}\n"),
            (_, true) => format!("{name} is revision {revision}\n"),
            (_, false) => format!("{name} is revision {revision}, and was {was}\n"),
        };
        let claims = saved.iter().map(|claim| format!("saved the files of the claim {claim}\n"));
        line + &String::from_iter(claims)
    });
    Ok(())
}

/// Returns the ConfigMap of a namespace's marks, or null, and the newest revision.
pub(super) async fn read(
    server: &mut ScopedConnection,
    namespace: &str,
) -> Result<(Value, u64), Failure> {
    let path = format!("{}?fieldSelector=metadata.name%3D{MARKS}", config_maps(namespace));
    let mut list: Value = server.call(Method::GET, &path, None).await?;
    let newest = list["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
    let newest = newest.ok_or_else(|| {
        Failure::new("the server's list has no revision", "use the context of a cluster of Rutter")
    })?;
    Ok((list["items"].get_mut(0).map(Value::take).unwrap_or_default(), newest))
}

/// Merges `data` and `annotations` into the ConfigMap of the marks, or creates it with them.
pub(super) async fn write(
    server: &mut ScopedConnection,
    namespace: &str,
    data: Value,
    annotations: Value,
) -> Result<(), Failure> {
    let object = json!({"metadata": {"name": MARKS, "annotations": annotations}, "data": data});
    let maps = config_maps(namespace);
    let path = format!("{maps}/{MARKS}");
    let patch = Some(object.to_string().into());
    let merge = "application/merge-patch+json";
    match server.connection.call_with(Method::PATCH, &path, patch, merge).await? {
        (..300, _) => Ok(()),
        (404, _) => server.connection.json(Method::POST, &maps, Some(&object)).await.map(drop),
        (status, body) => Err(refusal(status, &body)),
    }
}

/// Writes the marks of each namespace that a reset has brought back without them. `owners` has the
/// revision of each mark by its [`owner`].
pub(super) async fn bring_back(
    server: &mut ScopedConnection,
    owners: &BTreeMap<String, u64>,
) -> Result<(), Failure> {
    let mut namespaces: BTreeMap<&str, Value> = BTreeMap::new();
    for (owner, revision) in owners {
        if let Some((namespace, name)) = owner.split_once('/') {
            namespaces.entry(namespace).or_default()[name] = revision.to_string().into();
        }
    }
    for (namespace, data) in namespaces {
        let object = json!({"metadata": {"name": MARKS}, "data": data}).to_string().into();
        match server.connection.call(Method::POST, &config_maps(namespace), Some(object)).await? {
            // The namespace is going or gone, or has its marks.
            (..300 | 403 | 404 | 409, _) => {}
            (status, body) => return Err(refusal(status, &body)),
        }
    }
    Ok(())
}

/// The name under which a mark keeps the files of volumes.
pub(super) fn owner(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

impl Mark {
    /// The same command for a cluster's container.
    fn arguments(&self, name: &str, namespace: &str, output: Output) -> Vec<String> {
        let switches =
            [("--delete", self.delete), ("--data", self.data), ("--no-data", self.no_data)];
        let mut line = vec![output.argument(), "mark".into(), name.into()];
        line.push(format!("--namespace={namespace}"));
        line.extend(self.at.as_ref().map(|When(moment)| format!("--at={moment}")));
        line.extend(switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| (*flag).into()));
        line
    }
}

/// Copies the files of the local volumes, and returns their claims. The copy pauses their pods, so
/// it needs `--data` if it is long, or if the cluster is the machine's service.
async fn save_files(
    flags: &Mark,
    files: Option<&VolumeFiles>,
    server: &mut ScopedConnection,
    revision: u64,
) -> Result<Vec<String>, Failure> {
    let Some(files) = files else {
        let what = "this user has no access to the cluster's volumes on this machine";
        let failure =
            Failure::new(what, "run it where and as `rutter up` runs, or leave out --data");
        return if flags.data { Err(failure) } else { Ok(Vec::new()) };
    };
    let sizes = files.sizes(server).await?;
    let bytes: u64 = sizes.values().sum();
    if !flags.data && !sizes.is_empty() && (bytes > UNASKED_BYTES_MAX || files.is_of_service()) {
        output::remark(&format!(
            "The mark has no files of volumes. --data saves their {} MB, and pauses their pods \
             meanwhile.",
            bytes / 1_000_000
        ));
        return Ok(Vec::new());
    }
    let claims = Vec::from_iter(sizes.into_keys());
    files.save(server, revision, &claims).await.map(|()| claims)
}

fn is_writable(dir: &Path) -> bool {
    nix::unistd::access(&dir.join("nodes"), nix::unistd::AccessFlags::W_OK).is_ok()
}

fn config_maps(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps")
}

fn print_all(marks: &Value, output: Output) {
    let mut marks: Vec<_> = marks.as_object().into_iter().flatten().collect();
    marks.sort_by_key(|(_, revision)| revision.as_str().and_then(|text| text.parse::<u64>().ok()));
    let marks: Vec<Value> =
        marks.iter().map(|(name, revision)| json!({"name": name, "revision": revision})).collect();
    output::print(output, &json!(marks), |_| {
        if marks.is_empty() {
            return "no marks; `rutter mark NAME` names the present moment\n".into();
        }
        let rows = marks.iter().map(|mark| vec![field(mark, "name"), field(mark, "revision")]);
        let header = vec!["NAME".into(), "REVISION".into()];
        output::columns(&[header].into_iter().chain(rows).collect::<Vec<_>>())
    });
}

fn valid_name(name: &str) -> Result<String, &'static str> {
    let rule = "a mark starts with a letter, has only letters, digits, '-', '_' and '.', and is \
        not now or yesterday";
    is_mark_name(name).then(|| name.into()).ok_or(rule)
}
