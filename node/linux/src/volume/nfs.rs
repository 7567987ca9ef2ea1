//! `nfs` volumes, which the machine's `mount` mounts for each pod. As in Kubernetes, an `fsGroup`
//! does not apply.
use super::layout::{self, Layout};
use super::{mount, program};
use crate::limits::VOLUME_PLUGIN_WAIT;
use node::volume::DriverError;
use node::volume::driver::DriverFuture;
use node::volume::plugin::{Location, Publication, VolumePlugin, VolumeRequest};
use std::net::Ipv6Addr;
use std::path::PathBuf;

const NAME: &str = "nfs";

pub struct NfsPlugin {
    layout: Layout,
    program: PathBuf,
}

impl NfsPlugin {
    /// `program` is `mount`.
    #[must_use]
    pub fn new(layout: &Layout, program: PathBuf) -> Self {
        Self { layout: layout.clone(), program }
    }
}

/// `SERVER:PATH`.
fn export(request: &VolumeRequest) -> String {
    let server = request.spec().nfs().server();
    let path = request.spec().nfs().path();
    match server.parse::<Ipv6Addr>() {
        Ok(_) => format!("[{server}]:{path}"),
        Err(_) => format!("{server}:{path}"),
    }
}

impl VolumePlugin for NfsPlugin {
    fn source(&self) -> &'static str {
        NAME
    }

    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location> {
        Box::pin(async move {
            let unsupported = |feature| DriverError::Unsupported { driver: NAME.into(), feature };
            if request.is_block() {
                return Err(unsupported("volumeMode Block"));
            }
            // `mount` would take anything else for an option, a label or a local path.
            if !export(request)
                .starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
                || request.spec().nfs().server().contains(['=', '/', ','])
            {
                return Err(unsupported("a server that is neither a host name nor an address"));
            }
            let uid = &request.pod.metadata.uid;
            let name = request.name();
            Ok(Location {
                driver: NAME.into(),
                handle: format!("{uid}/{name}"),
                staging: None,
                target: self.layout.volume(uid, "kubernetes.io~nfs", name)?,
            })
        })
    }

    fn stage<'a>(&'a self, _: &'a Location, _: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()> {
        let Publication { at, request, .. } = publication;
        Box::pin(async move {
            self.layout.share()?;
            if mount::is_listed(&at.target)? {
                return Ok(());
            }
            layout::create(&at.target)?;

            let options = request.spec().mount_options().iter();
            let mut options: Vec<&str> = options.chain(request.read_only.then_some("ro")).collect();
            // A tenant may run the server. The options of a PersistentVolume can override these.
            options.splice(..0, ["nosuid", "nodev"]);
            let mut command = tokio::process::Command::new(&self.program);
            command.args(["-t", NAME, "-o", &options.join(",")]);
            command.arg(export(request)).arg(&at.target);
            let message = match program::run(command, VOLUME_PLUGIN_WAIT).await {
                Ok(output) if output.status.success() => return Ok(()),
                Ok(output) => format!("{}: {}{}", output.status, output.stdout, output.stderr),
                Err(error) => error.to_string(),
            };
            Err(DriverError::call(NAME, "mount", &message))
        })
    }

    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            // A lazy unmount also succeeds if the server is gone.
            if mount::is_listed(&at.target)? {
                mount::detach(&at.target)?;
            }
            self.layout.remove_empty(&at.target);
            Ok(())
        })
    }

    fn unstage<'a>(&'a self, _: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }
}
