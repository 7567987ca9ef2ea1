//! One table of what registries do. It runs against Rutter and against a real containerd, which
//! must both pull the image, with the same ID, or both refuse it.
use super::server::{Behaviour, Content, INDEX, LAYER_BYTES, Registry, Reply, Request, Target};
use crate::runtime_fixture::RuntimeFixture;
use futures::StreamExt as _;
use node::image::digest_of;
use node::runtime::{Credentials, RuntimeError};
use node_linux::image::registry::pull;
use rt::process::architecture;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// `ann:secret`.
const PASSWORD: &str = "Basic YW5uOnNlY3JldA==";
/// A link that breaks after this many bytes needs nine attempts for a layer, which is more than
/// either program has retries.
const CUT_BYTES: usize = LAYER_BYTES / 8;
const REPEATS_AT_ONCE: &str = "repeats the request at once";

#[tokio::test]
async fn rutter_copes_with_each_behaviour_of_registries() {
    assert_no_problems(async |row, registry| {
        let dir = tempfile::tempdir().expect("a directory");
        let images = super::trusting_store(dir.path(), &[registry]);
        let pull = async |name: &str, login| Ok(pull(&images, name, login).await?.id);
        problem(row, registry, Program::Rutter, pull).await
    })
    .await;
}

#[tokio::test]
async fn containerd_treats_registries_in_the_same_way_apart_from_the_noted_differences() {
    let Some(fixture) = RuntimeFixture::containerd().await else { return };
    let runtime = fixture.open().await.expect("opens");
    let is_noted_version = runtime.info().version.trim_start_matches('v').starts_with("1.6.");
    assert_no_problems(async |row, registry| {
        let pull = async |name: &str, login| Ok(runtime.pull(name, login).await?.id);
        match (problem(row, registry, Program::Containerd, pull).await, row.difference) {
            (found, None) => found,
            // On a busy machine, its request may be late enough by chance.
            (None, Some(REPEATS_AT_ONCE)) => None,
            (None, Some(noted)) if is_noted_version => Some(format!("it no longer {noted}")),
            (_, Some(_)) => None,
        }
    })
    .await;
}

