//! Tests of the built-in load balancer.
use crate::cluster::{Cluster, condition, namespace, node, pod};
use api::kinds::core::service::allocation::{self, PORTS};
use api::kinds::core::service::node_ports::LINK_PORTS;
use api::unstructured::{items, text};
use controllers::service_load_balancer::CONDITION;
use model::decision::Decision;
use model::object::key::Key;
use serde_json::{Value, json};
use store::context::Context;

const BOTH: &str = "192.0.2.1 192.0.2.2";

/// n2 and n3 share a machine.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(0);
    for (name, address) in [("n1", "192.0.2.1"), ("n2", "192.0.2.2"), ("n3", "192.0.2.2")] {
        let mut node = node(name);
        node["status"]["addresses"] = json!([{"type": "InternalIP", "address": address}]);
        cluster.create("nodes", node);
    }
    cluster.settle();
    cluster
}

fn service(name: &str, ports: &[(u16, &str)]) -> Value {
    let port = |(port, protocol): &(u16, &str)| {
        json!({
            "port": port, "targetPort": 8080, "protocol": protocol,
        })
    };
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "default", "name": name},
        "spec": {
            "type": "LoadBalancer",
            "selector": {"app": name},
            "ports": ports.iter().map(port).collect::<Value>(),
        },
    })
}

fn create(cluster: &mut Cluster, name: &str, ports: &[(u16, &str)]) {
    cluster.create("services", service(name, ports));
    cluster.settle();
}

fn addresses(cluster: &mut Cluster, name: &str) -> String {
    cluster.settle();
    let service = cluster.get("services", "default", name).expect("the Service");
    items(&service, "/status/loadBalancer/ingress")
        .iter()
        .map(|entry| text(entry, "/ip"))
        .collect::<Vec<_>>()
        .join(" ")
}

fn claims(cluster: &mut Cluster) -> String {
    cluster.settle();
    let claim = |claim: &Value| {
        format!("{}={}", text(claim, "/metadata/name"), text(claim, "/spec/parentRef/name"))
    };
    cluster.list(PORTS, "").iter().map(claim).collect::<Vec<_>>().join(" ")
}

fn warning(cluster: &Cluster, name: &str) -> String {
    let events = cluster.list("events", "default");
    let event =
        events.iter().find(|event| event["involvedObject"]["name"] == name).expect("an Event");
    assert_eq!((text(event, "/reason"), &event["count"]), ("PortUnavailable", &json!(1)));
    text(event, "/message").to_owned()
}

#[test]
fn one_command_writes_the_addresses_and_claims_the_ports() {
    let mut cluster = cluster();
    cluster.create("services", service("web", &[(80, "TCP"), (80, "UDP")]));
    let controller = controllers::all()
        .iter()
        .find(|one| one.name == "service_load_balancer")
        .expect("it exists");
    let view = cluster.view();
    let key = Key::new("services", "default", "web");
    let Decision { commands, .. } = controller.decision(Context::at(&view, cluster.now()), &key);
    let [command] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!(
        command.writes.iter().map(|write| &*write.key.name).collect::<Vec<_>>(),
        ["web", "80-tcp", "80-udp"]
    );
    assert_eq!(addresses(&mut cluster, "web"), BOTH);
}

#[test]
fn a_refused_port_does_not_name_the_service_of_another_namespace() {
    let mut cluster = cluster();
    cluster.create("namespaces", namespace("hidden"));
    let mut first = service("hidden-web", &[(8000, "TCP")]);
    first["metadata"]["namespace"] = "hidden".into();
    cluster.create("services", first);
    cluster.settle();
    create(&mut cluster, "late", &[(8000, "TCP")]);

    assert!(warning(&cluster, "late").contains("belongs to a Service in another namespace"));
    let seen = json!(["events", "services"].map(|resource| cluster.list(resource, "default")));
    assert!(!seen.to_string().contains("hidden"), "{seen}");
}

#[test]
fn the_second_service_waits_for_the_port() {
    let mut cluster = cluster();
    create(&mut cluster, "web", &[(80, "TCP")]);
    create(&mut cluster, "late", &[(80, "TCP"), (443, "TCP")]);
    assert_eq!([addresses(&mut cluster, "late"), claims(&mut cluster)], ["", "80-tcp=web"]);
    assert!(
        warning(&cluster, "late")
            .starts_with("port 80/TCP belongs to the Service default/web: choose another")
    );
    cluster.delete("services", "default", "web", "");
    cluster.new_leader();
    assert_eq!(
        [addresses(&mut cluster, "late"), claims(&mut cluster)],
        [BOTH, "443-tcp=late 80-tcp=late"]
    );
    // A refused port does not interrupt the one that already works.
    cluster.update("services", "default", "late", |service| {
        service["spec"]["ports"][1]["port"] = 22.into()
    });
    assert_eq!([addresses(&mut cluster, "late"), claims(&mut cluster)], [BOTH, "80-tcp=late"]);
    let late = cluster.get("services", "default", "late").expect("the Service");
    assert_eq!(
        text(&late, "/status/loadBalancer/ingress/0/ports/1/error"),
        "rutter.dev/PortUnavailable"
    );
    assert_eq!(condition(&late, CONDITION), ("False", "PortUnavailable"));
    cluster.update("services", "default", "late", |service| {
        service["spec"]["type"] = "ClusterIP".into()
    });
    assert_eq!(claims(&mut cluster), "");
    assert_eq!(
        cluster.get("services", "default", "late").expect("the Service")["status"],
        json!({"loadBalancer": {}})
    );
}

