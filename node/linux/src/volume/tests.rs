//! Tests of volume setup, refresh, mounts and removal in a temporary directory.
use super::*;
use serde_json::{Value, json};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use testing::{Need, require, require_for};

struct Fixture {
    dir: tempfile::TempDir,
    volumes: Directory,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let volumes = Directory::new(dir.path());
        Self { dir, volumes }
    }

    /// The path of a file in a volume of any type, or else in the pod's directory.
    fn of(&self, path: &str) -> PathBuf {
        let home = self.dir.path().join("kubelet/pods/u1");
        let volume = path.split('/').next().unwrap_or_default();
        let mut types = std::fs::read_dir(home.join("volumes")).into_iter().flatten().flatten();
        let found = types.find(|dir| dir.path().join(volume).exists());
        found.map_or(home, |dir| dir.path()).join(path)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        // Nothing may stay mounted in a test's directory.
        let _ = mount::unmount_below(self.dir.path());
    }
}

fn pod(volumes: Value, mounts: Value, security: Value) -> Pod {
    Pod::read(&json!({
        "metadata": {"name": "p", "namespace": "d", "uid": "u1"},
        "spec": {
            "volumes": volumes, "securityContext": security,
            "containers": [{"name": "c", "volumeMounts": mounts}],
        },
    }))
    .expect("a pod")
}

fn sources(data: Value) -> Sources {
    let map = json!({"kind": "ConfigMap", "data": data});
    Sources { config_maps: [("m".to_owned(), map.into())].into(), ..Sources::default() }
}

fn text(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).expect("is there").permissions().mode() & 0o7777
}

#[test]
fn volume_files_are_replaced_atomically() {
    let fixture = Fixture::new();
    let volumes = json!([{
        "name": "v",
        "configMap": {
            "name": "m", "defaultMode": 0o600,
            "items": [{"key": "a", "path": "a"}, {"key": "b", "path": "deep/b", "mode": 0o640}],
            "optional": true,
        },
    }]);
    let pod = pod(volumes, json!([{"name": "v", "mountPath": "/v"}]), json!({}));
    fixture.volumes.make(&pod, &sources(json!({"a": "1", "b": "2"}))).expect("made");
    let at = fixture.of("v");
    assert_eq!((text(&at.join("a")), text(&at.join("deep/b"))), ("1".into(), "2".into()));
    assert_eq!((mode(&at.join("a")), mode(&at.join("deep/b")), mode(&at)), (0o600, 0o640, 0o755));
    assert_eq!(std::fs::read_link(at.join("deep")).expect("a link"), Path::new("..data/deep"));
    let data = || std::fs::read_link(at.join("..data")).expect("a link");
    let first = data();

    fixture.volumes.make(&pod, &sources(json!({"a": "1", "b": "2"}))).expect("made");
    assert_eq!(data(), first, "nothing has changed");

    // The next update removes the remains of an interrupted one.
    std::fs::create_dir(at.join("..2000_01_01_00_00_00.1")).expect("made");
    symlink("nowhere", at.join("..data_tmp")).expect("made");
    fixture.volumes.make(&pod, &sources(json!({"a": "3"}))).expect("made");
    assert_ne!(data(), first);
    let mut names: Vec<_> =
        std::fs::read_dir(&at).expect("reads").flatten().map(|entry| entry.file_name()).collect();
    names.sort();
    let mut expected = [data().into_os_string(), "..data".into(), "a".into()];
    expected.sort();
    assert_eq!(names, expected);
    assert_eq!(text(&at.join("a")), "3");

    let mounts = fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    assert_eq!(
        mounts,
        [Mount { source: at, target: "/v".into(), read_only: true, ..Mount::default() }]
    );
    assert_eq!(fixture.volumes.uids(), ["u1"]);
    fixture.volumes.remove("u1").expect("removed");
    fixture.volumes.remove("u1").expect("removed twice");
    assert!(fixture.volumes.uids().is_empty());
}