/// Runs several rows at a time, because some of them wait for retries.
async fn assert_no_problems(run: impl AsyncFn(&Row, &Registry) -> Option<String>) {
    let problems = futures::stream::iter(rows()).map(async |row| {
        let registry = Registry::start(row.content, row.behaviour).await;
        run(&row, &registry).await.map(|problem| format!("{}: {problem}", row.name))
    });
    let problems: Vec<_> = problems.buffer_unordered(8).collect().await;
    let problems: Vec<_> = problems.into_iter().flatten().collect();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// One behaviour, and what a pull must make of it.
struct Row {
    name: &'static str,
    /// Adds the images and tags them. It gets the URL of the other server.
    content: fn(&mut Content, &str),
    behaviour: Behaviour,
    /// The password of the user `ann`.
    password: Option<&'static str>,
    /// The name has the tag's digest instead of the tag.
    is_pinned: bool,
    /// All pulls but the last must succeed.
    pulls: usize,
    /// A part of Rutter's error, if the last pull must fail.
    refusal: Option<&'static str>,
    /// What must hold for the requests afterwards.
    check: fn(&Registry) -> bool,
    /// What containerd 1.6 does instead.
    difference: Option<&'static str>,
}

/// A pull of a public image with one layer, which succeeds.
fn row(name: &'static str) -> Row {
    Row {
        name,
        content: |content, _| {
            let image = content.image(1);
            content.tag(&image);
        },
        behaviour: |_, _| None,
        password: None,
        is_pinned: false,
        pulls: 1,
        refusal: None,
        check: |_| true,
        difference: None,
    }
}

impl Row {
    fn content(self, content: fn(&mut Content, &str)) -> Self {
        Self { content, ..self }
    }

    fn answers(self, behaviour: Behaviour) -> Self {
        Self { behaviour, ..self }
    }

    fn password(self, password: &'static str) -> Self {
        Self { password: Some(password), ..self }
    }

    fn pinned(self) -> Self {
        Self { is_pinned: true, ..self }
    }

    fn pulls(self, pulls: usize) -> Self {
        Self { pulls, ..self }
    }

    fn refused(self, error: &'static str) -> Self {
        Self { refusal: Some(error), ..self }
    }

    fn check(self, check: fn(&Registry) -> bool) -> Self {
        Self { check, ..self }
    }

    fn unlike_containerd(self, which: &'static str) -> Self {
        Self { difference: Some(which), ..self }
    }
}

fn rows() -> impl Iterator<Item = Row> {
    [platforms(), repeated_pulls(), busy_registries(), layers(), challenges(), redirects()]
        .into_iter()
        .flatten()
}

fn platforms() -> Vec<Row> {
    vec![
        row("a manifest without an index"),
        row("an index with an attestation and Windows").content(|content, _| {
            let image = own(content);
            tag_index(
                content,
                &[absent("unknown", "unknown", ""), absent("windows", architecture(), ""), image],
            );
        }),
        row("an index whose first entry needs a newer CPU").content(|content, _| {
            let image = own(content);
            tag_index(content, &[newer_cpu(), image]);
        }),
        row("an index that names the baseline's variant").content(|content, _| {
            let variant = if architecture() == "amd64" { "v1" } else { "v8" };
            let image = platform(content.image(1), "linux", architecture(), variant);
            tag_index(content, &[newer_cpu(), image]);
        }),
        row("an index whose first entry has 32 bits").content(|content, _| {
            let image = own(content);
            tag_index(content, &[absent("linux", narrow_architecture(), ""), image]);
        }),
        row("an index with only 32 bits").content(|content, _| {
            let image = platform(content.image(1), "linux", narrow_architecture(), "");
            tag_index(content, &[image]);
        }),
        row("an index with only a newer CPU")
            .content(|content, _| tag_index(content, &[newer_cpu()]))
            .refused("has no manifest for linux/"),
        row("an index with only another architecture")
            .content(|content, _| {
                let image = platform(content.image(1), "linux", "s390x", "");
                tag_index(content, &[image]);
            })
            .refused("has no manifest for linux/"),
        row("an index without platforms").content(|content, _| {
            let image = content.image(1);
            tag_index(content, &[image]);
        }),
        row("an index without platforms, for another architecture")
            .content(|content, _| {
                let layer = content.layer();
                let image = content.manifest("s390x", &[layer]);
                tag_index(content, &[image]);
            })
            .refused("has no manifest for linux/"),
        row("an entry without a platform before one that fits").content(|content, _| {
            let entries = [Content::default().image(1), own(content)];
            tag_index(content, &entries);
        }),
        row("an index within an index").content(nested),
        row("an index that is also a manifest")
            .content(|content, _| {
                let both = json!({"manifests": [own(content)], "layers": [content.layer()]});
                let both = content.add(INDEX, both.to_string());
                content.tag(&both);
            })
            .refused("both an index and a manifest"),
    ]
}

fn repeated_pulls() -> Vec<Row> {
    vec![
        row("an unchanged tag").content(nested).pulls(3).check(only_heads_after_first_pull),
        row("an unchanged digest")
            .content(nested)
            .pinned()
            .pulls(2)
            .check(only_heads_after_first_pull),
        row("an unchanged private tag")
            .content(nested)
            .answers(private)
            .password("secret")
            .pulls(2)
            .check(only_heads_after_first_pull),
        row("a tag that moves to an image with the same base")
            .content(same_base)
            .pulls(2)
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 3),
        row("a private tag that moves to an image with the same base")
            .content(same_base)
            .answers(private)
            .password("secret")
            .pulls(2)
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 3),
        row("a tag that was deleted")
            .answers(|_, request| when(request.round == 1, Reply::new(404, "")))
            .pulls(2)
            .refused("not found"),
        row("a digest whose access was revoked")
            .answers(|_, request| when(request.round == 1, Reply::new(403, "")))
            .pinned()
            .pulls(2)
            .refused("access denied"),
        row("no Docker-Content-Digest")
            .answers(|registry, request| {
                Some(registry.usual(request).without("docker-content-digest"))
            })
            .pulls(2)
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 1),
        row("405 for HEAD")
            .answers(|_, request| when(request.method == "HEAD", Reply::new(405, ""))),
        row("404 for HEAD alone")
            .answers(|_, request| when(request.method == "HEAD", Reply::new(404, "")))
            .unlike_containerd("reports that the image does not exist"),
    ]
}

