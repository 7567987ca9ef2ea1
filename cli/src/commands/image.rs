//! `rutter image`: imports OCI archives into the image stores of local nodes, and lists and
//! removes their images.
use crate::directory::folders;
use crate::failure::{Failure, Output};
use crate::flags::cluster;
use crate::output;
use crate::output::field;
use node::runtime::RuntimeError;
use node_linux::image::archive;
use node_linux::image::progress::Progress;
use node_linux::image::removal::NodeImages;
use node_linux::image::store::ImageStore;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Image {
    /// Imports an OCI or `docker save` archive into each node on this machine.
    Load(ImageLoad),
    /// Lists the images of each node on this machine.
    List(NodeDirFlag),
    /// Removes images that no pod uses from each node on this machine.
    Remove(ImageRemove),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImageRemove {
    /// The names of the images.
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    nodes: NodeDirFlag,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NodeDirFlag {
    /// The directory of `rutter up`, or of one `rutter node`. Default: that of the cluster on this
    /// machine.
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImageLoad {
    /// The tar file to import.
    archive: PathBuf,
    /// Image name to use instead of the names in the archive.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    nodes: NodeDirFlag,
}

/// The names, directories and image stores of the nodes in the directory.
fn stores(nodes: &NodeDirFlag) -> Result<Vec<(String, PathBuf, ImageStore)>, Failure> {
    let dir = &nodes.dir.clone().map_or_else(cluster::local_nodes, Ok)?;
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

pub(crate) async fn run(image: &Image, output: Output) -> Result<(), Failure> {
    let mut rows = Vec::new();
    match image {
        Image::Load(load) => {
            for (node, _, images) in stores(&load.nodes)? {
                let images = images.with_progress(progress(node.clone(), output));
                let loaded = archive::load(&images, &load.archive, load.name.as_deref()).map_err(
                    |error| {
                        Failure::new(
                            error,
                            "use an archive written by `skopeo copy … \
                        oci-archive:FILE` or `docker save`",
                        )
                    },
                )?;
                rows.extend(loaded.into_iter().map(|image| row(&node, &image.info())));
            }
        }
        Image::List(nodes) => {
            for (node, _, images) in stores(nodes)? {
                let all = images.all().map_err(|error| {
                    Failure::new(error, "check that the node's directory is readable")
                })?;
                rows.extend(all.iter().map(|image| row(&node, image)));
            }
        }
        Image::Remove(flags) => {
            let removed = remove(flags).await?;
            let line = |row| format!("{}: removed {}\n", field(row, "node"), field(row, "name"));
            let text = removed.iter().map(line).collect::<String>();
            output::print(output, &json!({ "removed": removed }), |_| text.clone());
            return Ok(());
        }
    }
    output::print(output, &json!({ "images": rows }), |_| table(&rows));
    Ok(())
}

/// Removes nothing unless each image is on some node, and in use on none.
async fn remove(flags: &ImageRemove) -> Result<Vec<Value>, Failure> {
    let failure = |node: &str, error: RuntimeError| {
        let next = match error {
            RuntimeError::State(_) => "name only images that no pod uses, or delete the pod first",
            RuntimeError::InvalidImage(_) => "`rutter image list` shows the names",
            _ => "check that the node's directory is writable, and that its runtime runs",
        };
        Failure::new(format!("{node}: {error}"), next)
    };

    let mut nodes = Vec::new();
    for (node, dir, store) in stores(&flags.nodes)? {
        let images = NodeImages::open(store, &dir).await.map_err(|error| failure(&node, error))?;
        let mut present = Vec::new();
        for name in &flags.names {
            let found = images.find_unused(name).await.map_err(|error| failure(&node, error))?;
            present.extend(found.map(|image| (name, image.id)));
        }
        nodes.push((node, images, present));
    }
    let is_found = |name: &String| nodes.iter().flat_map(|node| &node.2).any(|one| one.0 == name);
    if let Some(name) = flags.names.iter().find(|name| !is_found(name)) {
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