#[test]
fn setup_errors_name_the_volume_and_the_cause() {
    let fixture = Fixture::new();
    let file = fixture.dir.path().join("file");
    std::fs::write(&file, "").expect("writes");
    let table = [
        (
            json!({"name": "v", "configMap": {"name": "none"}}),
            "volume \"v\" : configmap \"none\" not found",
        ),
        (json!({"name": "v", "rbd": {"image": "x"}}), "rbd is not supported"),
        (json!({"name": "v", "emptyDir": {"medium": "HugePages"}}), "medium"),
        (json!({"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": "much"}}), "sizeLimit"),
        (
            json!({"name": "v", "hostPath": {"path": file, "type": "Directory"}}),
            "is not a directory",
        ),
        (
            json!({"name": "v", "hostPath": {"path": file, "type": "Socket"}}),
            "is not a socket file",
        ),
        (
            json!({"name": "v", "hostPath": {"path": "/dev/null", "type": "BlockDevice"}}),
            "is not a block device",
        ),
        (
            json!({"name": "v", "hostPath": {"path": file.join("below"), "type": "File"}}),
            "is not a file",
        ),
        (json!({"name": "v", "hostPath": {"path": "a/b"}}), "absolute"),
        (json!({"name": "v", "hostPath": {"path": "/a/../b"}}), "absolute"),
        (json!({"name": "v", "hostPath": {"path": "/", "type": "Tape"}}), "invalid volume type"),
    ];
    for (volume, expected) in table {
        let error =
            fixture.volumes.make(&pod(json!([volume]), json!([]), json!({})), &Sources::default());
        let error = error.expect_err(expected).to_string();
        assert!(
            error.starts_with("MountVolume.SetUp failed for volume \"v\"")
                && error.contains(expected),
            "{error} / {expected}"
        );
    }
    for uid in ["", "..", ".", "a/b", ".hidden"] {
        assert!(fixture.volumes.remove(uid).is_err(), "{uid:?}");
    }
}

#[test]
fn an_image_volume_has_the_files_of_all_layers_and_is_read_only() {
    let fixture = Fixture::new();
    let layers = ["top", "bottom"].map(|name| fixture.dir.path().join(name));
    for (layer, files) in layers.iter().zip([&["a", "dir/b"][..], &["a", "c"]]) {
        for file in files {
            let location = layer.join(file);
            std::fs::create_dir_all(location.parent().expect("a parent")).expect("makes");
            std::fs::write(location, layer.file_name().expect("a name").as_encoded_bytes())
                .expect("writes");
        }
    }
    let volumes = json!([
        {"name": "v", "image": {"reference": "i:1"}},
        {"name": "w", "image": {"reference": "i:2"}},
    ]);
    let pod = pod(volumes, json!([{"name": "v", "mountPath": "/v"}]), json!({}));
    let error = fixture
        .volumes
        .make(&pod, &Sources::default())
        .expect_err("the image is not here")
        .to_string();
    assert!(error.contains("volume \"v\"") && error.contains("not pulled yet"), "{error}");
    let images =
        [("i:1".to_owned(), layers.to_vec()), ("i:2".to_owned(), layers[1..].to_vec())].into();
    fixture.volumes.make(&pod, &Sources { images, ..Sources::default() }).expect("made");
    fixture.volumes.make(&pod, &Sources::default()).expect("it stays as it is");
    let at = fixture.of("v");
    assert_eq!((text(&at.join("a")), text(&at.join("c"))), ("top".into(), "bottom".into()));
    assert_eq!(
        (text(&at.join("dir/b")), text(&fixture.of("w").join("a"))),
        ("top".into(), "bottom".into())
    );
    assert_eq!(
        std::fs::write(at.join("new"), "").is_err(),
        Need::Mounts.is_met(),
        "only a mount can be read-only"
    );
    let mounts = fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    assert!(mounts[0].read_only && mounts[0].source == at);
    let table = std::fs::read_to_string("/proc/self/mountinfo").expect("the mounts");
    let named = table.lines().any(|line| {
        line.contains(&*at.to_string_lossy()) && crate::overlay::is_in_volume(line, &layers[0])
    });
    assert_eq!(named, Need::Mounts.is_met(), "garbage collection must find the layers of a mount");
    fixture.volumes.remove("u1").expect("removed");
    assert!(layers[0].join("a").is_file(), "the image stays");
}