fn busy_registries() -> Vec<Row> {
    vec![
        row("one 429 for each kind of content")
            .answers(|_, request| when(request.number == 0, Reply::new(429, ""))),
        row("one 408").answers(|_, request| when(is_first_layer(request), Reply::new(408, ""))),
        row("429 for ever")
            .answers(|_, _| Some(Reply::new(429, "")))
            .refused("429 Too Many Requests")
            .check(|registry| registry.count(|_| true) <= 12),
        row("a quota that is used up for hours")
            .answers(|_, request| {
                let quota = Reply::new(429, r#"{"errors": [{"message": "pull rate limit"}]}"#);
                when(request.method == "GET", quota.with("retry-after", 21_600))
            })
            .refused("pull rate limit); it asks to wait 21600 s"),
        row("429 until the time of Retry-After")
            .answers(|registry, request| {
                let first = registry.requests(is_first_layer).pop()?;
                let is_early = request.time.since(first.time) < Duration::from_secs(2);
                when(is_early, Reply::new(429, "").with("retry-after", 2))
            })
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 2)
            .unlike_containerd(REPEATS_AT_ONCE),
        row("500, 502, 503 and 504 in turn")
            .answers(|_, request| {
                let status = *[500, 502, 503, 504].get(request.number)?;
                when(request.is_get(Target::Layer), Reply::new(status, ""))
            })
            .unlike_containerd("fails at the first"),
        row("one 429 of the token service")
            .answers(|registry, request| match request.target {
                Target::Token => when(request.number == 0, Reply::new(429, "")),
                _ => challenge(registry, request),
            })
            .unlike_containerd("fails"),
        row("a connection that closes before its first answer")
            .answers(|registry, _| when(registry.count(|_| true) == 1, Reply::default()))
            .unlike_containerd("fails"),
        row("a manifest that breaks off once").answers(|registry, request| {
            let is_first = request.is_get(Target::Manifest) && request.number == 0;
            when(is_first, registry.usual(request).cut(100))
        }),
    ]
}

