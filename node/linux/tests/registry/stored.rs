//! What a pull may take from the store, and what it leaves there.
use super::behaviours::{nested, private, when};
use super::server::{Content, Registry, Reply, Target};
use super::trusting_store;
use node::runtime::Credentials;
use node_linux::image::registry::pull;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use testing::eventually_async;

fn login() -> Option<Credentials> {
    Some(Credentials { user: "ann".into(), password: "secret".into() })
}

fn count_files(dir: &Path) -> usize {
    std::fs::read_dir(dir).expect("lists").count()
}

#[tokio::test]
async fn a_registry_cannot_get_a_private_image_by_announcing_its_digest() {
    let dir = tempfile::tempdir().expect("a directory");
    let owner = Registry::start(nested, private).await;
    let announce = |content: &mut Content, _: &str| {
        content.tag(&serde_json::json!({"digest": owner.tag()}));
    };
    let stranger = Registry::start(announce, |registry, request| {
        let found = Reply::new(200, "").with("docker-content-digest", registry.tag());
        when(request.method == "HEAD", found)
    })
    .await;
    let images = trusting_store(dir.path(), &[&owner, &stranger]);
    pull(&images, &format!("{}/app:1", owner.hosts[0]), login()).await.expect("succeeds");

    for version in [":1".to_owned(), format!("@{}", owner.tag())] {
        let name = format!("{}/app{version}", stranger.hosts[0]);
        pull(&images, &name, None).await.expect_err("the registry lacks the content");
    }
    let is_known = |version: &str| ["1", owner.tag()].contains(&version);
    assert_eq!(stranger.count(|request| !is_known(request.version())), 0, "it learns no digest");
}

#[tokio::test]
async fn another_repository_of_the_same_registry_gets_only_the_private_layers_that_it_has() {
    let dir = tempfile::tempdir().expect("a directory");
    let registry = Registry::start(nested, |registry, request| {
        let is_lacking =
            request.path.starts_with("/v2/stranger/") && request.target == Target::Layer;
        private(registry, request).or(when(is_lacking, Reply::new(404, "")))
    })
    .await;
    let images = trusting_store(dir.path(), &[&registry]);
    let name = |repository: &str| format!("{}/{repository}:1", registry.hosts[0]);
    let first = pull(&images, &name("app"), login()).await.expect("succeeds");

    let copy = pull(&images, &name("copy"), login()).await.expect("succeeds");
    assert_eq!(copy.lowers, first.lowers);
    assert_eq!(registry.count(|one| one.method == "GET" && one.path.starts_with("/v2/copy/")), 0);
    for attempt in ["first", "second"] {
        pull(&images, &name("stranger"), login()).await.expect_err(attempt);
    }
    pull(&images, &name("app"), None).await.expect_err("the password is missing");
}

#[tokio::test]
async fn the_indexes_outlast_a_collection_and_a_repair_and_are_replaced_if_damaged() {
    let dir = tempfile::tempdir().expect("a directory");
    let registry = Registry::start(nested, |_, _| None).await;
    let open = || trusting_store(dir.path(), &[&registry]);
    let name = format!("{}/app:1", registry.hosts[0]);
    let image = pull(&open(), &name, None).await.expect("succeeds");
    let gets = || registry.count(|request| request.method == "GET");
    let first_gets = gets();

    assert_eq!(open().remove_unused(|| Ok(BTreeSet::new())).expect("collects"), 0);
    std::fs::write(image.lowers[0].join("damage"), "x").expect("writes");
    assert_eq!(open().find(&name).expect("reads").as_ref(), Some(&image));
    assert_eq!(pull(&open(), &name, None).await.expect("succeeds"), image);
    assert_eq!(gets(), first_gets);

    std::fs::write(open().blob(registry.tag()).expect("a digest"), "{}").expect("writes");
    for _ in 0..2 {
        assert_eq!(pull(&open(), &name, None).await.expect("succeeds"), image);
        assert_eq!(gets(), first_gets + 1);
    }
}

/// A copy of the store has what a killed process would leave at that moment.
#[tokio::test]
async fn a_pull_that_is_killed_or_cancelled_leaves_no_image_and_the_next_one_continues() {
    let dir = tempfile::tempdir().expect("a directory");
    let [running, killed] = ["running", "killed"].map(|name| dir.path().join(name));
    let fill = |content: &mut Content, _: &str| {
        let image = content.image(2);
        content.tag(&image);
    };
    let registry = Registry::start(fill, |registry, request| {
        let is_held = request.round == 0 && request.version() == registry.top_layer();
        match request.offset() {
            0 => when(is_held, registry.usual(request).cut(1_000)),
            _ => Some(Reply { after: Some(|_| false), ..Reply::default() }),
        }
    })
    .await;
    let name = format!("{}/app:1", registry.hosts[0]);
    let images = trusting_store(&running, &[&registry]);

    let is_halfway = async || {
        let entries = std::fs::read_dir(running.join("coming")).expect("lists").flatten();
        let has_lower = entries.into_iter().any(|entry| entry.path().join("file").exists());
        has_lower && registry.count(|request| request.offset() > 0) > 0
    };
    let crash = async {
        eventually_async("the lower layer is unpacked before the upper arrives", is_halfway).await;
        let copy = std::process::Command::new("cp").arg("-a").args([&running, &killed]).status();
        assert!(copy.expect("runs").success());
    };
    let pulling = async { panic!("the pull ended: {:?}", pull(&images, &name, None).await) };
    rt::race(pulling, crash).await;
    let is_clean = async || count_files(&running.join("coming")) == 0;
    eventually_async("the cancelled pull removes its files", is_clean).await;

    for (round, store) in [(1, &running), (2, &killed)] {
        registry.round.store(round, Ordering::Relaxed);
        let images = trusting_store(store, &[&registry]);
        assert_eq!(images.find(&name).expect("reads"), None);
        assert_eq!(count_files(&store.join("coming")) + count_files(&store.join("layers")), 0);
        assert_eq!(pull(&images, &name, None).await.expect("succeeds").lowers.len(), 2);
        assert_eq!(registry.count(|one| one.round == round && one.method == "GET"), 1);
    }
}

#[tokio::test]
async fn a_mirror_that_fails_gets_no_retry_before_the_next_endpoint() {
    let dir = tempfile::tempdir().expect("a directory");
    let registry =
        Registry::start(nested, |_, request| when(request.host == 1, Reply::new(503, ""))).await;
    let endpoints = registry.hosts.iter().rev().map(|host| format!("docker.io=http://{host}"));
    let images = super::store_with_endpoints(dir.path(), endpoints);

    let image = pull(&images, "index.docker.io/app:1", None).await.expect("succeeds");
    assert_eq!(image.id, format!("docker.io/library/app@{}", registry.tag()));
    assert_eq!(registry.count(|request| request.host == 1), 1);
}