#[test]
fn host_paths_are_checked_and_created_by_type() {
    let fixture = Fixture::new();
    let at = |name: &str| fixture.dir.path().join(name);
    let make = |path: &Path, kind: &str| {
        let volumes = json!([{"name": "v", "hostPath": {"path": path, "type": kind}}]);
        let pod =
            pod(volumes, json!([{"name": "v", "mountPath": "v", "readOnly": true}]), json!({}));
        fixture
            .volumes
            .make(&pod, &Sources::default())
            .and_then(|()| fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]))
            .map_err(|error| error.to_string())
    };
    let expected = |path: &Path| {
        Ok(vec![Mount {
            source: path.into(),
            target: "/v".into(),
            read_only: true,
            ..Mount::default()
        }])
    };
    for (name, kind) in [
        ("a/b", "DirectoryOrCreate"),
        ("a/b", "Directory"),
        ("a/f", "FileOrCreate"),
        ("a/f", "File"),
        ("new", ""),
    ] {
        assert_eq!(make(&at(name), kind), expected(&at(name)), "{name} {kind}");
    }
    assert_eq!(make(Path::new("/dev/null"), "CharDevice"), expected(Path::new("/dev/null")));
    assert!(at("a/f").is_file() && at("new").is_dir());
    fixture.volumes.remove("u1").expect("removed");
    assert!(at("a/f").is_file(), "a hostPath is never removed");
}

#[test]
fn an_empty_dir_keeps_its_files_when_it_is_set_up_again() {
    let fixture = Fixture::new();
    let medium = if crate::privileges::may_mount() { "Memory" } else { "" };
    let volumes = json!([
        {"name": "disk", "emptyDir": {}},
        {"name": "memory", "emptyDir": {"medium": medium, "sizeLimit": "1Mi"}},
    ]);
    let root = mount::is_root();
    let pod = pod(volumes, json!([]), json!({"fsGroup": 4_321}));
    fixture.volumes.make(&pod, &Sources::default()).expect("made");
    for name in ["disk", "memory"] {
        let at = fixture.of(name);
        let sticky = if mount::mounted(&at).expect("known") { 0o1000 } else { 0 };
        assert_eq!(mode(&at), sticky | if root { 0o2777 } else { 0o777 }, "{name}");
        if root {
            assert_eq!(std::fs::metadata(&at).expect("is there").gid(), 4_321, "{name}");
        }
        std::fs::write(at.join("kept"), "x").expect("writes");
        std::fs::set_permissions(&at, std::fs::Permissions::from_mode(0o700)).expect("sets");
    }
    fixture.volumes.make(&pod, &Sources::default()).expect("made");
    for name in ["disk", "memory"] {
        assert_eq!(
            (text(&fixture.of(name).join("kept")), mode(&fixture.of(name))),
            ("x".into(), 0o700),
            "{name}"
        );
    }
    if require_for("the size limit", &[Need::Mounts]) {
        let much = std::fs::write(fixture.of("memory").join("much"), vec![0; 2 << 20]);
        assert!(much.is_err(), "the limit holds");
    }
    // Teardown removes a container's symlink, but not its target.
    let outside = fixture.dir.path().join("outside");
    std::fs::create_dir(&outside).expect("made");
    std::fs::write(outside.join("file"), "").expect("writes");
    symlink(&outside, fixture.of("disk").join("out")).expect("links");
    fixture.volumes.remove("u1").expect("removed");
    assert!(outside.join("file").exists() && !fixture.of("disk").exists());
}

#[test]
fn volume_files_belong_to_the_fs_group() {
    if !require(&[Need::Root]) {
        return;
    }
    let fixture = Fixture::new();
    let volumes = json!([{"name": "v", "configMap": {"name": "m", "defaultMode": 0o400}}]);
    let pod = pod(volumes, json!([]), json!({"fsGroup": 4_321}));
    fixture.volumes.make(&pod, &sources(json!({"a": "1"}))).expect("made");
    let data = || std::fs::read_link(fixture.of("v").join("..data")).expect("a link");
    let first = data();
    let file = fixture.of("v/a");
    assert_eq!((mode(&file), std::fs::metadata(&file).expect("is there").gid()), (0o440, 4_321));
    fixture.volumes.make(&pod, &sources(json!({"a": "1"}))).expect("made");
    assert_eq!(data(), first);
}