fn layers() -> Vec<Row> {
    vec![
        row("layers that arrive only side by side")
            .content(|content, _| {
                let image = content.image(6);
                content.tag(&image);
            })
            .answers(|registry, request| {
                let three =
                    |registry: &Registry| registry.count(|one| one.is_get(Target::Layer)) >= 3;
                let reply = Reply { after: Some(three), ..registry.usual(request) };
                when(request.is_get(Target::Layer), reply)
            }),
        row("a layer that is repeated")
            .content(|content, _| {
                let layers = vec![content.layer(); 3];
                let image = content.manifest(architecture(), &layers);
                content.tag(&image);
            })
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 1),
        row("a link that breaks again and again")
            .answers(|registry, request| Some(registry.usual(request).cut(CUT_BYTES)))
            .check(|registry| registry.count(|request| request.is_get(Target::Layer)) == 9),
        row("a break at a server that ignores Range").answers(|registry, request| {
            let whole = registry.part(request, 0);
            Some(if is_first_layer(request) { whole.cut(CUT_BYTES) } else { whole })
        }),
        row("a break at the same byte for ever, at a server that ignores Range")
            .answers(|registry, request| Some(registry.part(request, 0).cut(CUT_BYTES)))
            .refused("failed after 8192 of"),
        row("a break, and then 429").answers(|registry, request| match request.number {
            1 => when(request.is_get(Target::Layer), Reply::new(429, "")),
            _ => when(is_first_layer(request), registry.usual(request).cut(CUT_BYTES)),
        }),
        row("a break in a body without a length")
            .answers(|registry, request| {
                let reply = registry.usual(request).without("content-length").cut(CUT_BYTES);
                when(request.is_get(Target::Layer), reply)
            })
            .unlike_containerd("takes the break for the end"),
        row("a range that begins too late")
            .answers(|registry, request| match request.offset() {
                0 => Some(registry.usual(request).cut(CUT_BYTES)),
                offset => Some(registry.part(request, offset + 1)),
            })
            .refused("another range"),
        row("a layer with a changed byte")
            .answers(|registry, request| {
                when(request.is_get(Target::Layer), changed(registry, request))
            })
            .refused("the registry sent content with digest"),
        row("a manifest with a changed byte")
            .answers(|registry, request| {
                when(request.is_get(Target::Manifest), changed(registry, request))
            })
            .pinned()
            .refused("the registry sent a manifest with digest"),
        row("a layer that differs from its DiffID")
            .content(|content, _| {
                let mut layer = content.layer();
                layer["annotations"]["diff"] = digest_of(layer.to_string().as_bytes()).into();
                let image = content.manifest(architecture(), &[layer]);
                content.tag(&image);
            })
            .refused("the image configuration expects"),
        row("a missing layer")
            .answers(|_, request| when(request.target == Target::Layer, Reply::new(404, "")))
            .refused("not found"),
        row("a foreign layer that only another server has")
            .content(|content, other| {
                let mut layer = content.layer();
                let digest = layer["digest"].as_str().expect("a digest");
                layer["urls"] = json!([format!("{other}/foreign/{digest}")]);
                let image = content.manifest(architecture(), &[layer]);
                content.tag(&image);
            })
            .answers(|_, request| {
                when(request.target == Target::Layer && request.host == 0, Reply::new(404, ""))
            })
            .refused("not found")
            .check(|registry| registry.count(|request| request.host == 1) == 0)
            .unlike_containerd("calls that server"),
    ]
}

