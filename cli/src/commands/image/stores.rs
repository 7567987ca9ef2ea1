//! Works on the image stores of the nodes in a directory.
use super::archives::ImageSource;
use crate::directory::folders;
use crate::failure::{Failure, Output};
use crate::output;
use crate::output::field;
use node::runtime::RuntimeError;
use node_linux::image::archive;
use node_linux::image::progress::Progress;
use node_linux::image::removal::NodeImages;
use node_linux::image::store::{ImageStore, LayerCheck};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Seek as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) fn load(
    dir: &Path,
    sources: &[ImageSource],
    name: Option<&str>,
    check: LayerCheck,
    output: Output,
) -> Result<(), Failure> {
    let prepare = |(node, _, images): (String, PathBuf, ImageStore)| {
        (node.clone(), images.with_load_check(check).with_progress(progress(node, output)))
    };
    let stores = Vec::from_iter(stores(dir)?.into_iter().map(prepare));
    let mut rows = Vec::new();
    let loading = sources.iter().try_for_each(|source| {
        source.read(|file| {
            let copies = copies_for_each(file, stores.len(), dir);
            let mut next_copy = copies.map_err(|error| crate::named::unwritable(dir, &error))?;
            for (node, images) in &stores {
                let file = next_copy().map_err(|error| crate::named::unwritable(dir, &error))?;
                let loaded = archive::load_file(images, file, source.label(), name);
                let next = "check the free space, and use an archive written by `skopeo copy … \
                            oci-archive:FILE` or `docker save`";
                let loaded = loaded.map_err(|error| Failure::new(error, next))?;
                rows.extend(loaded.iter().map(|image| row(node, &image.info())));
            }
            Ok(())
        })
    });
    // The images before a bad archive stay loaded.
    if loading.is_ok() || !rows.is_empty() {
        output::print(output, &json!({ "images": rows }), |_| table(&rows));
    }
    loading
}

pub(super) fn list(dir: &Path, output: Output) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for (node, _, images) in stores(dir)? {
        let all = images
            .all()
            .map_err(|error| Failure::new(error, "check that the node's directory is readable"))?;
        rows.extend(all.iter().map(|image| row(&node, image)));
    }
    output::print(output, &json!({ "images": rows }), |_| table(&rows));
    Ok(())
}

pub(super) async fn remove(dir: &Path, names: &[String], output: Output) -> Result<(), Failure> {
    let removed = remove_unused(dir, names).await?;
    let line = |row| format!("{}: removed {}\n", field(row, "node"), field(row, "name"));
    let text = removed.iter().map(line).collect::<String>();
    output::print(output, &json!({ "removed": removed }), |_| text.clone());
    Ok(())
}

/// Returns a function that gives the archive from its start to each of `readers`. A pipe can be
/// read only once, so for several it is first copied to a file in `dir` that has no name.
fn copies_for_each(
    mut file: File,
    readers: usize,
    dir: &Path,
) -> io::Result<impl FnMut() -> io::Result<File> + use<>> {
    if readers > 1 && !file.metadata()?.is_file() {
        let mut unnamed = File::options();
        let mut copy =
            unnamed.read(true).write(true).custom_flags(nix::libc::O_TMPFILE).open(dir)?;
        io::copy(&mut file, &mut copy)?;
        file = copy;
    }
    Ok(move || {
        if readers > 1 {
            file.rewind()?;
        }
        file.try_clone()
    })
}

/// The names, directories and image stores of the nodes in the directory.
fn stores(dir: &Path) -> Result<Vec<(String, PathBuf, ImageStore)>, Failure> {
    let binary = std::env::current_exe().map_err(|error| {
        Failure::new(
            format!("cannot find the rutter executable: {error}"),
            "start it by its full path",
        )
    })?;
    let below = folders(&dir.join("nodes"))?;
    // A node that cannot be examined is kept, so that opening its store reports the error.
    let mut found: Vec<PathBuf> = std::iter::once(dir.to_owned())
        .chain(below)
        .filter(|dir| !matches!(dir.join("agent.json").try_exists(), Ok(false)))
        .collect();
    found.sort();
    if found.is_empty() {
        return Err(Failure::new(
            format!("no node found in {}", dir.display()),
            "set --dir to the directory of `rutter up` or `rutter node`, and use sudo if it \
             belongs to root",
        ));
    }
    let open = |dir: PathBuf| {
        let name =
            dir.file_name().map_or_else(String::new, |name| name.to_string_lossy().into_owned());
        let images = ImageStore::open(&dir.join("images"), &binary)
            .map_err(|error| Failure::new(error, "check that the node's directory is writable"))?;
        Ok((name, dir, images))
    };
    found.into_iter().map(open).collect()
}