#[test]
fn a_token_belongs_to_the_only_user_and_to_the_fs_group() {
    if !require(&[Need::Root]) {
        return;
    }
    let fixture = Fixture::new();
    let token = json!({"sources": [{"serviceAccountToken": {"path": "token"}}]});
    let table = [
        (json!({"runAsUser": 7}), None, (7, 0, 0o600)),
        (json!({"runAsUser": 7}), Some(8), (0, 0, 0o644)),
        (json!({}), Some(8), (0, 0, 0o644)),
        (json!({"runAsUser": 7, "fsGroup": 9}), Some(7), (7, 9, 0o640)),
        (json!({"fsGroup": 9}), None, (0, 9, 0o640)),
    ];
    for (security, init_user, expected) in table {
        let mut pod = pod(json!([{"name": "v", "projected": token}]), json!([]), security);
        pod.spec.init_containers = vec![Container::default()];
        pod.spec.init_containers[0].security_context.run_as_user = init_user;
        let tokens = volume_files::tokens(&pod).into_iter().map(|key| (key, "t".into())).collect();
        fixture.volumes.make(&pod, &Sources { tokens, ..Sources::default() }).expect("made");
        let meta = std::fs::metadata(fixture.of("v/token")).expect("is there");
        assert_eq!(
            (meta.uid(), meta.gid(), meta.mode() & 0o7777),
            expected,
            "{:?}",
            pod.spec.security_context
        );
    }
}

#[test]
fn mount_points_survive_updates_and_hide_no_other_key() {
    let fixture = Fixture::new();
    let host = fixture.dir.path().join("host");
    std::fs::create_dir(&host).expect("made");
    let items = json!([
        {"key": "a", "path": "d/a"},
        {"key": "b", "path": "d/b"},
        {"key": "b", "path": "late"},
    ]);
    let volumes = json!([
        {"name": "m", "configMap": {"name": "m", "items": items, "optional": true}},
        {"name": "e", "emptyDir": {}},
        {"name": "h", "hostPath": {"path": host}},
    ]);
    let mounts = json!([
        {"name": "m", "mountPath": "/m/"},
        {"name": "e", "mountPath": "/m/d/inner"},
        {"name": "e", "mountPath": "/m/d/inner/deeper"},
        {"name": "m", "mountPath": "/m/./late", "subPath": "d/a"},
        {"name": "e", "mountPath": "/m/../outside"},
        {"name": "h", "mountPath": "/h", "readOnly": true},
        {"name": "e", "mountPath": "/h/inner"},
    ]);
    let pod = pod(volumes, mounts, json!({}));
    let make = |data| fixture.volumes.make(&pod, &sources(data)).expect("made");
    make(json!({"a": "1"}));
    fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    assert_eq!(text(&fixture.of("m/d/a")), "1");
    let inodes = || {
        ["m/d/inner", "m/late"]
            .map(|path| fixture.of(path).symlink_metadata().expect("is there").ino())
    };
    let before = inodes();

    make(json!({"b": "2"}));
    assert_eq!((inodes(), text(&fixture.of("m/d/b"))), (before, "2".into()));
    assert!(fixture.of("m/d/inner").is_dir() && fixture.of("m/late").is_file());
    for path in ["m/d/a", "m/d/inner/deeper", "outside", "m/outside"] {
        assert!(fixture.of(path).symlink_metadata().is_err(), "{path}");
    }
    let mut restarted = pod.spec.containers[0].clone();
    restarted.volume_mounts[3].sub_path = "late".into();
    let mounts = fixture.volumes.mounts(&pod, &restarted, &[]).expect("mounts");
    let late = mounts.iter().find(|mount| mount.target.ends_with("late")).expect("a mount");
    assert_eq!(text(&late.source), "2", "a subPath finds the key behind a mount point");
    assert!(!host.join("inner").exists(), "a read-only host path is not changed");
}