fn challenges() -> Vec<Row> {
    vec![
        row("an anonymous token, which all layers share")
            .content(|content, _| {
                let image = content.image(4);
                content.tag(&image);
            })
            .answers(challenge)
            .check(|registry| registry.count(|request| request.target == Target::Token) <= 2),
        row("a token for a password").answers(private).password("secret"),
        row("a wrong password for a token").answers(private).password("guess").refused("401"),
        row("no password for a token").answers(private).refused("401"),
        row("a Basic challenge").answers(basic).password("secret"),
        row("a wrong password for a Basic challenge")
            .answers(basic)
            .password("guess")
            .refused("access denied"),
        row("a token that the registry refuses")
            .answers(|registry, request| when(request.target != Target::Token, demand(registry, 0)))
            .refused("access denied"),
        row("a token service with only access_token").answers(|registry, request| {
            let token = Reply::new(200, r#"{"token": null, "access_token": "t"}"#);
            when(request.target == Target::Token, token).or(challenge(registry, request))
        }),
        row("a token service with only POST")
            .answers(|registry, request| {
                let refusal = when(request.is_get(Target::Token), Reply::new(405, ""));
                refusal.or(private(registry, request))
            })
            .password("secret"),
        row("a challenge with unusual spelling and no scope").answers(|registry, request| {
            if request.target == Target::Token {
                return when(
                    !request.path.contains("repository%3Aapp%3Apull"),
                    Reply::new(400, ""),
                );
            }
            let header = format!("BEARER Service=a, Realm=\"http://{}/token\"", registry.hosts[0]);
            challenge(registry, request).map(|reply| reply.with("www-authenticate", header))
        }),
        row("a token that expires within a layer")
            .answers(|registry, request| {
                let has_expired = registry.count(is_first_layer) > 0 && !is_first_layer(request);
                let valid = if has_expired { "new" } else { "old" };
                if request.target == Target::Token {
                    return Some(Reply::new(200, json!({"token": valid}).to_string()));
                }
                if request.header("authorization") == format!("Bearer {valid}") {
                    return when(is_first_layer(request), registry.usual(request).cut(CUT_BYTES));
                }
                let reply = demand(registry, 0);
                let header =
                    format!("{},error=\"invalid_token\"", reply.headers["www-authenticate"]);
                Some(reply.with("www-authenticate", header))
            })
            .unlike_containerd("keeps the old token"),
    ]
}

fn redirects() -> Vec<Row> {
    vec![
        row("blobs at a CDN, which gets no token")
            .answers(|registry, request| match request.host {
                0 => private(registry, request).or(blob_elsewhere(registry, request)),
                _ => when(!request.path.ends_with("?signature=a%2Fb"), Reply::new(403, "")),
            })
            .password("secret")
            .check(|registry| {
                registry.count(|request| request.host == 1) == 2 && kept_secrets(registry)
            }),
        row("a CDN whose link breaks").answers(|registry, request| match request.host {
            0 => blob_elsewhere(registry, request),
            _ => Some(registry.usual(request).cut(CUT_BYTES)),
        }),
        row("a gateway to a registry with its own challenge").answers(gateway),
        row("a gateway to a registry that must not get the password")
            .answers(gateway)
            .password("secret")
            .check(kept_secrets)
            .unlike_containerd("sends the password to each server that asks"),
        row("a redirect to a Basic challenge")
            .answers(|registry, request| match request.host {
                0 => Some(to_other_host(registry, &request.path)),
                _ => basic(registry, request),
            })
            .password("secret")
            .refused("a password follows no redirect")
            .check(kept_secrets)
            .unlike_containerd("sends the password to each server that asks"),
        row("a token service that redirects on its host")
            .answers(|registry, request| {
                let moved = Reply::new(307, "").with("location", format!("/moved{}", request.path));
                when(request.path.starts_with("/token"), moved).or(private(registry, request))
            })
            .password("secret"),
        row("a token service that redirects to a host that must not get the password")
            .answers(|registry, request| match (request.target, request.method.as_str()) {
                (Target::Token, "POST") => Some(Reply::new(404, "")),
                (Target::Token, _) => {
                    when(request.host == 0, to_other_host(registry, &request.path))
                }
                _ => challenge(registry, request),
            })
            .password("secret")
            .check(kept_secrets),
        row("eight redirects of each kind").answers(|_, request| {
            let hops = request.path.matches("/hop").count();
            let status = [301, 302, 303, 307, 308][hops % 5];
            when(hops < 8, Reply::new(status, "").with("location", format!("/hop{}", request.path)))
        }),
        row("a loop of redirects")
            .answers(|_, request| Some(Reply::new(307, "").with("location", &request.path)))
            .refused("too many redirects"),
    ]
}

pub(super) fn when(condition: bool, reply: Reply) -> Option<Reply> {
    condition.then_some(reply)
}

fn platform(mut descriptor: Value, os: &str, architecture: &str, variant: &str) -> Value {
    descriptor["platform"] = json!({"os": os, "architecture": architecture, "variant": variant});
    descriptor
}

/// The entry of an index for a new image for this machine.
fn own(content: &mut Content) -> Value {
    platform(content.image(1), "linux", architecture(), "")
}

/// An entry that the registry lacks, so that a pull fails if it chooses that entry.
fn absent(os: &str, architecture: &str, variant: &str) -> Value {
    platform(Content::default().image(1), os, architecture, variant)
}

fn newer_cpu() -> Value {
    absent("linux", architecture(), if architecture() == "amd64" { "v3" } else { "v9" })
}

fn narrow_architecture() -> &'static str {
    if architecture() == "amd64" { "386" } else { "arm" }
}

fn tag_index(content: &mut Content, entries: &[Value]) {
    let index = content.index(entries);
    content.tag(&index);
}

pub(super) fn nested(content: &mut Content, _: &str) {
    let image = own(content);
    let inner = content.index(&[newer_cpu(), image]);
    tag_index(content, &[inner]);
}

fn same_base(content: &mut Content, _: &str) {
    let base = content.layer();
    for _ in 0..2 {
        let layers = [base.clone(), content.layer()];
        let image = content.manifest(architecture(), &layers);
        content.tag(&image);
    }
}

fn is_first_layer(request: &Request) -> bool {
    request.is_get(Target::Layer) && request.number == 0
}

