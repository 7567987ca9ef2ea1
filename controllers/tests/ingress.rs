//! The Ingress controller: the table, the proxy's objects, statuses and Events.
use crate::cluster::{Cluster, namespace};
use api::kinds::networking::ingress::annotations::IGNORE_GUARDS;
use api::kinds::networking::ingress::route_table::{
    PROXY_NAME, PROXY_NAMESPACE, RouteTable, TABLE_KEY, for_host,
};
use api::unstructured::text;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const INGRESSES: &str = "ingresses.networking.k8s.io";
const CLASSES: &str = "ingressclasses.networking.k8s.io";

pub fn backend(service: &str) -> Value {
    json!({"service": {"name": service, "port": {"number": 80}}})
}

pub fn rule(host: &str, path: &str, path_type: &str, service: &str) -> Value {
    json!({
        "host": host,
        "http": {"paths": [{"path": path, "pathType": path_type, "backend": backend(service)}]},
    })
}

pub fn create(cluster: &mut Cluster, namespace: &str, name: &str, spec: Value) {
    let metadata = json!({"namespace": namespace, "name": name});
    cluster.create(
        INGRESSES,
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata,
            "spec": spec,
        }),
    );
    cluster.advance(1);
}

pub fn table(cluster: &Cluster) -> RouteTable {
    let config_map =
        cluster.get("configmaps", PROXY_NAMESPACE, PROXY_NAME).expect("the table exists");
    serde_json::from_str(config_map["data"][TABLE_KEY].as_str().expect("text")).expect("a table")
}

pub fn annotate(cluster: &mut Cluster, namespace: &str, name: &str, annotations: Value) {
    cluster.update(INGRESSES, namespace, name, |ingress| {
        ingress["metadata"]["annotations"] = annotations
    });
    cluster.settle();
}

/// Returns the backend that a request reaches, which is empty for a closed route.
pub fn reached<'a>(table: &'a RouteTable, host: &str, path: &str) -> Option<&'a str> {
    let mut routes = for_host(&table.routes, &table.fallbacks, host).flatten();
    routes.find(|route| route.matches(path)).map(|route| route.destination())
}

/// Returns the messages of an Ingress's Events with this reason.
pub fn messages(cluster: &Cluster, name: &str, reason: &str) -> String {
    let events = cluster.list("events", "");
    let events = events
        .iter()
        .filter(|event| event["involvedObject"]["name"] == name && event["reason"] == reason);
    events.map(|event| text(event, "/message")).collect()
}

fn reasons(cluster: &Cluster, name: &str) -> Vec<String> {
    let events = cluster
        .list("events", "")
        .into_iter()
        .filter(|event| event["involvedObject"]["name"] == name);
    // The nodes of these clusters have no addresses.
    let events = events.filter(|event| event["reason"] != "NoAddress");
    Vec::from_iter(events.map(|event| text(&event, "/reason").to_owned()).collect::<BTreeSet<_>>())
}

#[test]
fn the_proxy_exists_only_while_an_ingress_of_its_class_does() {
    let mut cluster = Cluster::new(1);
    let restricted = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    cluster.update("namespaces", "", PROXY_NAMESPACE, |namespace| {
        namespace["metadata"]["labels"] = restricted
    });
    let spec = json!({
        "ingressClassName": "other", "defaultBackend": backend("web"),
        "tls": [{"secretName": "tls"}],
    });
    create(&mut cluster, "default", "web", spec);
    let objects = |cluster: &Cluster| -> Vec<String> {
        cluster
            .view()
            .all()
            .map(|object| object.key.to_string())
            .filter(|key| !key.starts_with("events/"))
            .collect()
    };
    let set_class = |cluster: &mut Cluster, class: &str| {
        cluster.update(INGRESSES, "default", "web", |ingress| {
            ingress["spec"]["ingressClassName"] = class.into()
        });
        cluster.settle();
    };
    let status =
        |cluster: &Cluster| cluster.list(INGRESSES, "")[0]["status"]["loadBalancer"].clone();
    let before = objects(&cluster);
    assert!(!before.concat().contains(PROXY_NAME));
    set_class(&mut cluster, "rutter");
    assert_eq!(cluster.active(PROXY_NAMESPACE).len(), 1);
    let role = cluster
        .get("roles.rbac.authorization.k8s.io", "default", "rutter-ingress-tls")
        .expect("a role");
    assert_eq!(
        role["rules"][0],
        json!({
            "apiGroups": [""],
            "resources": ["secrets"],
            "resourceNames": ["tls"],
            "verbs": ["get"],
        })
    );
    cluster.update("services", PROXY_NAMESPACE, PROXY_NAME, |service| {
        service["spec"]["loadBalancerClass"] = "other".into()
    });
    cluster.settle();
    let address = json!({"ingress": [{"ip": "192.0.2.1", "ipMode": "VIP"}]});
    cluster.update("services", PROXY_NAMESPACE, PROXY_NAME, |service| {
        service["status"]["loadBalancer"] = address
    });
    cluster.settle();
    assert_eq!(status(&cluster), json!({"ingress": [{"ip": "192.0.2.1"}]}));
    create(&mut cluster, "default", "x", json!({"defaultBackend": backend("web")}));
    set_class(&mut cluster, "other");
    assert_eq!((status(&cluster), table(&cluster).ingresses.len()), (json!({}), 1));
    set_class(&mut cluster, "rutter");
    cluster.delete(INGRESSES, "default", "x", "");
    set_class(&mut cluster, "other");
    assert_eq!((objects(&cluster), status(&cluster)), (before, json!({})));
}