#[test]
fn a_sub_path_cannot_leave_its_volume() {
    let fixture = Fixture::new();
    let volumes = json!([{"name": "e", "emptyDir": {}}, {"name": "m", "configMap": {"name": "m"}}]);
    let mounts = |name: &str, sub_path: &str, expression: &str| {
        let mounts = json!([{
            "name": name, "mountPath": "/x", "subPath": sub_path, "subPathExpr": expression,
        }]);
        let pod = pod(volumes.clone(), mounts, json!({}));
        fixture.volumes.make(&pod, &sources(json!({"a": "1"}))).expect("made");
        let environment =
            [("POD".to_owned(), "p-1".to_owned()), ("EMPTY".to_owned(), String::new())];
        fixture
            .volumes
            .mounts(&pod, &pod.spec.containers[0], &environment)
            .map(|mounts| mounts[0].clone())
    };
    // The mount's source is the file at the path, with or without a bind mount.
    let same = |mount: &Mount, path: &Path| {
        let one = std::fs::metadata(&mount.source).expect("one");
        let other = std::fs::metadata(path).expect("other");
        assert_eq!((one.dev(), one.ino()), (other.dev(), other.ino()), "{}", path.display());
    };
    let made = mounts("e", "new/dir", "").expect("made");
    same(&made, &fixture.of("e/new/dir"));
    assert_eq!((mode(&fixture.of("e/new/dir")), made.read_only), (0o777, false));
    same(&mounts("e", "", "logs/$(POD)").expect("made"), &fixture.of("e/logs/p-1"));
    let key = mounts("m", "a", "").expect("found");
    same(&key, &fixture.of("m/a"));
    assert!(key.read_only);
    assert!(mounts("m", "none", "").expect("a missing key is a directory").source.is_dir());

    let outside = fixture.dir.path().join("outside");
    std::fs::create_dir(&outside).expect("made");
    let link =
        |target: &Path, name: &str| symlink(target, fixture.of("e").join(name)).expect("links");
    link(Path::new("new/dir"), "inner");
    link(&outside, "absolute");
    link(Path::new("../../../../../../outside"), "back");
    link(Path::new("nowhere"), "dangling");
    same(&mounts("e", "inner", "").expect("a link inside"), &fixture.of("e/new/dir"));
    let table = [
        ("e", "absolute", "", "not within volume path"),
        ("e", "absolute/new", "", "not within volume path"),
        ("e", "back/a", "", "not within volume path"),
        ("e", "dangling", "", "No such file"),
        ("e", "../m", "", "must not contain '..'"),
        ("e", "a/../../m", "", "must not contain '..'"),
        ("e", "/etc", "", "absolute path"),
        ("e", "", "$(NONE)/x", "missing value for NONE"),
        ("e", "", "../$(POD)", "must not contain '..'"),
        ("e", "", "$(EMPTY)", "missing value for EMPTY"),
        ("other", "", "", "has no volume"),
    ];
    for (volume, sub_path, expression, expected) in table {
        let error = mounts(volume, sub_path, expression).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error} / {expected}");
    }
    assert_eq!(std::fs::read_dir(&outside).expect("reads").count(), 0);
    fixture.volumes.remove("u1").expect("removed");
    assert!(!fixture.of("").exists());
}

#[test]
fn a_bound_host_path_survives_the_removal() {
    let fixture = Fixture::new();
    let host = fixture.dir.path().join("host");
    std::fs::create_dir_all(host.join("sub")).expect("made");
    std::fs::write(host.join("sub/file"), "x").expect("writes");
    let mounts = json!([
        {"name": "h", "mountPath": "/a/b", "subPath": "sub"},
        {"name": "h", "mountPath": "/a", "subPath": "sub/file"},
    ]);
    let pod = pod(json!([{"name": "h", "hostPath": {"path": host}}]), mounts, json!({}));
    fixture.volumes.make(&pod, &Sources::default()).expect("made");
    let mut last = Vec::new();
    for _ in 0..2 {
        last = fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    }
    assert_eq!(
        last.iter().map(|mount| mount.target.as_str()).collect::<Vec<_>>(),
        ["/a", "/a/b"],
        "outer first"
    );
    assert_eq!(
        (text(&last[0].source), text(&last[1].source.join("file"))),
        ("x".into(), "x".into())
    );
    fixture.volumes.remove("u1").expect("removed");
    assert_eq!(text(&host.join("sub/file")), "x");
    assert!(!fixture.of("").exists());
}

