//! The fixture of runtime tests: a directory, a locally built busybox image, and each runtime that
//! this machine supports.
pub(crate) mod containerd;

use containerd::Containerd;
use node::network::PodNetwork;
use node::runtime::Runtime;
use node_linux::image::archive;
use node_linux::image::store::ImageStore;
use node_linux::network::bridge::Bridge;
use node_linux::runtime::cri::Cri;
use node_linux::runtime::embedded::Embedded;
use node_linux::runtime::handler;
use node_linux::shim::protocol::Engine;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use testing::{Need, require};

pub(crate) const IMAGE: &str = "localhost/busybox:test";

pub(crate) struct RuntimeFixture {
    dir: tempfile::TempDir,
    kind: Kind,
}

enum Kind {
    Embedded { engine: Engine, network: Arc<dyn PodNetwork> },
    Cri(Containerd),
}

#[allow(dead_code, reason = "each test file uses its part")]
impl RuntimeFixture {
    /// Each constructor returns `None` if the machine lacks a prerequisite, and panics on an error.
    pub(crate) fn process() -> Option<Self> {
        require(&[Need::Busybox]).then(|| Self::new(Engine::Process, "", &std::env::temp_dir()))
    }

    pub(crate) fn oci() -> Option<Self> {
        Self::oci_in(&std::env::temp_dir())
    }

    pub(crate) fn oci_in(parent: &Path) -> Option<Self> {
        let bridge = format!("rx{}", std::process::id());
        require(&[Need::Containers, Need::Busybox]).then(|| Self::new(Engine::Oci, &bridge, parent))
    }

    /// Starts a private containerd.
    pub(crate) async fn containerd() -> Option<Self> {
        Self::containerd_in(&std::env::temp_dir()).await
    }

    pub(crate) async fn containerd_in(parent: &Path) -> Option<Self> {
        if !Containerd::is_supported() {
            return None;
        }
        let dir = tempfile::tempdir_in(parent).expect("a directory");
        let kind = Kind::Cri(Containerd::start(dir.path(), true).await.expect("containerd starts"));
        Some(Self { dir, kind })
    }

    fn new(engine: Engine, bridge: &str, parent: &Path) -> Self {
        let dir = tempfile::tempdir_in(parent).expect("a directory");
        let archive_path = dir.path().join("busybox.tar");
        busybox(&archive_path).expect("writes the image");
        let images = ImageStore::open(&dir.path().join("images"), &binary()).expect("opens");
        archive::load(&images, &archive_path, None).expect("loads the image");

        let network = Bridge::new(dir.path(), &format!("test{}", std::process::id()), bridge);
        network.set_pod_cidr("10.244.200.0/24").expect("a valid range");
        Self { dir, kind: Kind::Embedded { engine, network: Arc::new(network) } }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn image(&self) -> &'static str {
        IMAGE
    }

    /// Whether this is the built-in runtime, with Rutter's shim and the built-in image.
    pub(crate) fn embedded(&self) -> bool {
        matches!(self.kind, Kind::Embedded { .. })
    }

    /// Adds the images of an OCI archive.
    pub(crate) fn import(&self, path: &Path) -> Result<(), String> {
        if let Kind::Cri(containerd) = &self.kind {
            return containerd.import(path);
        }
        let images = ImageStore::open(&self.dir().join("images"), &binary())
            .map_err(|error| error.to_string())?;
        archive::load(&images, path, None).map(drop).map_err(|error| error.to_string())
    }

    /// `OCI_RUNTIME` names another program than runc.
    pub(crate) async fn open(&self) -> Result<Box<dyn Runtime>, String> {
        let program = std::env::var("OCI_RUNTIME").unwrap_or_else(|_| "runc".into());
        self.open_with_handlers(&[&format!("runc={program}")]).await
    }

    /// `flags` are values of `--runtime-handler`. Only the OCI engine uses them.
    pub(crate) async fn open_with_handlers(
        &self,
        flags: &[&str],
    ) -> Result<Box<dyn Runtime>, String> {
        let (engine, network) = match &self.kind {
            Kind::Embedded { engine, network } => (*engine, network.clone()),
            Kind::Cri(containerd) => {
                let made = Cri::open(&containerd.socket(), None).await;
                return made
                    .map(|runtime| Box::new(runtime) as Box<dyn Runtime>)
                    .map_err(|error| error.to_string());
            }
        };
        let images = Arc::new(
            ImageStore::open(&self.dir.path().join("images"), &binary())
                .map_err(|error| error.to_string())?
                .with_local_registries(),
        );
        let made =
            Embedded::open(self.dir.path(), &binary(), engine, images, network, vec![]).await;
        let made = made.map_err(|error| error.to_string())?.with_small_shim(Some(shim()));
        if engine == Engine::Process {
            return Ok(Box::new(made));
        }
        let flags = flags.iter().map(|flag| flag.parse()).collect::<Result<Vec<_>, _>>()?;
        let handlers = handler::find_all(&flags).await.map_err(|error| error.to_string())?;
        Ok(Box::new(made.with_handlers(handlers)))
    }

    pub(crate) async fn clean(self) {
        if let Kind::Embedded { engine: Engine::Oci, network } = &self.kind {
            network.purge().await;
        }
    }
}

