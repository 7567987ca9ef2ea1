//! Runs the same images on the embedded runtime and on containerd, and compares what a container
//! sees: each file of its root, and its user. `docs/reference/differences.md` lists where they
//! differ.
mod archive;
mod stacks;

use crate::runtime_fixture::{RuntimeFixture, binary};
use crate::runtimes::{sandbox, shell};
use archive::{Entry, Layout, directory, file, layer, symlink};
use contracts::runtime::until;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use node::runtime::{ContainerSpec, Runtime};
use node_linux::image::store::ImageStore;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use testing::eventually_async;

const PASSWD: &[u8] = b"root:x:0:0::/root:/bin/sh\n\n# comment\nalias:x:1200:1299::/:/bin/sh\n \
    app:x:1200:1300:M\xfcller:/home/app:/bin/sh\r\nshort:x:5:6";
/// containerd 1.6.20 finds further groups only for a `runAsUser`, so only that user has some.
const GROUP: &str =
    "root:x:0:\napp:x:1301:app\nextra:x:1400:\nweb:x:33:other\nold:x:34:other,alias";

/// One container of the comparison.
struct Case {
    name: String,
    /// The image's configuration.
    config: Value,
    /// The layers above busybox, lowest first.
    layers: Vec<Vec<u8>>,
    change: fn(&mut ContainerSpec),
}

impl Case {
    fn new(name: &str, layers: Vec<Vec<u8>>) -> Self {
        Self { name: name.into(), config: json!({}), layers, change: |_| () }
    }

    fn user(name: &str, user: &str, layers: &[&[Entry]]) -> Self {
        let layers = layers.iter().map(|entries| layer(entries)).collect();
        Self { config: json!({"User": user}), ..Self::new(name, layers) }
    }

    fn image(&self) -> String {
        format!("localhost/{}:1", self.name)
    }
}

fn cases() -> Vec<Case> {
    let seed = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|seed| seed.parse().ok());
    let users =
        |dir: &str| [file(&format!("{dir}/passwd"), PASSWD), file(&format!("{dir}/group"), GROUP)];
    let links = [symlink("etc/passwd", "/store/passwd"), symlink("etc/group", "../store/group")];
    let linked_files = [&users("store")[..], &links].concat();
    let linked_directory = [&users("store")[..], &[symlink("etc", "/store")]].concat();
    let deleted = [file("etc/.wh.passwd", "")];
    let volume = [directory("data").owner(3, 4).mode(0o770), file("data/a/b", "c").owner(5, 6)];
    vec![
        Case::new("headers", stacks::headers()),
        Case::new("changes", stacks::changes()),
        Case::new("many", stacks::many()),
        Case::new("generated", stacks::generated(seed.unwrap_or(1), 60)),
        Case::user("name", "app", &[&users("etc")]),
        Case::user("number", "5", &[&users("etc")]),
        Case::user("linked-files", "app:extra", &[&linked_files]),
        Case {
            change: |spec| spec.user = Some(1_200),
            ..Case::user("linked-etc", "5:7", &[&linked_directory])
        },
        Case::user("deleted", "1200", &[&users("etc"), &deleted]),
        Case {
            config: json!({"Volumes": {"/data": {}, "/new/volume": {}}, "WorkingDir": "/data"}),
            change: |spec| spec.read_only_root = true,
            ..Case::new("volumes", vec![layer(&volume)])
        },
    ]
}