#[test]
fn choosing_another_proxy_replaces_its_containers_and_keeps_the_edits_of_users() {
    let mut cluster = Cluster::new(1);
    let metadata = json!({"namespace": "kube-system", "name": "parts"});
    cluster.create(
        "configmaps",
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
    );
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    cluster.update("deployments.apps", PROXY_NAMESPACE, PROXY_NAME, |proxy| {
        proxy["spec"]["replicas"] = 2.into()
    });
    for (data, expected) in [
        (json!({"ingress": "nginx", "ingress-image": "mine"}), &["install nginx mine"; 2][..]),
        (json!({}), &[" builtin rutter.dev/hello"; 2]),
        (json!({"ingress": "off"}), &[]),
        (json!({"ingress": "haproxy"}), &["install haproxy docker.io/library/haproxy:2.6"]),
        (json!({"ingress": "traefik"}), &[]),
    ] {
        cluster.update("configmaps", "kube-system", "parts", |parts| parts["data"] = data);
        cluster.settle();
        let fields = ["/initContainers/0/name", "/containers/0/args/2", "/containers/0/image"];
        let describe = |pod: &Value| fields.map(|field| text(&pod["spec"], field)).join(" ");
        assert_eq!(Vec::from_iter(cluster.active(PROXY_NAMESPACE).iter().map(describe)), expected);
        assert_eq!(cluster.list(CLASSES, "").is_empty(), expected.is_empty());
    }
}

#[test]
fn exact_paths_come_first_then_long_ones_then_older_ingresses() {
    let mut cluster = Cluster::new(1);
    cluster.create("namespaces", namespace("b"));
    cluster.select_part("ingress-hosts", "shared");
    let tls = json!([{"secretName": "tls"}]);
    let rules = [rule("h", "/a/", "Prefix", "short"), rule("h", "/é x", "Exact", "encoded")];
    create(&mut cluster, "default", "old", json!({"rules": rules, "tls": tls}));
    let rules = [
        rule("h", "/a", "Prefix", "lost"),
        rule("h", "/a/b", "Prefix", "long"),
        rule("h", "/a", "Exact", "exact"),
    ];
    create(
        &mut cluster,
        "b",
        "new",
        json!({"rules": rules, "tls": tls, "defaultBackend": backend("rest")}),
    );
    let table = table(&cluster);
    for (host, path, expected) in [
        ("h", "/a", "b/exact:80"),
        ("h", "/a/x", "default/short:80"),
        ("h", "/a/b/c", "b/long:80"),
        ("h", "/%C3%A9%20x", "default/encoded:80"),
        ("h", "/ab", "b/rest:80"),
        ("other", "/a", "b/rest:80"),
    ] {
        assert_eq!(reached(&table, host, path), Some(expected), "{host}{path}");
    }
    assert_eq!(json!(table.tls), json!({"h": "default/tls", "": "b/tls"}));
    assert_eq!(reasons(&cluster, "old"), ["BackendUnavailable", "SecretNotFound"]);
    assert_eq!(
        reasons(&cluster, "new"),
        ["BackendUnavailable", "CertificateConflict", "RuleConflict", "SecretNotFound"]
    );
}

