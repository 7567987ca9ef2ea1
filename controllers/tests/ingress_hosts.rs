//! The owners of Ingress hosts: no namespace gets the requests or replaces the certificate of
//! another's host without its consent.
use crate::cluster::{Cluster, namespace};
use crate::ingress::{INGRESSES, annotate, backend, create, messages, reached, rule, table};
use api::kinds::networking::ingress::annotations::SHARE_HOSTS;
use api::kinds::networking::ingress::route_table::{
    HOST_CLAIMS, PROXY_NAME, PROXY_NAMESPACE, RouteTable, TABLE_KEY, for_host,
};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(0);
    for name in ["a", "b", "c"] {
        cluster.create("namespaces", namespace(name));
    }
    cluster
}

/// One rule, with a certificate for its host.
fn spec(host: &str, path: &str) -> Value {
    json!({"rules": [rule(host, path, "Prefix", "web")], "tls": [{"secretName": "tls"}]})
}

fn edit(cluster: &mut Cluster, namespace: &str, name: &str, spec: Value) {
    cluster.update(INGRESSES, namespace, name, |ingress| ingress["spec"] = spec);
    cluster.settle();
}

/// Returns the namespaces of the backend and of the certificate that a request gets, or `-`.
fn served(cluster: &Cluster, host: &str, path: &str) -> String {
    let table = table(cluster);
    let certificate = for_host(&table.tls, &table.fallbacks, host).next().map(String::as_str);
    [reached(&table, host, path), certificate]
        .map(|name| name.map_or("-", |name| &name[..1]))
        .concat()
}

#[test]
fn another_namespace_cannot_take_a_path_or_the_certificate_of_a_host() {
    let default_backend = json!({"defaultBackend": backend("web"), "tls": [{"secretName": "tls"}]});
    for attack in [spec("shop.test", "/login"), spec("*.test", "/"), spec("", "/"), default_backend]
    {
        let mut cluster = cluster();
        create(&mut cluster, "b", "older", spec("other.example", "/"));
        create(
            &mut cluster,
            "a",
            "shop",
            json!({"rules": [rule("shop.test", "/cart", "Prefix", "web")]}),
        );
        create(&mut cluster, "b", "newer", attack.clone());
        edit(&mut cluster, "b", "older", attack.clone());
        cluster.delete("configmaps", PROXY_NAMESPACE, PROXY_NAME, "");
        cluster.select_part("ingress", "off");
        cluster.select_part("ingress", "builtin");
        let found = ["/cart", "/login"].map(|path| served(&cluster, "shop.test", path));
        assert_eq!(found, ["a-", "--"], "{attack}");

        cluster.select_part("ingress-hosts", "shared");
        assert_eq!(served(&cluster, "shop.test", "/login"), "bb", "{attack}");
    }
}

#[test]
fn a_host_is_shared_while_its_owner_consents_and_passes_to_the_guest() {
    let mut cluster = cluster();
    create(&mut cluster, "c", "waiting", spec("other.example", "/"));
    create(&mut cluster, "b", "guest", spec("other.example", "/"));
    create(&mut cluster, "a", "owner", spec("shop.test", "/"));
    edit(&mut cluster, "c", "waiting", spec("shop.test", "/api"));
    edit(&mut cluster, "b", "guest", spec("shop.test", "/api"));
    let refusals = messages(&cluster, "guest", "HostConflict");
    assert!(refusals.contains("shop.test are ignored, because another namespace"), "{refusals}");
    assert!(refusals.contains(SHARE_HOSTS) && refusals.contains("set ingress-hosts to shared"));

    for (consent, expected) in [("x, b", "ba"), ("", "aa"), ("*", "ca"), ("b", "ba")] {
        annotate(&mut cluster, "a", "owner", json!({SHARE_HOSTS: consent}));
        assert_eq!(served(&cluster, "shop.test", "/api"), expected, "{consent}");
    }
    cluster.delete(INGRESSES, "a", "owner", "");
    cluster.settle();
    assert_eq!(served(&cluster, "shop.test", "/api"), "bb");
}

#[test]
fn a_name_under_a_wildcard_needs_the_consent_of_its_owner() {
    let mut cluster = cluster();
    create(&mut cluster, "a", "wildcard", spec("*.test", "/"));
    create(&mut cluster, "b", "name", json!({"rules": [rule("shop.test", "/", "Prefix", "web")]}));
    assert!(messages(&cluster, "name", "HostConflict").contains("first to name its wildcard"));
    for (consent, expected) in [("", "aa"), ("b", "ba"), ("c", "aa")] {
        annotate(&mut cluster, "a", "wildcard", json!({SHARE_HOSTS: consent}));
        assert_eq!(served(&cluster, "shop.test", "/"), expected, "{consent}");
    }
}