#[test]
fn reserved_ports_and_node_ports_are_refused() {
    let mut cluster = cluster();
    cluster.create(
        "endpoints",
        json!({
            "apiVersion": "v1", "kind": "Endpoints",
            "subsets": [{"ports": [{"port": 6444}]}],
            "metadata": {
                "namespace": "default", "name": "kubernetes",
                "annotations": {LINK_PORTS: "6544,6545"},
            },
        }),
    );
    cluster.create(PORTS, allocation::record(&allocation::port_key(30_080, "TCP"), "shop", "cart"));
    for (port, protocol, reason) in [
        (22, "TCP", "SSH"),
        (6_444, "TCP", "API"),
        (6_545, "UDP", "sessions"),
        (8_472, "UDP", "VXLAN"),
        (10_250, "TCP", "metrics"),
        (10_270, "TCP", "metrics"),
        (30_080, "TCP", "node ports"),
        (30_081, "TCP", "node ports"),
    ] {
        let name = format!("port-{port}");
        create(&mut cluster, &name, &[(port, protocol)]);
        assert_eq!([addresses(&mut cluster, &name), claims(&mut cluster)], ["", "30080-tcp=cart"]);
        assert!(warning(&cluster, &name).contains(reason), "{name}");
    }
}

#[test]
fn the_ports_of_dns_and_ingress_need_a_listed_namespace_but_existing_claims_stay() {
    let mut cluster = cluster();
    create(&mut cluster, "early", &[(80, "TCP")]);
    cluster.update("namespaces", "", "default", |namespace| {
        namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "baseline".into()
    });
    create(&mut cluster, "dns", &[(53, "UDP")]);
    create(&mut cluster, "tls", &[(443, "TCP")]);
    assert_eq!(claims(&mut cluster), "80-tcp=early");
    for name in ["dns", "tls"] {
        let message = warning(&cluster, name);
        assert!(message.contains("add default to the key load-balancer-namespaces"), "{message}");
    }

    cluster.update("namespaces", "", "default", |namespace| {
        namespace["metadata"]["labels"] = json!({})
    });
    assert_eq!(claims(&mut cluster), "443-tcp=tls 80-tcp=early");
    cluster.select_part("load-balancer-namespaces", "other, default");
    assert_eq!(claims(&mut cluster), "443-tcp=tls 53-udp=dns 80-tcp=early");
}

#[test]
fn the_addresses_follow_nodes_and_local_endpoints() {
    let mut cluster = cluster();
    create(&mut cluster, "web", &[(80, "TCP")]);
    cluster.update("services", "default", "web", |service| {
        service["spec"]["externalTrafficPolicy"] = "Local".into()
    });
    assert_eq!(addresses(&mut cluster, "web"), "", "no node answers before a pod does");
    let waiting = cluster.get("services", "default", "web").expect("the Service");
    assert_eq!(condition(&waiting, CONDITION), ("False", "NoReadyEndpoint"));
    cluster.create("pods", pod("p", json!({"app": "web"})));
    assert_eq!(addresses(&mut cluster, "web"), "192.0.2.1");
    cluster.update("nodes", "", "n1", |node| {
        node["status"]["conditions"][0]["status"] = "False".into()
    });
    assert_eq!(addresses(&mut cluster, "web"), "", "the other nodes have no pod");
    cluster.update("services", "default", "web", |service| {
        service["spec"]["externalTrafficPolicy"] = "Cluster".into()
    });
    assert_eq!(addresses(&mut cluster, "web"), "192.0.2.2");
    cluster.update("nodes", "", "n2", |node| {
        node["metadata"]["labels"]["node.kubernetes.io/exclude-from-external-load-balancers"] =
            "".into();
    });
    assert_eq!(addresses(&mut cluster, "web"), "192.0.2.2", "n3 has the same address");
    cluster.delete("nodes", "", "n3", "");
    assert_eq!([addresses(&mut cluster, "web"), claims(&mut cluster)], ["", "80-tcp=web"]);
}