#[test]
fn unusable_rules_get_events_and_the_other_rules_are_served() {
    let mut cluster = Cluster::new(1);
    let rules = [
        rule("h", &"/x".repeat(300), "Prefix", "web"),
        rule("h", "/(.*)", "ImplementationSpecific", "web"),
    ];
    create(&mut cluster, "default", "odd", json!({"rules": rules}));
    annotate(&mut cluster, "default", "odd", json!({"nginx.org/server-tokens": "true"}));
    assert_eq!(
        reasons(&cluster, "odd"),
        ["AnnotationIgnored", "BackendUnavailable", "PathIsLiteral", "PathTooLong"]
    );
    let spec = json!({"ports": [{"name": "api", "port": 80, "appProtocol": "kubernetes.io/h2c"}]});
    let metadata = json!({"namespace": "default", "name": "web"});
    cluster.create(
        "services",
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
    );
    cluster.settle();
    let table = table(&cluster);
    assert_eq!(
        json!(table.backends),
        json!({"default/web:80": {
            "service": "default/web", "port": "api", "http2": true, "ingress": "default/odd",
        }})
    );
    let role = cluster.get("roles.rbac.authorization.k8s.io", "default", "rutter-ingress-tls");
    assert_eq!(
        role.expect("a role")["rules"],
        json!([{"apiGroups": [""], "resources": ["events"], "verbs": ["create", "list"]}]),
        "without a certificate, the proxy may read no Secret"
    );
    assert_eq!(table.routes["h"].len(), 1);
}

#[test]
fn a_guard_that_is_not_applied_closes_its_routes_until_it_is_ignored() {
    let mut cluster = Cluster::new(0);
    create(&mut cluster, "default", "open", json!({"rules": [rule("h", "/", "Prefix", "web")]}));
    let rules = [
        rule("h", "/admin", "Prefix", "web"),
        rule("h", "/debug(/|$)(.*)", "ImplementationSpecific", "web"),
    ];
    create(&mut cluster, "default", "guarded", json!({"rules": rules}));
    for (guard, ignored, expected) in [
        ("auth-url", "false", [false, true, true]),
        ("auth-tls-secret", "false", [true, true, true]),
        ("auth-tls-secret", "true", [false, false, false]),
    ] {
        let name = format!("nginx.ingress.kubernetes.io/{guard}");
        annotate(&mut cluster, "default", "guarded", json!({&name: "x", IGNORE_GUARDS: ignored}));
        let table = table(&cluster);
        let closed = ["/", "/admin", "/debug/a"].map(|path| reached(&table, "h", path) == Some(""));
        assert_eq!(closed, expected, "{guard}");
        assert!(messages(&cluster, "guarded", "GuardNotApplied").contains(&name));
    }
    assert!(messages(&cluster, "open", "GuardNotApplied").contains("Ingress default/guarded"));
}

#[test]
fn a_guarded_pattern_closes_every_route_that_its_requests_could_reach() {
    let requests = ["/", "/api/v1/admin", "/admin/a", "/admin"];
    for (pattern, path_type, expected) in [
        ("/api/v[0-9]+/admin", "ImplementationSpecific", [false, true, false, false]),
        ("/(admin|internal)/.*", "ImplementationSpecific", [true; 4]),
        ("/internal/a|/admin", "ImplementationSpecific", [true; 4]),
        ("/admin/.+", "ImplementationSpecific", [false, false, true, true]),
        ("/admin$", "ImplementationSpecific", [false, false, true, true]),
        ("/admin(/|$)(.*)", "Prefix", [false, false, true, true]),
    ] {
        let mut cluster = Cluster::new(0);
        let open = ["/", "/api/v1"].map(|path| rule("h", path, "Prefix", "web"));
        create(&mut cluster, "default", "open", json!({"rules": open}));
        let rules = [rule("h", pattern, path_type, "web")];
        create(&mut cluster, "default", "guarded", json!({"rules": rules}));
        for (guard, value) in [("auth-url", "x"), ("allowlist-source-range", "10.0.0.0/8")] {
            let name = format!("nginx.ingress.kubernetes.io/{guard}");
            annotate(&mut cluster, "default", "guarded", json!({name: value}));
            let table = table(&cluster);
            let closed = requests.map(|path| reached(&table, "h", path) == Some(""));
            assert_eq!(closed, expected, "{pattern} with {guard}");
        }
    }
}