/// The program of the built-in image.
pub(crate) fn binary() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_rutter-test-programs"))
}

pub(crate) fn shim() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_rutter-shim"))
}

/// The first of `files` that exists in the cgroup of a container or pod. The names differ between
/// cgroup v1 and v2.
#[allow(dead_code, reason = "each test file uses its part")]
pub(crate) fn cgroup_file(container: &str, files: &[&str]) -> Option<PathBuf> {
    let mut dirs = vec![PathBuf::from("/sys/fs/cgroup")];
    while let Some(dir) = dirs.pop() {
        if dir.file_name().is_some_and(|name| name.to_string_lossy().contains(container)) {
            let found = files.iter().map(|file| dir.join(file)).find(|path| path.exists());
            if found.is_some() {
                return found;
            }
        }
        let below =
            std::fs::read_dir(&dir).into_iter().flatten().flatten().map(|entry| entry.path());
        dirs.extend(below.filter(|path| path.is_dir() && !path.is_symlink()));
    }
    None
}

/// The first number in such a file.
#[allow(dead_code, reason = "each test file uses its part")]
pub(crate) fn cgroup_value(container: &str, files: [&str; 2]) -> Option<i64> {
    let text = std::fs::read_to_string(cgroup_file(container, &files)?).ok()?;
    text.split_whitespace().next()?.parse().ok()
}

/// Kills the shim of a sandbox, as the kernel does when memory runs out.
#[allow(dead_code, reason = "each test file uses its part")]
pub(crate) fn kill_shim(sandbox: &str) {
    for process in std::fs::read_dir("/proc").expect("processes").flatten() {
        let command_line = std::fs::read(process.path().join("cmdline")).unwrap_or_default();
        let command_line = String::from_utf8_lossy(&command_line).into_owned();
        let pid = process.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(pid) = pid
            && command_line.contains("pod-shim")
            && command_line.contains(sandbox)
        {
            nix::sys::signal::kill(
                nix::unistd::Pid::from_raw(pid),
                nix::sys::signal::Signal::SIGKILL,
            )
            .expect("kills");
        }
    }
}

/// An OCI archive with busybox and its links, as a registry would hold it.
pub(crate) fn busybox(path: &Path) -> Result<(), String> {
    busybox_with_command(path, IMAGE, &["/bin/sh"])
}

/// Like `busybox`, with another name and command.
fn busybox_with_command(path: &Path, name: &str, command: &[&str]) -> Result<(), String> {
    let binary = ["/bin/busybox", "/usr/bin/busybox"]
        .iter()
        .find(|path| Path::new(path).exists())
        .ok_or("needs busybox-static")?;
    let list = std::process::Command::new(binary)
        .arg("--list")
        .output()
        .map_err(|error| error.to_string())?;
    let mut layer = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    let bytes = std::fs::read(binary).map_err(|error| error.to_string())?;
    for dir in ["bin/", "etc/", "tmp/", "proc/", "sys/", "dev/", "var/"] {
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        layer.append_data(&mut header, dir, std::io::empty()).map_err(|error| error.to_string())?;
    }
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(bytes.len() as u64);
    layer.append_data(&mut header, "bin/busybox", &bytes[..]).map_err(|error| error.to_string())?;
    for name in String::from_utf8_lossy(&list.stdout).lines().filter(|name| *name != "busybox") {
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        layer
            .append_link(&mut header, format!("bin/{name}"), "busybox")
            .map_err(|error| error.to_string())?;
    }
    let layer = layer.into_inner().map_err(|error| error.to_string())?;
    let digest = |bytes: &[u8]| node::image::digest_of(bytes);
    let config = json!({
        "architecture": rt::process::architecture(), "os": "linux",
        "config": {"Env": ["PATH=/bin"], "Cmd": command},
        "rootfs": {"type": "layers", "diff_ids": [digest(&layer)]},
    })
    .to_string();
    let manifest = json!({
        "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": {
            "mediaType": "application/vnd.oci.image.config.v1+json",
            "digest": digest(config.as_bytes()), "size": config.len(),
        },
        "layers": [{
            "mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": digest(&layer),
            "size": layer.len(),
        }],
    })
    .to_string();
    let index = json!({
        "schemaVersion": 2,
        "manifests": [{
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "digest": digest(manifest.as_bytes()), "size": manifest.len(),
            "platform": {"os": "linux", "architecture": rt::process::architecture()},
            "annotations": {"io.containerd.image.name": name},
        }],
    })
    .to_string();
    let mut out =
        tar::Builder::new(std::fs::File::create(path).map_err(|error| error.to_string())?);
    let blob = |bytes: &[u8]| format!("blobs/sha256/{}", &digest(bytes)["sha256:".len()..]);
    let parts: [(String, &[u8]); 5] = [
        ("oci-layout".into(), br#"{"imageLayoutVersion":"1.0.0"}"#),
        (blob(&layer), &layer),
        (blob(config.as_bytes()), config.as_bytes()),
        (blob(manifest.as_bytes()), manifest.as_bytes()),
        ("index.json".into(), index.as_bytes()),
    ];
    for (name, bytes) in parts {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        out.append_data(&mut header, name, bytes).map_err(|error| error.to_string())?;
    }
    out.finish().map_err(|error| error.to_string())
}
