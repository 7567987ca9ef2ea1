//! Reads the objects of YAML and JSON files, as `kubectl apply -f` does.
use crate::failure::Failure;
use api::codec::yaml;
use serde_json::Value;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct ManifestFlags {
    /// A file, a directory of .yaml, .yml and .json files, or - for standard input.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also read the subdirectories.
    #[arg(short = 'R', long)]
    recursive: bool,
}

impl ManifestFlags {
    pub(crate) fn of(files: Vec<PathBuf>) -> Self {
        Self { files, recursive: false }
    }

    pub(crate) fn reads_standard_input(&self) -> bool {
        self.files.iter().any(|file| is_standard_input(file))
    }

    /// Returns at least one object. A list stands for its items.
    pub(crate) fn read(&self) -> Result<Vec<Value>, Failure> {
        let mut objects = Vec::new();
        for path in &self.files {
            self.read_path(path, &mut objects)?;
        }
        if objects.is_empty() {
            let next = "name a manifest, or add -R for the subdirectories";
            return Err(Failure::new("the files have no objects", next));
        }
        Ok(objects)
    }

    fn read_path(&self, path: &Path, objects: &mut Vec<Value>) -> Result<(), Failure> {
        let unreadable =
            |error| Failure::new(format!("{}: {error}", path.display()), "check the path");
        if is_standard_input(path) {
            return parse(
                path,
                &std::io::read_to_string(std::io::stdin()).map_err(unreadable)?,
                objects,
            );
        }
        if !path.is_dir() {
            return parse(path, &std::fs::read_to_string(path).map_err(unreadable)?, objects);
        }

        let entries = std::fs::read_dir(path).map_err(unreadable)?;
        let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let path = entry.path();
            let extension = path.extension().and_then(|extension| extension.to_str());
            let is_wanted = match entry.file_type() {
                Ok(kind) if kind.is_dir() => self.recursive,
                _ => matches!(extension, Some("yaml" | "yml" | "json")),
            };
            if is_wanted {
                self.read_path(&path, objects)?;
            }
        }
        Ok(())
    }
}

fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

fn parse(path: &Path, text: &str, objects: &mut Vec<Value>) -> Result<(), Failure> {
    for (number, document) in (1..).zip(yaml::documents(text)) {
        let invalid = |what: &str| {
            Failure::new(
                format!("{}, document {number}: {what}", path.display()),
                "correct the file",
            )
        };
        let mut value =
            yaml::parse(document.as_bytes()).map_err(|error| invalid(&error.message))?.value;
        let is_list = value["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
        if is_list && let Some(items) = value.get_mut("items").and_then(Value::as_array_mut) {
            objects.append(items);
        } else if value["apiVersion"].is_string() && value["kind"].is_string() {
            objects.push(value);
        } else if !value.is_null() {
            return Err(invalid("it has no apiVersion and kind"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_yields_its_objects_and_the_items_of_its_lists() {
        let object = |kind: &str| format!("apiVersion: v1\nkind: {kind}\n");
        let list = "{kind: List, items: [{apiVersion: v1, kind: C}]}";
        let first = object("A");
        let second = object("B");
        let text = format!(
            "# head\n---\n{first}---\n# empty\n---\n---\n{second}...\n--- # last\n{list}\n---\n"
        );
        let mut objects = Vec::new();
        parse(Path::new("f"), &text, &mut objects).expect("it is valid");
        assert_eq!(
            objects.iter().map(|object| &object["kind"]).collect::<Vec<_>>(),
            ["A", "B", "C"]
        );

        let error = parse(Path::new("f"), &format!("{first}---\nkind: B"), &mut objects);
        assert_eq!(
            error.expect_err("it is invalid").what,
            "f, document 2: it has no apiVersion and kind"
        );
    }
}