fn changed(registry: &Registry, request: &Request) -> Reply {
    let mut reply = registry.usual(request);
    // In a layer this is the time in the gzip header, so only the digest shows the change.
    reply.body[5] ^= 1;
    reply
}

/// Asks for a token from the service on `host`.
fn demand(registry: &Registry, host: usize) -> Reply {
    let realm = format!("http://{}/token", registry.hosts[host]);
    let header = format!(r#"Bearer realm="{realm}",service="test",scope="repository:app:pull""#);
    Reply::new(401, "").with("www-authenticate", header)
}

/// Requires a token, which everybody gets.
fn challenge(registry: &Registry, request: &Request) -> Option<Reply> {
    let lacks_token = request.header("authorization") != "Bearer t";
    when(request.target != Target::Token && lacks_token, demand(registry, request.host))
}

/// Requires a token, which needs the password.
pub(super) fn private(registry: &Registry, request: &Request) -> Option<Reply> {
    let is_refused = request.target == Target::Token && !has_password(request);
    when(is_refused, Reply::new(401, "")).or(challenge(registry, request))
}

fn basic(_: &Registry, request: &Request) -> Option<Reply> {
    when(!has_password(request), Reply::new(401, "").with("www-authenticate", "Basic realm=\"a\""))
}

fn has_password(request: &Request) -> bool {
    request.header("authorization") == PASSWORD || request.body.contains("password=secret")
}

fn to_other_host(registry: &Registry, path: &str) -> Reply {
    Reply::new(307, "").with("location", format!("http://{}{path}", registry.hosts[1]))
}

fn blob_elsewhere(registry: &Registry, request: &Request) -> Option<Reply> {
    let path = format!("/storage/{}?signature=a%2Fb", request.version());
    when(request.path.contains("/blobs/"), to_other_host(registry, &path))
}

fn gateway(registry: &Registry, request: &Request) -> Option<Reply> {
    match request.host {
        0 => Some(to_other_host(registry, &request.path)),
        _ => challenge(registry, request),
    }
}

/// Whether the other host got no password, and no token before it had issued one.
fn kept_secrets(registry: &Registry) -> bool {
    let requests = registry.requests(|request| request.host == 1);
    let mut earlier = requests.iter().take_while(|request| request.target != Target::Token);
    !requests.iter().any(has_password)
        && earlier.all(|request| request.header("authorization").is_empty())
}

fn only_heads_after_first_pull(registry: &Registry) -> bool {
    let later = registry.requests(|request| request.round > 0 && request.target != Target::Token);
    !later.is_empty()
        && later.iter().all(|one| one.method == "HEAD" && one.target == Target::Manifest)
}

/// Which program pulls.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Program {
    Rutter,
    Containerd,
}

/// Runs a row with its `registry`, and returns what was wrong. `pull` returns the image's ID.
async fn problem(
    row: &Row,
    registry: &Registry,
    program: Program,
    pull: impl AsyncFn(&str, Option<Credentials>) -> Result<String, RuntimeError>,
) -> Option<String> {
    let repository = format!("{}/app", registry.hosts[0]);
    for round in 0..row.pulls {
        registry.round.store(round, Ordering::Relaxed);
        let id = format!("{repository}@{}", registry.tag());
        let name = if row.is_pinned { id.clone() } else { format!("{repository}:1") };
        let login =
            row.password.map(|text| Credentials { user: "ann".into(), password: text.into() });
        let result = pull(&name, login).await.map_err(|error| error.to_string());

        let is_last = round + 1 == row.pulls;
        let is_right = match (&result, row.refusal) {
            (Err(error), Some(text)) if is_last => {
                program == Program::Containerd || error.contains(text)
            }
            (Ok(_), Some(_)) if is_last => false,
            _ => result == Ok(id),
        };
        if !is_right {
            return Some(format!("pull {round} returned {result:?}"));
        }
    }

    let requests = registry.requests(|_| true);
    let lines = requests.iter().map(|one| format!("\n  {} {} {}", one.host, one.method, one.path));
    let is_right = requests[0].method == "HEAD" && (row.check)(registry);
    (!is_right).then(|| format!("the requests are wrong:{}", lines.collect::<String>()))
}