#[test]
fn secrets_are_not_on_the_disk() {
    let fixture = Fixture::new();
    let of_map = json!({"name": "m", "configMap": {"name": "m"}});
    let volumes =
        json!([of_map, {"name": "p", "projected": {"sources": [{"configMap": {"name": "m"}}]}}]);
    let pod = pod(volumes, json!([]), json!({}));
    for value in ["1", "2"] {
        fixture.volumes.make(&pod, &sources(json!({"a": value}))).expect("made");
        assert_eq!(
            (text(&fixture.of("m/a")), text(&fixture.of("p/a"))),
            (value.into(), value.into())
        );
    }
    assert!(!mount::mounted(&fixture.of("m")).expect("known"));
    let in_memory = mount::mounted(&fixture.of("p")).expect("known");
    assert_eq!(in_memory, require_for("the tmpfs", &[Need::Mounts]));
    fixture.volumes.remove("u1").expect("removed");
    assert!(!fixture.of("").exists());
}

#[test]
fn mount_propagation_requires_a_shared_mount() {
    let fixture = Fixture::new();
    let host = fixture.dir.path().join("host");
    std::fs::create_dir(&host).expect("made");
    let none = None::<&str>;
    if !require(&[Need::Mounts]) {
        return;
    }
    nix::mount::mount(Some(&host), &host, none, nix::mount::MsFlags::MS_BIND, none)
        .expect("mounts");
    let kind =
        |flags| nix::mount::mount(none, &host, none, flags, none).expect("changes the mount");
    for propagation in ["HostToContainer", "Bidirectional", "None"] {
        let mounts = json!([{"name": "v", "mountPath": "/v", "mountPropagation": propagation}]);
        let pod = pod(json!([{"name": "v", "hostPath": {"path": host}}]), mounts, json!({}));
        kind(nix::mount::MsFlags::MS_PRIVATE);
        let refused = fixture
            .volumes
            .mounts(&pod, &pod.spec.containers[0], &[])
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        assert_eq!(
            refused.contains("is not on a shared mount"),
            propagation != "None",
            "{propagation}: {refused}"
        );
        kind(nix::mount::MsFlags::MS_SHARED);
        assert!(
            fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).is_ok(),
            "{propagation}"
        );
    }
}

/// Bind-mounts a tree at a directory, which is created if necessary.
fn bind_tree(source: &Path, target: &Path) {
    use nix::mount::{MsFlags, mount};
    std::fs::create_dir_all(target).expect("made");
    let none = None::<&str>;
    mount(Some(source), target, none, MsFlags::MS_BIND | MsFlags::MS_REC, none).expect("mounts");
}

#[test]
fn unmounting_stacked_copies_of_a_tree_leaves_the_machines_own_mounts() {
    if !require(&[Need::Mounts]) {
        return;
    }
    let fixture = Fixture::new();
    let [host, pod] = ["host", "pod"].map(|name| fixture.dir.path().join(name));
    std::fs::create_dir_all(host.join("disk")).expect("made");
    mount::share(&host).expect("shared");
    mount::tmpfs(&host.join("disk"), 0o755, None, None).expect("mounts");
    std::fs::write(host.join("disk/data"), "kept").expect("written");
    // Each start of a container adds one copy.
    for _ in 0..2 {
        bind_tree(&host, &pod.join("inner"));
    }

    mount::unmount_below(&pod).expect("unmounts");
    assert_eq!(mount::below(&pod).expect("listed"), []);
    assert!(host.join("disk/data").exists());
}