#[test]
fn a_namespace_beyond_its_share_keeps_its_guarded_routes() {
    let mut cluster = Cluster::new(0);
    create(&mut cluster, "default", "a", json!({"rules": [rule("h", "/", "Prefix", "web")]}));
    for number in 0..6 {
        let rules = [rule("other", &"/x".repeat(720_000), "Prefix", "web")];
        create(&mut cluster, "default", &format!("b{number}"), json!({"rules": rules}));
    }
    create(&mut cluster, "default", "c", json!({"rules": [rule("h", "/admin", "Prefix", "web")]}));
    annotate(&mut cluster, "default", "c", json!({"nginx.ingress.kubernetes.io/auth-url": "x"}));
    assert_eq!(reached(&table(&cluster), "h", "/admin"), Some(""));
}

#[test]
fn address_ranges_and_redirects_are_in_the_table() {
    let mut cluster = Cluster::new(0);
    let rules = [
        rule("tls", "/", "Prefix", "web"),
        rule("plain", "/", "Prefix", "web"),
        rule("tls", "/.well-known/acme-challenge/a", "Exact", "web"),
    ];
    let tls = json!([{"hosts": ["tls"], "secretName": "tls"}]);
    create(&mut cluster, "default", "web", json!({"rules": rules, "tls": tls}));
    for (name, expected) in
        [("ssl-redirect", [false, false, true]), ("force-ssl-redirect", [true, false, true])]
    {
        let annotations = json!({
            format!("nginx.ingress.kubernetes.io/{name}"): "true",
            "nginx.ingress.kubernetes.io/allowlist-source-range": "10.0.0.0/8",
        });
        annotate(&mut cluster, "default", "web", annotations);
        let table = table(&cluster);
        let routes = Vec::from_iter(table.routes.values().flatten());
        assert_eq!(Vec::from_iter(routes.iter().map(|route| route.redirect)), expected);
        for route in routes {
            assert_eq!(route.backend, "", "a proxy that does not know ranges answers 503");
            let ranges = &table.ranges[&route.restricted.as_ref().expect("restricted").ranges];
            assert_eq!(ranges.allowed[0].to_string(), "10.0.0.0/8");
        }
    }
}

#[test]
fn an_upgrade_replaces_the_pods_of_the_proxy_and_keeps_edited_containers() {
    let mut cluster = Cluster::new(1);
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    cluster.update("deployments.apps", PROXY_NAMESPACE, PROXY_NAME, |proxy| {
        proxy["spec"]["template"]["metadata"]["annotations"] = json!({});
        proxy["spec"]["template"]["spec"]["containers"][0]["workingDir"] = "/state".into();
    });
    cluster.settle();
    let pod = &cluster.active(PROXY_NAMESPACE)[0];
    assert_eq!(pod["metadata"]["annotations"]["rutter.dev/ingress-table"], "1");
    assert_eq!(pod["spec"]["containers"][0]["workingDir"], "/state");
}

#[test]
fn the_proxy_keeps_its_keys_in_memory_unless_nodes_may_save_secrets() {
    let mut cluster = Cluster::new(1);
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    let assert_medium = |cluster: &mut Cluster, medium: Value| {
        cluster.settle();
        let spec = &cluster.active(PROXY_NAMESPACE)[0]["spec"];
        assert_eq!(spec["volumes"][1]["emptyDir"]["medium"], medium, "{spec}");
        let mount = json!({"name": "keys", "mountPath": "/keys"});
        assert_eq!(spec["containers"][0]["volumeMounts"][1], mount);
    };
    assert_medium(&mut cluster, "Memory".into());

    // An earlier version has made the Deployment without that volume.
    cluster.update("deployments.apps", PROXY_NAMESPACE, PROXY_NAME, |proxy| {
        proxy["metadata"]["annotations"]["rutter.dev/ingress-keys"] = "".into();
        let spec = &mut proxy["spec"]["template"]["spec"];
        spec["volumes"].as_array_mut().expect("volumes").pop();
        spec["containers"][0]["volumeMounts"].as_array_mut().expect("mounts").pop();
    });
    assert_medium(&mut cluster, "Memory".into());

    let mut parts = api::parts::initial();
    parts["data"]["state-file"] = "with-secrets".into();
    cluster.create("configmaps", parts);
    assert_medium(&mut cluster, Value::Null);
}

