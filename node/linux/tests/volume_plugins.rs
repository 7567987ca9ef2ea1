//! Tests the volume plug-ins: CSI and flex with their example drivers, and NFS with a script in
//! the place of `mount`. `make cgroup2` also runs NFS with a server.
mod csi_driver;

use contracts::plugin::{PluginHost, request};
use csi_driver::CsiDriver;
use nix::mount::{MntFlags, umount2};
use node::volume::plugin::VolumePlugin;
use node::volume::plugin_volumes::PluginVolumes;
use node_linux::state_file::DiskStateFile;
use node_linux::volume::csi::{CsiPlugin, messages as csi};
use node_linux::volume::flex::FlexPlugin;
use node_linux::volume::layout::Layout;
use node_linux::volume::nfs::NfsPlugin;
use serde_json::json;
use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use testing::{Need, require};

const LOOP_DRIVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/flex/loop");

/// An agent's directory. While it has the file `lose`, drivers report failures.
struct Machine {
    dir: tempfile::TempDir,
    layout: Layout,
    boots: Cell<u32>,
    stages: bool,
}

impl Machine {
    fn new(stages: bool) -> Option<Self> {
        if !require(&[Need::Mounts]) {
            return None;
        }
        let dir = tempfile::tempdir().expect("a directory");
        let layout = Layout::claim(dir.path(), None, false).expect("the directories");
        Some(Self { dir, layout, boots: Cell::new(0), stages })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a shell script, in which `$dir` is the agent's directory.
    fn script(&self, name: &str, body: &str) {
        let path = self.path(name);
        let text = self.path("text");
        let head = format!("#!/bin/sh\ndir={}\n", self.dir.path().display());
        fs::write(&text, head + body).expect("writes");
        // A file that this process has written may be open in a child of another test, and then
        // cannot be executed.
        let installed = Command::new("install").arg("-D").arg(text).arg(path).status();
        assert!(installed.expect("install runs").success());
    }

    /// The mounts in the kubelet directory.
    fn mounts(&self) -> Vec<PathBuf> {
        let table = fs::read_to_string("/proc/self/mounts");
        let kubelet = self.path("kubelet");
        let table = table.expect("the mount table");
        let paths = table.lines().filter_map(|line| line.split(' ').nth(1)).map(PathBuf::from);
        paths.filter(|path| path.starts_with(&kubelet) && *path != kubelet).collect()
    }

    fn loop_devices(&self) -> Vec<String> {
        let list = Command::new("losetup").args(["--noheadings", "-O", "NAME,BACK-FILE"]).output();
        let list =
            String::from_utf8(list.map(|list| list.stdout).unwrap_or_default()).expect("text");
        let ours = list.lines().filter(|line| line.contains(&*self.dir.path().to_string_lossy()));
        ours.filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect()
    }

    fn has_only_empty_directories(&self) -> bool {
        self.mounts().is_empty()
            && fs::read_dir(self.path("kubelet/pods")).expect("lists").count() == 0
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.reboot();
        let _ = self.layout.release();
    }
}

impl PluginHost for Machine {
    async fn open(&self) -> PluginVolumes {
        let csi = CsiPlugin::start(&self.layout);
        csi.settle().await;
        let plugins: Vec<Arc<dyn VolumePlugin>> = vec![
            Arc::new(csi),
            Arc::new(FlexPlugin::new(&self.layout, &self.path("exec"), "n1")),
            Arc::new(NfsPlugin::new(&self.layout, self.path("mount"))),
        ];
        let records = Arc::new(DiskStateFile::new(self.dir.path()));
        let boot = self.boots.get();
        PluginVolumes::open(plugins, records, &boot.to_string()).await.expect("the records load")
    }

    fn is_published(&self, target: &Path) -> bool {
        self.mounts().iter().any(|path| path == target)
    }

    fn staged(&self) -> Option<usize> {
        let plugins = self.path("kubelet/plugins");
        self.stages.then(|| self.mounts().iter().filter(|path| path.starts_with(&plugins)).count())
    }

    fn lose_replies(&self, lose: bool) {
        let file = self.path("lose");
        if lose { fs::write(file, "") } else { fs::remove_file(file) }.expect("the file changes");
    }