/// Removes nothing unless each image is on some node, and in use on none.
async fn remove_unused(dir: &Path, names: &[String]) -> Result<Vec<Value>, Failure> {
    let failure = |node: &str, error: RuntimeError| {
        let next = match error {
            RuntimeError::State(_) => "name only images that no pod uses, or delete the pod first",
            RuntimeError::InvalidImage(_) => "`rutter image list` shows the names",
            _ => "check that the node's directory is writable, and that its runtime runs",
        };
        Failure::new(format!("{node}: {error}"), next)
    };

    let mut nodes = Vec::new();
    for (node, dir, store) in stores(dir)? {
        let images = NodeImages::open(store, &dir).await.map_err(|error| failure(&node, error))?;
        let mut present = Vec::new();
        for name in names {
            let found = images.find_unused(name).await.map_err(|error| failure(&node, error))?;
            present.extend(found.map(|image| (name, image.id)));
        }
        nodes.push((node, images, present));
    }
    let is_found = |name: &String| nodes.iter().flat_map(|node| &node.2).any(|one| one.0 == name);
    if let Some(name) = names.iter().find(|name| !is_found(name)) {
        let error = format!("no node has the image {name}");
        return Err(Failure::new(error, "`rutter image list` shows the names"));
    }

    let mut removed = Vec::new();
    for (node, images, present) in nodes {
        for (name, id) in present {
            images.remove(name).await.map_err(|error| failure(&node, error))?;
            removed.push(json!({"node": node, "name": name, "id": id}));
        }
    }
    Ok(removed)
}

fn table(images: &[Value]) -> String {
    if images.is_empty() {
        return "no images; rutter.dev/hello is built in\n".into();
    }
    let mut rows = vec![["NODE", "NAMES", "BYTES", "ID"].map(str::to_owned).to_vec()];
    rows.extend(images.iter().map(|image| {
        let names: Vec<&str> =
            image["names"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let names = if names.is_empty() { "-".into() } else { names.join(",") };
        vec![field(image, "node"), names, field(image, "bytes"), field(image, "id")]
    }));
    output::columns(&rows)
}

/// Interval between progress lines. A faster import prints none.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// Prints the progress of an import into `node` to standard error.
fn progress(node: String, output: Output) -> Box<Progress> {
    let shown = Mutex::new(rt::now());
    Box::new(move |step, done, total| {
        let mut shown = shown.lock();
        if rt::now().since(*shown) < PROGRESS_EVERY {
            return;
        }
        *shown = rt::now();
        match output {
            Output::Json | Output::Yaml => eprintln!(
                "{}",
                json!({"node": node, "step": step, "bytes": done, "totalBytes": total})
            ),
            Output::Text if total == 0 => eprintln!("{node}: {step}: {} MB", done / 1_000_000),
            Output::Text => {
                eprintln!("{node}: {step}: {} of {} MB", done / 1_000_000, total / 1_000_000)
            }
        }
    })
}

fn row(node: &str, image: &::node::runtime::ImageInfo) -> Value {
    json!({"node": node, "names": image.names, "bytes": image.bytes, "id": image.id})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_listed_in_columns_under_a_header() {
        let images = [
            json!({"node": "n1", "names": ["a:1", "b:2"], "bytes": 1024, "id": "sha256:0a"}),
            json!({"node": "n2", "names": [], "bytes": 7, "id": "sha256:0b"}),
        ];
        let expected = [
            "NODE  NAMES    BYTES  ID",
            "n1    a:1,b:2  1024   sha256:0a",
            "n2    -        7      sha256:0b",
        ];
        assert_eq!(table(&images).lines().collect::<Vec<_>>(), expected);
    }
}
