//! `rutter image`: imports images into the nodes of a cluster on this machine, and lists and
//! removes them. For a cluster in a container, the same command runs inside.
mod archives;
#[cfg(target_os = "linux")]
mod stores;

use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::cluster::{self, ClusterFlags};
use crate::home::ClusterHome;
use crate::named::container::ClusterContainer;
use archives::ImageSource;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Image {
    /// Imports images into each node on this machine: `rutter image load shop:dev`.
    Load(ImageLoad),
    /// Lists the images of each node on this machine.
    List(StoreFlags),
    /// Removes images that no pod uses from each node on this machine.
    Remove(ImageRemove),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImageRemove {
    /// The names of the images.
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    nodes: StoreFlags,
}

#[derive(Debug, clap::Args)]
pub(crate) struct StoreFlags {
    /// The directory of `rutter up`, or of one `rutter node`. Default: that of the current context,
    /// or else of the cluster on this machine.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The context of a cluster on this machine, such as rutter-dev.
    #[arg(long, conflicts_with = "dir")]
    context: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImageLoad {
    /// An archive of OCI or `docker save`, - for one on standard input, or the name of an image of
    /// Docker or Podman.
    #[arg(required = true, value_name = "ARCHIVE|IMAGE")]
    sources: Vec<PathBuf>,
    /// Image name to use instead of the names in the archive.
    #[arg(long)]
    name: Option<String>,
    /// Also unpack the layers that a node has, and repair each changed byte.
    #[arg(long)]
    repair: bool,
    #[command(flatten)]
    nodes: StoreFlags,
}

pub(crate) async fn run(image: &Image, output: Output) -> Result<(), Failure> {
    let (flags, sources) = match image {
        Image::Load(load) => (&load.nodes, load.find_sources()?),
        Image::List(nodes) | Image::Remove(ImageRemove { nodes, .. }) => (nodes, Vec::new()),
    };
    let dir = match flags.home()? {
        ClusterHome::Container(cluster) => {
            let container = ClusterContainer::of(&cluster).expect("its home is a container");
            return run_inside(container, image, &sources, output);
        }
        ClusterHome::Dir(dir) => dir,
    };

    #[cfg(target_os = "linux")]
    if rt::os::is_linux() {
        return match image {
            Image::Load(load) => {
                stores::load(&dir, &sources, load.name.as_deref(), load.check(), output)
            }
            Image::List(_) => stores::list(&dir, output),
            Image::Remove(remove) => stores::remove(&dir, &remove.names, output).await,
        };
    }
    let what = format!("`rutter image` needs Linux for the nodes in {}", dir.display());
    Err(Failure::new(what, "choose a cluster of `rutter clusters` with --context"))
}

fn run_inside(
    container: ClusterContainer<'_>,
    image: &Image,
    sources: &[ImageSource],
    output: Output,
) -> Result<(), Failure> {
    let mut line = vec![output.argument(), "image".into()];
    match image {
        Image::List(_) => line.push("list".into()),
        Image::Remove(remove) => {
            line.extend(["remove".into(), "--".into()]);
            line.extend_from_slice(&remove.names);
        }
        Image::Load(load) => {
            line.extend(["load".into(), "-".into()]);
            line.extend(load.name.as_ref().map(|name| format!("--name={name}")));
            line.extend(load.repair.then(|| "--repair".into()));
            return sources.iter().try_for_each(|source| {
                // The command inside calls each archive standard input.
                if sources.len() > 1 {
                    crate::output::remark(&format!("loading {}", source.label().display()));
                }
                source.read(|archive| container.run_to_end(container.rutter(&line)?.stdin(archive)))
            });
        }
    }
    container.run_to_end(&mut container.rutter(&line)?)
}

impl StoreFlags {
    fn home(&self) -> Result<ClusterHome, Failure> {
        let flags =
            ClusterFlags { dir: self.dir.clone(), context: self.context.clone(), kubeconfig: None };
        match (ClusterHome::find(&flags), &self.context) {
            (Ok(Some(home)), _) => Ok(home),
            (_, Some(context)) => Err(Failure::new(
                format!(
                    "the context {context} is of no cluster that this user runs on this machine"
                ),
                "`rutter clusters` lists them, and any other needs a registry",
            )),
            // A worker has nodes, but no kubeconfig.
            (_, None) => cluster::local_nodes().map(ClusterHome::Dir),
        }
    }
}

impl ImageLoad {
    /// Fails before anything is loaded if one of the sources does not exist.
    fn find_sources(&self) -> Result<Vec<ImageSource>, Failure> {
        let usage = |what, next| Err(Failure::new(what, next).with_code(EXIT_USAGE));
        if self.name.is_some() && self.sources.len() > 1 {
            return usage("--name would give several images one name", "load them one at a time");
        }
        if self.sources.iter().filter(|source| source.as_os_str() == "-").count() > 1 {
            return usage("standard input has only one archive", "give - once");
        }
        self.sources.iter().map(|source| ImageSource::find(source)).collect()
    }

    #[cfg(target_os = "linux")]
    fn check(&self) -> node_linux::image::store::LayerCheck {
        use node_linux::image::store::LayerCheck;
        if self.repair { LayerCheck::Content } else { LayerCheck::Size }
    }
}