    fn reboot(&self) {
        self.boots.set(self.boots.get() + 1);
        for path in self.mounts().iter().rev() {
            let _ = umount2(path, MntFlags::MNT_DETACH);
        }
        for device in self.loop_devices() {
            Command::new("losetup").args(["--detach", &device]).status().expect("losetup runs");
        }
    }
}

#[tokio::test]
async fn the_example_flex_driver_passes_the_contract_and_keeps_the_data() {
    let Some(machine) = Machine::new(true) else { return };
    if !require(&[Need::LoopDevices, Need::Program("mkfs.ext4")]) {
        return;
    }
    let lose = r#"echo '{"status": "Failure", "message": "the disk does not answer"}' >&2; exit 1"#;
    let run = format!("LOOP_DIR=$dir/disks {LOOP_DRIVER} \"$@\"");
    let body =
        format!("if [ -e $dir/lose -a $1 = mountdevice ]; then {run} >$dir/out; {lose}; fi\n{run}");
    machine.script("exec/example.com~loop/loop", &body);
    let spec = json!({"flexVolume": {"driver": "example.com/loop", "options": {"mebibytes": "8"}}});
    contracts::plugin::check(&machine, |_| spec.clone()).await;

    let volumes = machine.open().await;
    let mut writer = request("a", &spec, "writer");
    Arc::make_mut(&mut writer.pod).spec.security_context.fs_group = Some(77);
    fs::write(volumes.publish(&writer).await.expect("a path").join("file"), "x").expect("writes");
    volumes.unpublish("writer").await.expect("it is released");
    let mut reader = request("a", &spec, "reader");
    reader.read_only = true;
    let file = volumes.publish(&reader).await.expect("a path").join("file");
    assert_eq!(std::os::unix::fs::MetadataExt::gid(&file.metadata().expect("it exists")), 77);
    assert!(fs::write(file, "y").is_err(), "the mount is read-only");

    // A pod's own volume of the same name is another disk.
    let mut inline = request("a", &spec, "tenant");
    inline.inline = true;
    for key in ["kubernetes.io/pvOrVolumeName", "kubernetes_io/pvOrVolumeName"] {
        inline.volume["spec"]["flexVolume"]["options"][key] = "a".into();
    }
    assert!(!volumes.publish(&inline).await.expect("a path").join("file").exists());
    for uid in ["reader", "tenant"] {
        volumes.unpublish(uid).await.expect("it is released");
    }
    assert!(machine.has_only_empty_directories());
}

#[tokio::test]
async fn a_flex_driver_that_is_missing_or_broken_is_named_and_leaves_nothing() {
    let Some(machine) = Machine::new(false) else { return };
    let init =
        r#"[ $1 = init ] && exec echo '{"status":"Success","capabilities":{"attach":false}}'"#;
    machine.script("exec/garbage/garbage", &format!("{init}\necho nonsense"));
    machine.script("exec/crash/crash", &format!("{init}\nkill -KILL $$"));
    let volumes = machine.open().await;
    for (driver, expected) in [
        ("missing", "driver missing is not installed"),
        ("../../../bin/sh", "cannot be a file name"),
        ("garbage", "driver garbage: mount failed: exit status: 0: nonsense"),
        ("crash", "driver crash: mount failed: signal: 9"),
    ] {
        let spec = json!({"flexVolume": {"driver": driver}});
        let error = volumes.publish(&request("v", &spec, "u")).await.expect_err(driver).to_string();
        assert!(error.contains(expected), "{error}");
        volumes.unpublish("u").await.expect("the pod can be removed");
        assert!(volumes.pods().is_empty() && machine.has_only_empty_directories());
    }
}

#[tokio::test]
async fn nfs_passes_the_contract_and_gives_mount_its_options() {
    let Some(machine) = Machine::new(false) else { return };
    let body = "echo \"$@\" >$dir/arguments; for target; do :; done; mount -t tmpfs nfs $target
        [ ! -e $dir/lose ] || { echo 'the server does not answer' >&2; exit 32; }";
    machine.script("mount", body);
    let spec = |server: &str| {
        let source = json!({"server": server, "path": "/export"});
        json!({"nfs": source, "mountOptions": ["vers=4.1"]})
    };
    contracts::plugin::check(&machine, |_| spec("files.example")).await;

    let volumes = machine.open().await;
    let mut reader = request("v", &spec("fd00::1"), "u");
    reader.read_only = true;
    let target = volumes.publish(&reader).await.expect("a path");
    assert!(target.ends_with("pods/u/volumes/kubernetes.io~nfs/v"));
    assert_eq!(
        fs::read_to_string(machine.path("arguments")).expect("mount has run"),
        format!("-t nfs -o nosuid,nodev,vers=4.1,ro [fd00::1]:/export {}\n", target.display())
    );
    for server in ["--bind", "/etc", "LABEL=root"] {
        assert!(volumes.publish(&request("v", &spec(server), "tenant")).await.is_err(), "{server}");
    }
}

/// The machine serves `/export` as the root of NFS version 4. The test stops that server.
#[tokio::test]
#[ignore = "needs a kernel with NFS: run `make cgroup2`"]
async fn nfs_passes_the_contract_with_a_server_and_unmounts_without_it() {
    let Some(machine) = Machine::new(false) else { return };
    let body = "/usr/bin/mount \"$@\" || exit
        [ ! -e $dir/lose ] || { echo 'the server does not answer' >&2; exit 32; }";
    machine.script("mount", body);
    // The last unmount waits for the server as long as these options say.
    let options = ["vers=4.1", "timeo=20", "retrans=1"];
    let spec = |server: &str, path: &str| {
        let source = json!({"server": server, "path": path});
        json!({"nfs": source, "mountOptions": options})
    };
    fs::create_dir("/export/data").expect("the export exists");
    contracts::plugin::check(&machine, |_| spec("localhost", "/data")).await;

    let volumes = machine.open().await;
    let writer = request("v", &spec("127.0.0.1", "/data"), "writer");
    fs::write(volumes.publish(&writer).await.expect("a path").join("file"), "x").expect("writes");
    assert_eq!(fs::read("/export/data/file").expect("the server has it"), b"x");

    let mut reader = request("v", &spec("::1", "/data"), "reader");
    reader.read_only = true;
    let file = volumes.publish(&reader).await.expect("a path").join("file");
    assert_eq!(fs::read(&file).expect("the pod sees it"), b"x");
    assert!(fs::write(file, "y").is_err(), "the mount is read-only");
    assert!(fs::read_to_string("/proc/self/mounts").expect("the table").contains("vers=4.1,"));

    let missing = request("v", &spec("localhost", "/missing"), "refused");
    let error = volumes.publish(&missing).await.expect_err("it is not exported").to_string();
    assert!(error.contains("reason given by server"), "{error}");

    fs::write("/proc/fs/nfsd/threads", "0\n").expect("the server stops");
    for uid in ["writer", "reader", "refused"] {
        volumes.unpublish(uid).await.expect("it is released");
    }
    assert!(machine.has_only_empty_directories());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_csi_driver_passes_the_contract_and_gets_the_paths_of_a_kubelet() {
    let Some(machine) = Machine::new(true) else { return };
    let driver = CsiDriver::start(machine.dir.path());
    let spec = |handle: &str| {
        json!({
            "csi": {"driver": csi_driver::NAME, "volumeHandle": handle, "fsType": "xfs"},
            "mountOptions": ["noatime"], "capacity": {"storage": "2Ki"},
        })
    };
    for name in ["a", "b", "h"] {
        driver.create(name);
    }
    contracts::plugin::check(&machine, spec).await;

    let volumes = machine.open().await;
    let mut wanted = request("pv", &spec("h"), "u");
    wanted.publish_secrets.insert("key".into(), b"secret".into());
    let target = volumes.publish(&wanted).await.expect("it is published");
    let sent: csi::NodePublishVolumeRequest = driver.last("NodePublishVolume");
    assert_eq!(sent.target_path, "/var/lib/kubelet/pods/u/volumes/kubernetes.io~csi/pv/mount");
    assert_eq!(sent.secrets["key"], "secret");
    let mount = sent.volume_capability.and_then(|capability| capability.mount).expect("a mount");
    assert_eq!((mount.fs_type.as_str(), mount.mount_flags), ("xfs", vec!["noatime".into()]));

    assert!(volumes.expand(&wanted).await.expect("it grows"));
    let sent: csi::NodeExpandVolumeRequest = driver.last("NodeExpandVolume");
    assert_eq!(sent.capacity_range.map(|range| range.required_bytes), Some(2_048));
    volumes.check(&wanted).await.expect("the volume is healthy");
    umount2(&target, MntFlags::empty()).expect("it is mounted");
    let problem = volumes.check(&wanted).await.expect_err("the driver reports a problem");
    assert!(problem.to_string().ends_with("does not show the volume"), "{problem}");

    volumes.unpublish("u").await.expect("it is released");
    volumes.republish(&wanted).await.expect("a released volume is left alone");
    assert!(machine.has_only_empty_directories());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_csi_registrar_that_answers_garbage_is_named_and_one_that_hangs_delays_no_other() {
    let Some(machine) = Machine::new(true) else { return };
    let listen = |name: &str| {
        let path = machine.path("kubelet/plugins_registry").join(name);
        tokio::net::UnixListener::bind(path).expect("it listens")
    };
    let garbage = listen("garbage.sock");
    rt::spawn("registrar", async move {
        while let Ok((mut stream, _)) = garbage.accept().await {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, b"this is not HTTP/2").await;
        }
    });
    let spec = json!({"csi": {"driver": "other", "volumeHandle": "h"}});
    let volumes = machine.open().await;
    let error = volumes.publish(&request("v", &spec, "u")).await.expect_err("it is missing");
    assert!(error.to_string().contains("garbage.sock: GetInfo failed"), "{error}");
    assert!(volumes.pods().is_empty());

    let _hanging = listen("a-hanging.sock");
    let _driver = CsiDriver::start(machine.dir.path());
    let plugin = CsiPlugin::start(&machine.layout);
    let mut drivers = plugin.csi_drivers().expect("a list");
    let listed = drivers.wait_for(|list| !list.is_empty()).await.expect("the plug-in runs").clone();
    assert_eq!(listed[0].name, csi_driver::NAME);
    assert_eq!(listed[0].volumes_max, Some(csi_driver::VOLUMES_MAX));
}