#[tokio::test]
async fn a_container_sees_the_same_image_as_under_containerd() {
    let memory = MemoryDirectory::new();
    let home = memory.0.path();
    let Some(theirs) = RuntimeFixture::containerd_in(home).await else { return };
    let Some(ours) = RuntimeFixture::oci_in(home) else { return };
    let cases = cases();
    let archive = ours.dir().join("cases.tar");
    std::fs::write(&archive, images(&cases)).expect("writes");

    let expected = observe_all(&theirs, &archive, &cases).await;
    let found = observe_all(&ours, &archive, &cases).await;
    ours.clean().await;

    let mut differences = Vec::new();
    for key in expected.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
        let expected = expected.get(key);
        let found = found.get(key);
        if expected != found {
            differences.push(format!("{key}\n  containerd: {expected:?}\n  Rutter:     {found:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(found.len() > 600, "only {} files were compared", found.len());
}

#[test]
fn an_archive_of_docker_may_have_a_repeated_layer_as_a_symlink() {
    let dir = tempfile::tempdir().expect("a directory");
    let content = layer(&[file("a", "b")]);
    let config = json!({"rootfs": {"diff_ids": vec![node::image::digest_of(&content); 2]}});
    let manifest = json!([{"Config": "c.json", "Layers": ["1/layer.tar", "2/layer.tar"]}]);
    let saved = layer(&[
        symlink("1/layer.tar", "../2/layer.tar"),
        file("2/layer.tar", content),
        file("c.json", config.to_string()),
        file("manifest.json", manifest.to_string()),
    ]);
    std::fs::write(dir.path().join("saved.tar"), saved).expect("writes");

    let store = ImageStore::open(&dir.path().join("images"), &binary()).expect("opens");
    let loaded = node_linux::image::archive::load(&store, &dir.path().join("saved.tar"), Some("a"));
    assert_eq!(loaded.expect("loads")[0].lowers.len(), 2);
}

#[test]
fn an_archive_with_a_damaged_configuration_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = ImageStore::open(&dir.path().join("images"), &binary()).expect("opens");
    let load = |archive: &[u8]| {
        let path = dir.path().join("saved");
        std::fs::write(&path, archive).expect("writes");
        node_linux::image::archive::load(&store, &path, Some("a"))
    };
    let content = layer(&[file("a", "b")]);
    let config = json!({"rootfs": {"diff_ids": [node::image::digest_of(&content)]}}).to_string();
    let saved = |digest: String| {
        let name = format!("{}.json", digest.trim_start_matches("sha256:"));
        let manifest = json!([{"Config": name, "Layers": ["1.tar"]}]).to_string();
        layer(&[file("1.tar", &content), file(&name, &config), file("manifest.json", manifest)])
    };

    let error = load(&saved(node::image::digest_of(b"another"))).expect_err("a wrong name");
    assert!(error.to_string().contains("has digest"), "{error}");

    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let intact = saved(node::image::digest_of(config.as_bytes()));
    std::io::Write::write_all(&mut encoder, &intact).expect("compresses");
    let mut compressed = encoder.finish().expect("compresses");
    load(&compressed).expect("loads");
    // The file ends with four bytes of its checksum, and four of its size.
    let checksum = compressed.len() - 8;
    compressed[checksum] ^= 1;
    load(&compressed).expect_err("a wrong checksum");
}

/// On a busy disk, containerd takes minutes to sync its records of so many layers.
struct MemoryDirectory(tempfile::TempDir);

impl MemoryDirectory {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        // Without root this fails, and the test is skipped.
        let _ = mount(Some("tmpfs"), dir.path(), Some("tmpfs"), MsFlags::empty(), None::<&str>);
        Self(dir)
    }
}

impl Drop for MemoryDirectory {
    fn drop(&mut self) {
        // It fails if nothing was mounted.
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

/// The archive with the images of all cases.
fn images(cases: &[Case]) -> Vec<u8> {
    let mut layout = Layout::default();
    let busybox =
        ["/bin/busybox", "/usr/bin/busybox"].iter().find_map(|path| std::fs::read(path).ok());
    let base = layout.layer(layer(&[
        file("bin/busybox", busybox.expect("the fixtures have found busybox")),
        symlink("bin/sh", "busybox"),
        file("lowest/file", ""),
        file("lowest/.wh.file", ""),
    ]));
    for case in cases {
        let mut layers = vec![base.clone()];
        layers.extend(case.layers.iter().map(|bytes| layout.layer(bytes.clone())));
        layout.image(&case.image(), &case.config, &layers);
    }
    layout.into_tar()
}

/// Runs each case, and returns descriptions by the case's name and a path.
async fn observe_all(
    fixture: &RuntimeFixture,
    archive: &Path,
    cases: &[Case],
) -> BTreeMap<String, String> {
    fixture.import(archive).expect("imports");
    let runtime = fixture.open().await.expect("opens");
    let uid = format!("images-{}-{}", runtime.info().name, std::process::id());
    let pod = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");

    let mut seen = BTreeMap::new();
    for case in cases {
        // containerd's CRI service learns of an import with a delay.
        let image = async || runtime.image(&case.image()).await.expect("answers");
        eventually_async(&format!("{} is imported", case.name), image).await;

        let mark = format!("{uid}-{}", case.name);
        let script = "busybox touch . 2> /dev/null; echo $?; exec busybox sleep 600";
        let mut spec = ContainerSpec { image: case.image(), ..shell(fixture, &case.name, script) };
        spec.env = vec![("PATH".into(), "/bin".into()), ("MARK".into(), mark.clone())];
        (case.change)(&mut spec);
        let id = runtime.create(&pod, spec).await.expect(&case.name);
        runtime.start(&id).await.expect(&case.name);

        let process = sleeping_process(&*runtime, &uid, &mark).await;
        let status = std::fs::read_to_string(process.join("status")).expect("a status");
        let is_identity = |line: &&str| ["Uid", "Gid", "Gro"].contains(&&line[..3]);
        let identity: Vec<&str> = status.lines().filter(is_identity).collect();
        seen.insert(format!("{} user", case.name), identity.join(" "));
        for (path, description) in describe_tree(&process.join("root")) {
            seen.insert(format!("{} /{}", case.name, path.display()), description);
        }
    }
    runtime.remove_sandbox(&pod).await.expect("removes");
    seen
}

/// Waits until the container with `mark` sleeps, and returns its directory in `/proc`.
async fn sleeping_process(runtime: &dyn Runtime, uid: &str, mark: &str) -> PathBuf {
    let variable = format!("MARK={mark}");
    let find = || {
        let has = |process: &Path, file: &str, text: &str| {
            let bytes = std::fs::read(process.join(file)).unwrap_or_default();
            bytes.split(|byte| *byte == 0).any(|part| part == text.as_bytes())
        };
        let processes = std::fs::read_dir("/proc").expect("lists").flatten();
        let mut processes = processes.map(|entry| entry.path());
        processes.find(|path| has(path, "cmdline", "sleep") && has(path, "environ", &variable))
    };
    until(runtime, uid, mark, |_| find().is_some()).await;
    find().expect("it still sleeps")
}

/// Describes each file below `root`, apart from those that the runtime mounts.
fn describe_tree(root: &Path) -> BTreeMap<PathBuf, String> {
    const MOUNTED: [&str; 6] = ["dev", "proc", "sys", "hosts", "hostname", "resolv.conf"];
    let mut descriptions = BTreeMap::new();
    // The first path of each inode, which shows the hard links.
    let mut inodes = BTreeMap::new();
    let mut pending = BTreeSet::from([PathBuf::new()]);
    while let Some(path) = pending.pop_first() {
        let location = root.join(&path);
        let Ok(meta) = std::fs::symlink_metadata(&location) else {
            // overlayfs lists the whiteouts of a directory that only one layer has.
            descriptions.insert(path, "only listed".into());
            continue;
        };
        let content = if meta.is_dir() {
            let names = std::fs::read_dir(&location).expect("lists");
            let names = names.map(|entry| entry.expect("an entry").file_name());
            let names = names.filter(|name| !MOUNTED.iter().any(|mounted| name == mounted));
            pending.extend(names.map(|name| path.join(name)));
            String::new()
        } else {
            let content = match meta.file_type() {
                kind if kind.is_symlink() => format!("{:?}", std::fs::read_link(&location)),
                kind if kind.is_file() => {
                    node::image::digest_of(&std::fs::read(&location).expect("reads"))
                }
                _ => format!("device {}", meta.rdev()),
            };
            let first = inodes.entry((meta.dev(), meta.ino())).or_insert_with(|| path.clone());
            format!("{content}, {} links, first {first:?}", meta.nlink())
        };
        // No header has such a late time.
        let time = match meta.mtime() {
            1_000_000_000.. => "now".to_owned(),
            seconds => format!("{seconds}.{:09}", meta.mtime_nsec()),
        };
        let mode = meta.mode();
        let user = meta.uid();
        let group = meta.gid();
        let attributes = extended_attributes(&location);
        descriptions
            .insert(path, format!("{mode:o} {user}:{group} {time} {attributes:?} {content}"));
    }
    descriptions
}

fn extended_attributes(path: &Path) -> BTreeMap<CString, Vec<u8>> {
    let path = CString::new(path.as_os_str().as_bytes()).expect("no zero byte");
    let filled = |buffer: &[u8], size: isize| buffer[..size.try_into().expect("succeeds")].to_vec();
    let mut buffer = [0_u8; 1_024];
    // SAFETY: the path ends in a zero byte, and the buffer has the given length.
    let size = unsafe { libc::llistxattr(path.as_ptr(), buffer.as_mut_ptr().cast(), buffer.len()) };
    let mut attributes = BTreeMap::new();
    for name in filled(&buffer, size).split_inclusive(|byte| *byte == 0) {
        let name = CStr::from_bytes_with_nul(name).expect("a name");
        // SAFETY: both strings end in a zero byte, and the buffer has the given length.
        let size = unsafe {
            libc::lgetxattr(path.as_ptr(), name.as_ptr(), buffer.as_mut_ptr().cast(), buffer.len())
        };
        attributes.insert(name.to_owned(), filled(&buffer, size));
    }
    attributes
}