#[test]
fn restarts_with_a_host_path_in_a_bidirectional_volume_leave_no_mount_on_the_host() {
    if !require(&[Need::Mounts]) {
        return;
    }
    let fixture = Fixture::new();
    let host = fixture.dir.path().join("host");
    std::fs::create_dir_all(host.join("data")).expect("made");
    mount::share(&host).expect("shared");
    let volumes = json!([
        {"name": "outer", "emptyDir": {}},
        {"name": "inner", "hostPath": {"path": host.join("data")}},
    ]);
    let mounts = json!([
        {"name": "outer", "mountPath": "/outer", "mountPropagation": "Bidirectional"},
        {"name": "inner", "mountPath": "/outer/inner"},
    ]);
    let pod = pod(volumes, mounts, json!({}));
    fixture.volumes.make(&pod, &Sources::default()).expect("made");
    for _ in 0..3 {
        let mounts = fixture.volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
        // This is what reaches the host when a CRI runtime starts the container.
        bind_tree(&mounts[1].source, &mounts[0].source.join("inner"));
    }

    fixture.volumes.remove("u1").expect("removed");
    assert_eq!(mount::below(&host.join("data")).expect("listed"), []);
}

#[test]
fn a_mount_in_a_volume_is_reported_and_its_files_are_neither_changed_nor_removed() {
    if !require(&[Need::Mounts]) {
        return;
    }
    let fixture = Fixture::new();
    let [host, volume] = ["host", "storage/v"].map(|name| fixture.dir.path().join(name));
    std::fs::create_dir(&host).expect("made");
    std::fs::write(host.join("data"), "kept").expect("written");
    bind_tree(&host, &volume.join("sub/inner"));
    assert_eq!(mounts_in_local_volumes(fixture.dir.path()).expect("listed").len(), 1);

    tree::set_group(&volume, 4_242).expect("changes the group");
    assert_eq!(volume.join("sub").metadata().expect("it exists").gid(), 4_242);
    assert!(tree::remove(&volume).is_err());
    assert_ne!(host.join("data").metadata().expect("it still exists").gid(), 4_242);
}

#[test]
fn the_removal_of_a_pod_leaves_the_volumes_of_plug_ins_alone() {
    let fixture = Fixture::new();
    let pod = pod(json!([{"name": "v", "emptyDir": {}}]), json!([]), json!({}));
    fixture.volumes.make(&pod, &Sources::default()).expect("made");
    let home = fixture.dir.path().join("kubelet/pods/u1/volumes");
    let data = home.join("kubernetes.io~csi/pv/mount/data");
    std::fs::create_dir_all(&data).expect("made");
    assert!(home.join("kubernetes.io~empty-dir/v").is_dir());

    fixture.volumes.remove("u1").expect("removed");
    assert!(data.exists() && !home.join("kubernetes.io~empty-dir").exists());
}

#[test]
fn a_log_is_linked_under_the_name_that_collectors_parse_until_it_is_removed() {
    let fixture = Fixture::new();
    let layout = Layout::claim(fixture.dir.path(), None, false).expect("the directories");
    let pod = pod(json!([]), json!([]), json!({}));
    let logs = layout.pod_logs().join("d_p_u1");
    let links = || -> Vec<PathBuf> {
        let entries = std::fs::read_dir(layout.log_links()).expect("it exists");
        entries.flatten().map(|entry| entry.path()).collect()
    };
    for (id, file) in [("first".to_owned(), "c/0.log"), ("a".repeat(64), "c/1.log")] {
        tree::remove(&logs).and_then(|()| std::fs::create_dir_all(logs.join("c"))).expect("made");
        std::fs::write(logs.join(file), &id).expect("writes");
        fixture.volumes.link_log(&pod, "c", &id, &logs.join(file)).expect("linked");
        assert_eq!(links().iter().map(|link| text(link)).collect::<Vec<_>>(), [id]);
    }
    assert_eq!(links(), [layout.log_links().join(format!("p_d_c-{}.log", "a".repeat(64)))]);

    fixture.volumes.remove_logs(&logs).expect("removed");
    assert!(links().is_empty() && !logs.exists());
}

#[test]
fn a_volume_without_its_source_does_not_keep_the_next_one_outdated() {
    let fixture = Fixture::new();
    let volumes = ["deleted", "m"].map(|name| json!({"name": name, "configMap": {"name": name}}));
    let pod = pod(json!(volumes), json!([]), json!({}));
    assert!(fixture.volumes.make(&pod, &sources(json!({"a": "new"}))).is_err());
    assert_eq!(text(&fixture.of("m/a")), "new");
}
