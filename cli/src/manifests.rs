//! Reads the manifests that a command line names: files, directories, standard input and
//! kustomizations.
//!
//! Decoded objects need many times the memory of their text. So `sources` first counts the bytes of
//! all inputs, and only then is each decoded, within a budget for what its aliases expand to.
mod kustomize;
mod limits;
mod places;
mod sources;

pub(crate) use kustomize::KustomizeFlag;
pub(crate) use places::Places;
pub(crate) use sources::{Depth, is_standard_input};

use crate::failure::Failure;
use api::codec::manifests::{Budget, Exceeded, Limit, Manifest, Manifests};
use limits::{
    CHANGE_TEXT_BYTES_MAX, MEMORY_BYTES_MIN, MEMORY_PER_TEXT_BYTE_MAX, NAMED_PROBLEMS_MAX,
    TEXT_BYTES_MAX,
};
use model::limits::{DECODED_DOCUMENT_BYTES_MAX, REQUEST_BYTES_MAX};
use places::Identities;
use serde_json::Value;
use sources::{Source, Sources, TextLimit};
use std::path::PathBuf;

const DIVIDE_THE_CHANGE: &str = "divide the files among several commands";

#[derive(Debug, clap::Args)]
pub(crate) struct ManifestFlags {
    /// A file, a directory of .yaml, .yml and .json files, or - for standard input.
    #[arg(
        short = 'f',
        long = "filename",
        required_unless_present = "kustomizations",
        value_name = "FILE"
    )]
    files: Vec<PathBuf>,
    /// Also read the subdirectories.
    #[arg(short = 'R', long, requires = "files")]
    recursive: bool,
    #[command(flatten)]
    kustomize: KustomizeFlag,
}

impl ManifestFlags {
    pub(crate) fn reads_standard_input(&self) -> bool {
        self.files.iter().any(|file| is_standard_input(file))
    }

    /// Returns at least one object, and no more than fit into one request. Each has a name.
    pub(crate) fn read(&self) -> Result<(Vec<Value>, Places), Failure> {
        let depth = if self.recursive { Depth::All } else { Depth::Top };
        let limit = TextLimit { bytes_max: CHANGE_TEXT_BYTES_MAX, remedy: DIVIDE_THE_CHANGE };
        let mut sources = Sources::gather(&self.files, &self.kustomize, depth, limit)?;

        // The objects that fit would take most of the memory of a refusal, so none is built yet.
        let mut counted = Manifests::counting(Budget {
            json_bytes: REQUEST_BYTES_MAX,
            memory_bytes: DECODED_DOCUMENT_BYTES_MAX,
        });
        let mut fitting = Vec::new();
        while let Some(source) = sources.read_next()? {
            add(&mut counted, &source);
            if let Some(exceeded) = &counted.exceeded {
                return Err(too_large_for_one_change(exceeded));
            }
            fitting.push(source);
        }

        let mut manifests = Manifests::default();
        let mut identities = Identities::default();
        for source in fitting {
            let first = manifests.objects.len();
            add(&mut manifests, &source);
            identities.check(&mut manifests, first);
        }
        let objects = only_objects(manifests)?;
        if objects.is_empty() {
            let next = "name a manifest, or add -R for the subdirectories";
            return Err(Failure::new("the files have no objects", next));
        }
        require_size_of_one_request(&objects)?;
        Ok(Places::split(objects))
    }
}