#[test]
fn no_event_names_the_namespace_the_objects_or_the_hosts_of_another_tenant() {
    let mut cluster = cluster();
    cluster.create("namespaces", namespace("hidden"));
    create(&mut cluster, "hidden", "hidden-ingress", spec("shop.test", "/"));
    create(&mut cluster, "hidden", "hidden-too", spec("hidden.example", "/"));
    create(&mut cluster, "b", "guest", spec("shop.test", "/"));
    create(&mut cluster, "b", "wildcard", spec("*.example", "/"));
    annotate(&mut cluster, "hidden", "hidden-ingress", json!({SHARE_HOSTS: "b"}));

    for (ingress, reason) in [
        ("guest", "HostConflict"),
        ("guest", "RuleConflict"),
        ("guest", "CertificateConflict"),
        ("wildcard", "HostConflict"),
    ] {
        assert!(messages(&cluster, ingress, reason).contains("another namespace"), "{reason}");
    }
    let events = json!(cluster.list("events", "b")).to_string();
    assert!(!events.contains("hidden"), "{events}");
}

#[test]
fn an_upgrade_keeps_what_is_served_and_no_more() {
    let mut cluster = cluster();
    cluster.select_part("ingress-hosts", "shared");
    create(
        &mut cluster,
        "a",
        "owner",
        json!({"rules": [rule("shop.test", "/cart", "Prefix", "web")]}),
    );
    create(
        &mut cluster,
        "b",
        "guest",
        json!({"rules": [rule("shop.test", "/api", "Prefix", "web")]}),
    );
    create(&mut cluster, "c", "wildcard", spec("*.test", "/"));
    let requests = |cluster: &Cluster| {
        ["/cart", "/api", "/cart/pay"].map(|path| served(cluster, "shop.test", path))
    };

    // An earlier version wrote the same table, and neither claims nor this setting.
    let earlier = json!(RouteTable { version: 0, ..table(&cluster) });
    cluster.update("configmaps", PROXY_NAMESPACE, PROXY_NAME, |stored| {
        stored["data"][TABLE_KEY] = earlier.to_string().into();
    });
    for claim in cluster.view().list(HOST_CLAIMS, None) {
        cluster.delete(HOST_CLAIMS, "", &claim.key.name, "");
    }
    cluster.migrate();
    cluster.select_part("ingress-hosts", "owned");
    assert_eq!(requests(&cluster), ["ac", "bc", "ac"]);
    assert_eq!(served(&cluster, "shop.test", "/"), "cc");
    assert!(messages(&cluster, "owner", "HostShared").contains("Another namespace keeps"));

    create(&mut cluster, "b", "more", spec("shop.test", "/cart/pay"));
    assert_eq!(requests(&cluster), ["ac", "bc", "ac"]);
    annotate(&mut cluster, "a", "owner", json!({SHARE_HOSTS: ""}));
    assert_eq!(requests(&cluster), ["a-", "--", "a-"]);
}

const HOSTS: [&str; 4] = ["x.test", "y.test", "*.test", ""];
const PATHS: [&str; 3] = ["/", "/a", "/b"];

/// Returns the namespaces that get requests for a host or supply its certificate.
fn namespaces(cluster: &Cluster, host: &str) -> BTreeSet<char> {
    let found = PATHS.map(|path| served(cluster, host, path)).concat();
    found.chars().filter(|name| *name != '-').collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn each_host_has_one_namespace_which_keeps_it_while_it_names_it(
        steps in prop::collection::vec((0..3_usize, 0..2_u8, 0..5_usize, 0..3_usize), 1..10),
    ) {
        let mut cluster = cluster();
        // This keeps the table in existence.
        create(&mut cluster, "default", "other", spec("other.example", "/"));
        let mut named = BTreeMap::new();
        let mut owners = BTreeMap::new();
        for (namespace, name, host, path) in steps {
            let namespace = ["a", "b", "c"][namespace];
            let name = format!("i{name}");
            let existed = named.remove(&(namespace, name.clone())).is_some();
            let wanted = HOSTS.get(host).map(|host| spec(host, PATHS[path]));
            match wanted {
                Some(spec) if existed => edit(&mut cluster, namespace, &name, spec),
                Some(spec) => create(&mut cluster, namespace, &name, spec),
                None if existed => {
                    cluster.delete(INGRESSES, namespace, &name, "");
                    cluster.settle();
                }
                None => {}
            }
            named.extend(HOSTS.get(host).map(|host| ((namespace, name), *host)));

            let table = table(&cluster);
            for (host, request) in HOSTS.into_iter().zip(["x.test", "y.test", "z.test", "z.z.z"]) {
                prop_assert!(namespaces(&cluster, request).len() <= 1, "{request}: {table:?}");
                let owner = table.tls.get(host).map(|secret| secret[..1].to_owned());
                if let Some(Some(previous)) = owners.insert(host, owner.clone())
                    && named.iter().any(|((name, _), one)| *name == previous && *one == host)
                {
                    prop_assert_eq!(owner, Some(previous), "{}", host);
                }
            }
        }
    }
}