/// If each path decoded the Service, the bytes of all would exceed the namespace's share.
#[test]
fn a_service_is_decoded_once_and_a_namespace_has_a_share_of_the_work() {
    let mut cluster = Cluster::new(0);
    let names = Vec::from_iter((1..=9).map(|number| format!("s{number}")));
    let large = json!({"example.com/large": "x".repeat(1_000_000)});
    for name in &names {
        let ports = Vec::from_iter((1..=100).map(|port| json!({"port": port})));
        let metadata = json!({"namespace": "default", "name": name, "annotations": large});
        let spec = json!({"ports": ports});
        let service =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
        cluster.create("services", service);
    }
    let paths = (1..=100).map(|port| ("s1", port)).chain(names.iter().map(|name| (&**name, 1)));
    let rules = Vec::from_iter(paths.map(|(name, port)| {
        let mut rule = rule("h", &format!("/{name}/{port}"), "Exact", name);
        rule["http"]["paths"][0]["backend"]["service"]["port"]["number"] = port.into();
        rule
    }));
    let metadata = json!({"namespace": "default", "name": "web"});
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": metadata, "spec": {"rules": rules},
    });
    cluster.create(INGRESSES, ingress);
    cluster.run_only(|controller| controller == "ingress");
    assert_eq!(table(&cluster).backends.len(), 100 + 7);
    assert!(messages(&cluster, "web", "BackendUnavailable").contains("Service s9 and the other"));
}

#[test]
fn the_table_has_the_cluster_ips_that_lead_to_all_endpoints() {
    for (ip, policy, expected) in [
        ("10.96.0.77", "Cluster", json!("10.96.0.77:80")),
        ("10.96.0.77", "Local", Value::Null),
        ("None", "Cluster", Value::Null),
    ] {
        let mut cluster = Cluster::new(1);
        let spec = json!({
            "clusterIP": ip, "internalTrafficPolicy": policy,
            "ports": [{"port": 80, "targetPort": 81}],
        });
        let metadata = json!({"namespace": "default", "name": "web"});
        cluster.create(
            "services",
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
        );
        create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
        assert_eq!(json!(table(&cluster).backends["default/web:80"].cluster_address), expected);
    }
}

#[test]
fn a_full_table_drops_ingresses_of_the_largest_namespace() {
    let mut cluster = Cluster::new(1);
    cluster.create("namespaces", namespace("b"));
    create(&mut cluster, "default", "small", json!({"defaultBackend": backend("web")}));
    for (namespace, name, count) in [("default", "old", 1_500), ("b", "new", 400)] {
        let rules = Vec::from_iter(
            (0..count).map(|number| rule(name, &format!("/{number:0500}"), "Exact", "web")),
        );
        create(&mut cluster, namespace, name, json!({"rules": rules}));
        assert!(table(&cluster).routes.contains_key(name));
    }
    assert_eq!(Vec::from_iter(table(&cluster).ingresses.into_keys()), ["b/new", "default/small"]);
    assert!(reasons(&cluster, "old").contains(&"TableFull".into()));
}

#[test]
fn an_ingress_gets_an_event_if_the_load_balancer_is_off() {
    let mut cluster = Cluster::new(1);
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    let mut parts = api::parts::initial();
    parts["data"]["load-balancer"] = "off".into();
    cluster.create("configmaps", parts);
    cluster.settle();
    let events = cluster.list("events", "default");
    assert!(
        events.iter().any(|event| text(event, "/message").contains("load-balancer is off")),
        "{events:?}"
    );
}

#[test]
fn an_ingress_gets_an_event_if_another_service_has_the_port() {
    let mut cluster = Cluster::new(1);
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 443, "protocol": "TCP"}]});
    let metadata = json!({"namespace": "default", "name": "first"});
    cluster.create(
        "services",
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
    );
    cluster.settle();
    create(&mut cluster, "default", "web", json!({"defaultBackend": backend("web")}));
    let events = cluster.list("events", "default");
    let explains = |event: &Value| {
        // The Ingresses of all tenants get this message.
        let message = text(event, "/message");
        event["reason"] == "NoAddress"
            && message.contains("port 443/TCP belongs to a Service in another namespace")
            && !message.contains("first")
    };
    assert!(events.iter().any(explains), "{events:?}");
}

#[test]
fn an_ingress_gets_an_event_if_its_class_does_not_exist() {
    let mut cluster = Cluster::new(1);
    let class = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
        "metadata": {"name": "other"},
        "spec": {"controller": "example.com/other"},
    });
    cluster.create(CLASSES, class);
    for class in ["nginx", "other"] {
        create(
            &mut cluster,
            "default",
            class,
            json!({"ingressClassName": class, "defaultBackend": backend("web")}),
        );
    }
    assert_eq!(
        [reasons(&cluster, "nginx"), reasons(&cluster, "other")],
        [vec!["ClassNotFound"], vec![]]
    );
}