/// Reads files, directories and kustomizations. `-` is standard input. A file that cannot be read
/// or decoded is an item of `malformed`, so that it hides no other.
///
/// # Errors
/// If the input is too large, a kustomization cannot be built, or no file at all can be read
/// within the limit on memory.
pub(crate) fn read(
    paths: &[PathBuf],
    kustomize: &KustomizeFlag,
    depth: Depth,
) -> Result<Manifests, Failure> {
    let remedy = "name fewer files, or a subdirectory";
    let limit = TextLimit { bytes_max: TEXT_BYTES_MAX, remedy };
    let mut sources = Sources::gather(paths, kustomize, depth, limit)?;
    let memory_bytes = MEMORY_BYTES_MIN + MEMORY_PER_TEXT_BYTE_MAX * sources.bytes();

    let mut manifests = Manifests::within(Budget { json_bytes: usize::MAX, memory_bytes });
    let mut has_read_any = false;
    while let Some(source) = sources.read_next()? {
        add(&mut manifests, &source);
        has_read_any |= source.content.is_ok() && manifests.exceeded.is_none();
        if let Some(Exceeded { file, line, .. }) = manifests.exceeded.take() {
            let message = format!(
                "with any aliases expanded, the objects up to here need more memory than the \
                 limit of {} MiB; use fewer aliases, or divide the input",
                memory_bytes >> 20
            );
            manifests.add_unreadable(&file, line, message);
        }
    }
    if !has_read_any {
        require_well_formed(&manifests)?;
    }
    Ok(manifests)
}

/// Like `read`, but each file or document that is no object is an error too.
pub(crate) fn read_objects(paths: &[PathBuf], depth: Depth) -> Result<Vec<Manifest>, Failure> {
    only_objects(read(paths, &KustomizeFlag::default(), depth)?)
}

fn add(manifests: &mut Manifests, Source { name, content }: &Source) {
    match content {
        Ok(bytes) => manifests.add_bytes(name, bytes),
        Err(error) => manifests.add_unreadable(name, 1, error.to_string()),
    }
}

fn only_objects(manifests: Manifests) -> Result<Vec<Manifest>, Failure> {
    require_well_formed(&manifests)?;
    Ok(manifests.objects)
}

/// Fails with the first problem of each file that has one.
fn require_well_formed(manifests: &Manifests) -> Result<(), Failure> {
    let files = manifests.malformed.chunk_by(|one, next| one.document.file == next.document.file);
    let problems = Vec::from_iter(files.map(|problems| &problems[0]));
    let (named, others) = problems.split_at(problems.len().min(NAMED_PROBLEMS_MAX));
    let mut what = Vec::from_iter(named.iter().map(ToString::to_string)).join("; ");
    if !others.is_empty() {
        what += &format!("; {} more files have problems, which `rutter check` lists", others.len());
    }
    match problems.len() {
        0 => Ok(()),
        // The message of a problem ends with its own remedy, if it has one.
        1 => {
            let (what, next) = what.rsplit_once("; ").unwrap_or((&what, "correct the file"));
            Err(Failure::new(what, next))
        }
        _ => Err(Failure::new(what, "correct the files")),
    }
}

/// The reader's count leaves out some quotes and escapes, so that it never refuses too early.
fn require_size_of_one_request(objects: &[Manifest]) -> Result<(), Failure> {
    let mut bytes = 0;
    for object in objects {
        bytes += object.value.to_string().len() + ",".len();
        if bytes > REQUEST_BYTES_MAX {
            let file = object.document.file.clone();
            let exceeded = Exceeded { file, line: object.line("kind"), limit: Limit::JsonBytes };
            return Err(too_large_for_one_change(&exceeded));
        }
    }
    Ok(())
}