#[test]
fn services_of_other_load_balancers_are_ignored() {
    let mut cluster = cluster();
    let mut classed = service("classed", &[(80, "TCP")]);
    classed["spec"]["loadBalancerClass"] = "example.com/pool".into();
    cluster.create("services", classed);
    create(&mut cluster, "web", &[(80, "TCP")]);
    assert_eq!([addresses(&mut cluster, "classed"), claims(&mut cluster)], ["", "80-tcp=web"]);
    let mut proxied = service("proxied", &[(81, "TCP")]);
    proxied["status"] = json!({
        "loadBalancer": {"ingress": [{"ip": "198.51.100.8", "ipMode": "Proxy", "ports": []}]}
    });
    cluster.create("services", proxied);
    assert_eq!(addresses(&mut cluster, "proxied"), "198.51.100.8");
    let balancer = json!({"ingress": [{"ip": "198.51.100.9"}]});
    for name in ["classed", "web"] {
        cluster.update("services", "default", name, |service| {
            service["status"]["loadBalancer"] = balancer.clone()
        });
        cluster.settle();
        assert_eq!(
            cluster.get("services", "default", name).expect(name)["status"],
            json!({"loadBalancer": balancer})
        );
    }
    assert_eq!(claims(&mut cluster), "");
}

#[test]
fn the_load_balancer_can_be_turned_off_and_on() {
    let mut cluster = cluster();
    create(&mut cluster, "web", &[(80, "TCP")]);
    for choice in ["off", "metallb"] {
        cluster.select_part("load-balancer", choice);
        assert_eq!([addresses(&mut cluster, "web"), claims(&mut cluster)], ["", ""]);
        cluster.select_part("load-balancer", "builtin");
        assert_eq!([addresses(&mut cluster, "web"), claims(&mut cluster)], [BOTH, "80-tcp=web"]);
    }
}

#[test]
fn the_deletion_of_a_namespace_releases_ports_and_addresses() {
    let mut cluster = cluster();
    let mut cart = service("cart", &[(80, "TCP")]);
    cart["metadata"]["namespace"] = "shop".into();
    cart["spec"]["clusterIP"] = "10.96.7.7".into();
    cart["spec"]["ports"][0]["nodePort"] = 30_080.into();
    cluster.create("namespaces", namespace("shop"));
    cluster.create("services", cart);
    let address = Key::new("ipaddresses.networking.k8s.io", "", "10.96.7.7");
    for key in [&address, &allocation::port_key(30_080, "TCP")] {
        cluster.create(&key.resource, allocation::record(key, "shop", "cart"));
    }
    assert_eq!(claims(&mut cluster), "30080-tcp=cart 80-tcp=cart");
    cluster.delete("namespaces", "", "shop", "");
    assert_eq!(claims(&mut cluster), "");
    assert!(cluster.view().get_key(&address).is_none());
}

#[test]
fn a_writer_that_keeps_clearing_the_addresses_is_answered_with_growing_pauses() {
    let mut cluster = cluster();
    create(&mut cluster, "web", &[(80, "TCP")]);
    let mut rounds = Vec::new();
    for seconds in (0..250).step_by(10) {
        if !addresses(&mut cluster, "web").is_empty() {
            rounds.push(seconds);
            cluster.update("services", "default", "web", |service| {
                service["status"]["loadBalancer"] = json!({});
            });
            cluster.settle();
        }
        cluster.advance(10);
    }
    assert_eq!(rounds, [0, 30, 60, 120, 240]);
    let events = cluster.list("events", "default");
    assert!(events.iter().any(|event| text(event, "/message").contains("load-balancer to off")));
}

#[test]
fn a_service_with_a_guard_of_another_cloud_is_served_only_on_request() {
    for (name, value) in [
        ("service.beta.kubernetes.io/aws-load-balancer-internal", "true"),
        ("service.beta.kubernetes.io/aws-load-balancer-scheme", "internal"),
        ("service.beta.kubernetes.io/aws-load-balancer-security-groups", "sg-1"),
        ("service.beta.kubernetes.io/aws-load-balancer-ssl-cert", "arn:aws:acm:certificate"),
        ("service.beta.kubernetes.io/aws-load-balancer-ssl-ports", "443"),
        ("service.beta.kubernetes.io/aws-load-balancer-backend-protocol", "ssl"),
        ("service.beta.kubernetes.io/aws-load-balancer-subnets", "subnet-1"),
        ("service.beta.kubernetes.io/aws-load-balancer-target-node-labels", "a=b"),
        ("service.beta.kubernetes.io/azure-load-balancer-internal", "true"),
        ("networking.gke.io/load-balancer-type", "Internal"),
    ] {
        let mut cluster = cluster();
        create(&mut cluster, "web", &[(8080, "TCP")]);
        let mut annotate = |name: &str, value: &str| {
            cluster.update("services", "default", "web", |web| {
                web["metadata"]["annotations"][name] = value.into();
            });
            (addresses(&mut cluster, "web"), claims(&mut cluster).is_empty())
        };
        assert_eq!(annotate(name, value), (String::new(), true), "{name}");
        assert_eq!(annotate("rutter.dev/ignore-guards", "true"), (BOTH.into(), false), "{name}");

        let events = cluster.list("events", "default");
        let event = events.iter().find(|event| event["reason"] == "GuardNotApplied");
        assert!(event.is_some_and(|event| text(event, "/message").contains(name)), "{events:?}");
    }
}
