//! Edits the user's own kubeconfig, and keeps its other entries.
use crate::failure::Failure;
use crate::kubeconfig;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The lists of a kubeconfig.
pub(crate) const LISTS: [&str; 3] = ["clusters", "users", "contexts"];

/// The user's own kubeconfig, as an absolute path with symbolic links resolved.
pub(crate) fn path() -> Result<PathBuf, Failure> {
    // Never merge into a kubeconfig that `rutter up` or a member will overwrite.
    let path = kubeconfig::path_from_environment()
        .filter(|path| !kubeconfig::is_generated(path))
        .or_else(kubeconfig::path_in_home);
    let path = path.ok_or_else(|| {
        Failure::new("this user has no home directory", "set $KUBECONFIG to a file")
    })?;
    Ok(path.canonicalize().or_else(|_| std::path::absolute(&path)).unwrap_or(path))
}

/// Returns the content of the file, in which each of `LISTS` is a list. It may be missing.
pub(crate) fn read(path: &Path) -> Result<Value, Failure> {
    read_lists(path).map_err(|error| unchanged(path, &error))
}

/// Lets `change` edit the content, and writes it if it differs then. Commands that do this at the
/// same time take turns. A file that loses its last entry is removed.
pub(crate) fn edit<T>(path: &Path, change: impl FnOnce(&mut Value) -> T) -> Result<T, Failure> {
    let editing = || {
        let folder = path.parent().unwrap_or(path);
        std::fs::create_dir_all(folder)?;
        let turn = File::open(folder)?;
        turn.lock()?;

        let before = read_lists(path)?;
        let mut own = before.clone();
        let result = change(&mut own);
        if own == before {
            return Ok(result);
        }
        if LISTS.iter().all(|list| own[list] == json!([])) {
            durable::remove(path)?;
        } else {
            let temporary = path.with_extension(format!("{:016x}", rt::random()));
            durable::write_through(&temporary, path, yaml(&own).as_bytes(), Readers::Owner)?;
        }
        Ok(result)
    };
    editing().map_err(|error| unchanged(path, &error))
}

/// Adds the only context of `config` with its cluster and its user, or updates those two. Returns
/// the name of the context.
pub(crate) fn merge(own: &mut Value, mut config: Value) -> Value {
    // Many clusters call their user kubernetes-admin, so the user gets the unique name of the
    // context.
    let name = config["current-context"].take();
    config["users"][0]["name"] = name.clone();
    config["contexts"][0]["context"]["user"] = name.clone();
    for list in LISTS {
        let entries = own[list].as_array_mut().expect("`edit` has checked the lists");
        let new = config[list][0].take();
        match entries.iter_mut().find(|entry| entry["name"] == new["name"]) {
            // The user may have chosen a namespace in it.
            Some(_) if list == "contexts" => {}
            Some(old) => *old = new,
            None => entries.push(new),
        }
    }
    name
}

pub(crate) fn yaml(config: &Value) -> String {
    // JSON is YAML too.
    api::codec::yaml::print(config).unwrap_or_else(|_| format!("{config:#}\n"))
}

fn unchanged(path: &Path, error: &io::Error) -> Failure {
    let what = format!("{} was not changed: {error}", path.display());
    Failure::new(what, "repair it, or set $KUBECONFIG to another file")
}

fn read_lists(path: &Path) -> io::Result<Value> {
    let mut own = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Value::Null,
        Ok(found) if !found.is_file() => return Err(io::Error::other("it is not a regular file")),
        _ => read_only_document(path)?,
    };
    if own.is_null() {
        own = json!({"apiVersion": "v1", "kind": "Config"});
    }
    let has_lists = LISTS.iter().all(|list| own[list].is_null() || own[list].is_array());
    if !own.is_object() || own.get("kind").is_some_and(|kind| kind != "Config") || !has_lists {
        return Err(io::Error::other("it is not a kubeconfig"));
    }
    for list in LISTS {
        if own[list].is_null() {
            own[list] = json!([]);
        }
    }
    Ok(own)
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