fn too_large_for_one_change(Exceeded { file, line, limit }: &Exceeded) -> Failure {
    let excess = match limit {
        Limit::JsonBytes => {
            format!("are larger than the limit of {} MiB as JSON", REQUEST_BYTES_MAX >> 20)
        }
        Limit::MemoryBytes => {
            format!("need more memory than the limit of {} MiB", DECODED_DOCUMENT_BYTES_MAX >> 20)
        }
    };
    let what = format!("{file}:{line}: with any aliases expanded, the objects up to here {excess}");
    Failure::new(what, DIVIDE_THE_CHANGE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::os::unix::fs::symlink;

    const HEAD: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n";

    /// Reads `0.yaml`, `1.yaml` and so on as `apply` does. The error lacks their directory.
    fn read_change(texts: &[String]) -> Result<Places, String> {
        let dir = tempfile::tempdir().expect("a directory");
        for (number, text) in texts.iter().enumerate() {
            std::fs::write(dir.path().join(format!("{number}.yaml")), text).expect("writes");
        }
        let files = vec![dir.path().into()];
        let flags = ManifestFlags { files, recursive: false, kustomize: KustomizeFlag::default() };
        let prefix = format!("{}/", dir.path().display());
        flags.read().map(|(_, places)| places).map_err(|error| error.what.replace(&prefix, ""))
    }

    #[test]
    fn an_object_without_a_name_or_given_twice_is_refused_with_its_line() {
        let named = format!("{HEAD}  name: a\n");
        let elsewhere = format!("{named}  namespace: b\n---\n{named}");
        let error = read_change(&[named, format!("{HEAD}  generateName: a\n"), elsewhere]).err();
        let expected = "1.yaml:3: this object has no name; set metadata.name to a text; \
            2.yaml:10: this object is at 0.yaml:4 too; remove one of the two";
        assert_eq!(error.as_deref(), Some(expected));
    }

    #[test]
    fn the_servers_refusal_begins_with_the_line_of_its_object_or_field() {
        let texts = ["a", "b"].map(|name| format!("{HEAD}  name: {name}\ndata:\n  k: v\n"));
        let places = read_change(&texts).expect("reads");
        for (fields, expected) in [
            (vec!["spec.apply[1]"], "1.yaml:4: refused"),
            (vec!["data[k]", "spec.apply[0]"], "0.yaml:6: refused"),
            (vec!["spec.apply[2]"], "refused"),
            (vec![], "refused"),
        ] {
            let causes = Vec::from_iter(fields.iter().map(|field| json!({"field": field})));
            let status = json!({"message": "refused; correct it", "details": {"causes": causes}});
            let failure = places.refusal(422, status.to_string().as_bytes());
            assert_eq!(failure.what.rsplit('/').next(), Some(expected));
        }
    }

    #[test]
    fn a_file_past_the_limit_on_memory_fails_a_check_only_if_no_other_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let check = || read(&[dir.path().into()], &KustomizeFlag::default(), Depth::Visible);
        let aliases = format!("a: &a {}\nb: [{}]\n", "x".repeat(200_000), "*a, ".repeat(400));
        std::fs::write(dir.path().join("large.yaml"), aliases).expect("writes");
        let failure = check().err().expect("nothing is read");
        assert!(failure.code == 1 && failure.what.contains("more memory"), "{failure}");

        std::fs::write(dir.path().join("small.yaml"), HEAD).expect("writes");
        let Manifests { objects, malformed, .. } = check().expect("one file is read");
        assert_eq!((objects.len(), malformed.len()), (1, 1));
    }

    #[test]
    fn a_linked_directory_is_read_once_and_a_broken_link_hides_no_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let [deploy, shared] = ["deploy", "shared"].map(|name| dir.path().join(name));
        let manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
        for folder in [&deploy, &shared] {
            std::fs::create_dir(folder).expect("creates");
            std::fs::write(folder.join("a.yaml"), manifest).expect("writes");
        }
        symlink(&shared, deploy.join("first")).expect("links");
        symlink(&shared, deploy.join("second")).expect("links");
        symlink(&deploy, shared.join("loop")).expect("links");
        symlink(dir.path().join("missing"), deploy.join("broken")).expect("links");

        let read = |depth| {
            read(std::slice::from_ref(&deploy), &KustomizeFlag::default(), depth).expect("reads")
        };
        for depth in [Depth::Visible, Depth::All] {
            let Manifests { objects, malformed, .. } = read(depth);
            assert_eq!((objects.len(), malformed.len()), (2, 1));
            assert!(malformed[0].to_string().contains("deploy/broken"), "{}", malformed[0]);
        }
        let Manifests { objects, malformed, .. } = read(Depth::Top);
        assert_eq!((objects.len(), malformed.len()), (1, 0));
    }
}
