//! Tests of the rendered rules and their diffs. They do not need nft.
use super::*;
use crate::service_proxy::index::PortIndex;
use crate::service_proxy::kernel::RuleStep;
use crate::service_proxy::nftables::shared::SharedUses;
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::service_proxy::table::{port_table, service_ports};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::net::IpAddr;

fn objects(name: &str, spec: Value, endpoints: &[&str]) -> (Value, Value) {
    let all: Vec<_> =
        endpoints.iter().map(|ip| json!({"addresses": [ip], "nodeName": "here"})).collect();
    let ports: Vec<Value> = spec["ports"].as_array().cloned().unwrap_or_default();
    let ports: Vec<_> = ports
        .iter()
        .map(|port| json!({"name": port["name"], "port": 8080, "protocol": "TCP"}))
        .collect();
    (
        json!({"metadata": {"namespace": "shop", "name": name}, "spec": spec}),
        json!({"addressType": "IPv4", "ports": ports, "endpoints": all,
            "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": name}}}),
    )
}

fn network() -> NodeNetwork {
    let range = Cidr::parse("10.1.0.0/24").expect("a range");
    NodeNetwork {
        family: IpFamily::Ipv4,
        pod_ranges: vec![range],
        bridge_netfilter: true,
        private_address: None,
    }
}

fn table(objects: &[(Value, Value)]) -> PortTable {
    let (services, slices): (Vec<_>, Vec<_>) = objects.iter().cloned().unzip();
    port_table(&service_ports(&services, &slices, "here"))
}

fn all_rules(table: &PortTable) -> ServiceRules {
    render(table, &SharedUses::new(table, &network()).parts(), &network())
}

fn ruleset(objects: &[(Value, Value)]) -> Ruleset {
    all_rules(&table(objects)).ruleset
}

fn verdicts(ruleset: &Ruleset, set: &str) -> Vec<(String, String)> {
    let all = ruleset.elements.iter().filter(|((name, _), _)| *name == set);
    all.map(|((_, key), verdict)| {
        (key.clone(), verdict.chars().take_while(|c| *c != '-').collect())
    })
    .collect()
}

fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
    all.iter().map(|(key, verdict)| ((*key).to_owned(), (*verdict).to_owned())).collect()
}

#[test]
fn a_service_has_rules_for_dispatch_endpoint_choice_and_dnat() {
    let spec = json!({
        "type": "NodePort", "clusterIP": "10.96.0.1",
        "ports": [{"port": 80, "nodePort": 30080}],
    });
    let text =
        all_rules(&table(&[objects("web", spec, &["10.1.0.1", "10.1.0.2"])])).replace_script("t");
    let name = "805b47b45a7b-shop/web__tcp_80";
    let name = text
        .split_once("add chain ip t anywhere-")
        .map_or(name, |(_, rest)| rest.lines().next().unwrap_or(name));
    assert!(name.ends_with("-shop/web__tcp_80"), "{name}");
    assert!(text.starts_with("add table ip t\ndelete table ip t\nadd table ip t\n"));
    let translate = "meta l4proto tcp dnat to";
    for line in [
        format!("add rule ip t anywhere-{name} numgen random mod 2 == 0 {translate} 10.1.0.1:8080"),
        format!("add rule ip t anywhere-{name} {translate} 10.1.0.2:8080"),
        format!(
            "add rule ip t dispatch ip daddr @cluster_addresses ip saddr != 10.1.0.0/24 {MARK}"
        ),
        format!("add rule ip t external-{name} {MARK}"),
        "add element ip t hairpins { 10.1.0.1 . 10.1.0.1, 10.1.0.2 . 10.1.0.2 }".into(),
        "add element ip t servers { 10.96.0.1 . tcp . 80 : goto choose-2 }".into(),
        "add element ip t endpoints-2 { 10.96.0.1 . tcp . 80 . 0 : 10.1.0.1 . 8080, 10.96.0.1 . \
         tcp . 80 . 1 : 10.1.0.2 . 8080 }"
            .into(),
        format!("add element ip t node_ports {{ tcp . 30080 : goto external-{name} }}"),
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\nis not in\n{text}");
    }
}

#[test]
fn no_endpoints_rejects_all_traffic_and_no_local_endpoints_drops_external_traffic() {
    let spec = json!({"type": "NodePort", "clusterIP": "10.96.0.1", "externalIPs": ["192.0.2.7"],
        "ports": [{"port": 80, "nodePort": 30080}]});
    let none = ruleset(&[objects("web", spec.clone(), &[])]);
    assert_eq!(verdicts(&none, SERVERS), pairs(&[("10.96.0.1 . tcp . 80", "goto refuse")]));
    let external = verdicts(&none, EXTERNAL_SERVERS);
    assert_eq!(external, pairs(&[("192.0.2.7 . tcp . 80", "goto refuse")]));
    assert_eq!(verdicts(&none, NODE_PORTS), pairs(&[("tcp . 30080", "goto refuse")]));
    let mut local = spec;
    local["externalTrafficPolicy"] = "Local".into();
    local["internalTrafficPolicy"] = "Local".into();
    let (service, mut slice) = objects("web", local, &["10.1.0.1"]);
    slice["endpoints"][0]["nodeName"] = "there".into();
    let ruleset = ruleset(&[(service, slice)]);
    let rules = |kind: &str| {
        let found = ruleset.chains.iter().find(|(name, _)| name.starts_with(kind));
        found.map(|(_, chain)| chain.rules.clone()).unwrap_or_default()
    };
    assert_eq!(verdicts(&ruleset, SERVERS), pairs(&[("10.96.0.1 . tcp . 80", "drop")]));
    let external = rules("external-");
    assert!(external[0].starts_with("ip saddr 10.1.0.0/24 goto anywhere-"), "{external:?}");
    assert!(
        external[1]
            .starts_with("fib saddr type local meta mark set meta mark or 0x4000 goto anywhere-")
    );
    assert_eq!(external[2..], ["drop"]);
}

#[test]
fn few_endpoints_are_chosen_by_rules_and_many_by_a_map() {
    let verdicts =
        |count: usize| (0..count).map(|index| format!("goto e{index}")).collect::<Vec<_>>();
    assert_eq!(random_choice(&verdicts(1)), ["goto e0"]);
    assert_eq!(
        random_choice(&verdicts(3)),
        ["numgen random mod 3 == 0 goto e0", "numgen random mod 2 == 0 goto e1", "goto e2"]
    );
    assert_eq!(random_choice(&verdicts(SERVICE_CHOICES_BY_RULE)).len(), SERVICE_CHOICES_BY_RULE);
    let many = random_choice(&verdicts(SERVICE_CHOICES_BY_RULE + 1));
    assert!(
        many.len() == 1
            && many[0].starts_with("numgen random mod 33 vmap { 0 : goto e0, 1 : goto e1"),
        "{many:?}"
    );
}

#[test]
fn an_external_ip_cannot_capture_a_cluster_ip() {
    let first = json!({
        "clusterIP": "10.96.0.9",
        "externalIPs": ["10.96.0.1"],
        "ports": [{"port": 80}, {"port": 81, "name": "more"}],
    });
    let second = json!({"clusterIP": "10.96.0.1", "ports": [{"port": 80}]});
    let rules = all_rules(&table(&[
        objects("a", first, &["10.1.0.1"]),
        objects("b", second, &["10.1.0.2"]),
    ]));
    let keys: Vec<_> = verdicts(&rules.ruleset, SERVERS).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["10.96.0.1 . tcp . 80", "10.96.0.9 . tcp . 80", "10.96.0.9 . tcp . 81"]);
    assert_eq!(rules.choices["10.96.0.1 . tcp . 80"][0].ip, IpAddr::from([10, 1, 0, 2]));
    let dispatch = &rules.ruleset.chains["dispatch"].rules;
    let position = |text: &str| dispatch.iter().position(|rule| rule.contains(text)).expect(text);
    assert!(position(REFUSE) < position(EXTERNAL_SERVERS));
}

#[test]
fn service_names_cannot_inject_nftables_syntax() {
    let spec = json!({
        "clusterIP": "10.96.0.1", "externalIPs": ["192.0.2.7"],
        "ports": [{"port": 80, "name": "x }\nflush ruleset; \"#"}],
    });
    let text = ruleset(&[objects("evil { $name }", spec, &["10.1.0.1"])]).replace_script("t");
    assert!(!text.contains("flush ruleset") && !text.contains(['"', '$', '#']), "{text}");
    assert!(text.lines().all(|line| line.starts_with("add ") || line.starts_with("delete ")));
}

#[test]
fn an_incremental_update_touches_only_changed_rules() {
    let spec =
        json!({"clusterIP": "10.96.0.1", "ports": [{"port": 80}], "sessionAffinity": "ClientIP"});
    let other =
        objects("other", json!({"clusterIP": "10.96.0.2", "ports": [{"port": 80}]}), &["10.1.0.9"]);
    let before = ruleset(&[objects("web", spec.clone(), &["10.1.0.1", "10.1.0.2"]), other.clone()]);
    let after = ruleset(&[objects("web", spec, &["10.1.0.2", "10.1.0.3"]), other.clone()]);
    assert_eq!(before.diff_script(&before, "t"), "");
    let text = after.diff_script(&before, "t");
    let plain = |text: &str| -> Vec<String> {
        text.lines()
            .map(|line| line.split_whitespace().take(5).collect::<Vec<_>>().join(" "))
            .map(|line| line.split("-8080").next().unwrap_or("").to_owned())
            .collect()
    };
    let found: Vec<_> =
        plain(&text).into_iter().filter(|line| !line.contains("anywhere")).collect();
    let expected = [
        "delete element ip t hairpins",
        "add set ip t clients-10800-10.1.0.3",
        "add chain ip t to-10.1.0.3",
        "flush chain ip t to-10.1.0.1",
        "add rule ip t to-10.1.0.3",
        "add rule ip t to-10.1.0.3",
        "add element ip t hairpins",
        "delete chain ip t to-10.1.0.1",
        "delete set ip t clients-10800-10.1.0.1",
    ];
    assert_eq!(found, expected, "{text}");
    assert!(!text.contains("10.96.0.2"));
    // Removing the last endpoint changes the verdict, and the old element is deleted first.
    let none = ruleset(&[
        objects("web", json!({"clusterIP": "10.96.0.1", "ports": [{"port": 80}]}), &[]),
        other,
    ]);
    let text = none.diff_script(&after, "t");
    assert!(text.contains("delete element ip t servers { 10.96.0.1 . tcp . 80 }\nflush"), "{text}");
    assert!(
        text.contains("\nadd element ip t servers { 10.96.0.1 . tcp . 80 : goto refuse }\n"),
        "{text}"
    );
}

#[test]
fn the_ports_of_a_service_share_its_source_ranges() {
    let spec = json!({
        "type": "LoadBalancer", "clusterIP": "10.96.0.1",
        "loadBalancerSourceRanges": ["198.51.100.0/24"],
        "ports": [{"name": "a", "port": 80}, {"name": "b", "port": 81}],
    });
    let (mut service, slice) = objects("web", spec, &["10.1.0.1"]);
    service["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.8"}]}});
    let text = ruleset(&[(service, slice)]).replace_script("t");
    assert_eq!(["198.51.100.0/24", "@sources-"].map(|part| text.matches(part).count()), [1, 2]);
}

/// A Service whose addresses, ports and endpoints others may have too.
fn drawn(name: &str, [address, port, kind, endpoints]: [usize; 4]) -> (Value, Value) {
    let mut spec = json!({
        "type": if kind % 2 == 0 { "ClusterIP" } else { "LoadBalancer" },
        "clusterIP": format!("10.96.0.{address}"),
        "loadBalancerSourceRanges": ["198.51.100.0/24"],
        "ports": [{"port": 80 + port % 2, "nodePort": 30_000 + port}],
    });
    if kind > 1 {
        spec["externalIPs"] = json!([format!("192.0.2.{}", endpoints % 2)]);
    }
    if port == 3 {
        spec["sessionAffinity"] = "ClientIP".into();
    }
    let (mut service, slice) =
        objects(name, spec, &["10.1.0.1", "10.1.0.2", "10.2.0.1"][..endpoints]);
    service["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    (service, slice)
}

proptest! {
    #[test]
    fn the_script_of_an_update_is_the_difference_of_the_whole_tables(
        batches in prop::collection::vec(
            prop::collection::vec(
                (0..5, prop::option::of(prop::array::uniform4(0..4_usize))),
                1..3,
            ),
            1..20,
        ),
    ) {
        let mut index = PortIndex::default();
        let mut uses = SharedUses::default();
        let mut whole = PortTable::new();
        let network = &network();
        for batch in batches {
            let mut changed = PortTable::new();
            for (number, service) in batch {
                let name = format!("s{number}");
                changed.insert(format!("shop/{name}"), Vec::new());
                changed.extend(table(&Vec::from_iter(service.map(|draw| drawn(&name, draw)))));
            }
            let old = all_rules(&whole);
            whole.extend(changed.clone());

            let change = &index.update(changed);
            let step = RuleStep { change, table: index.table(), network_before: network, network };
            let (removed, added) = uses.update(&step);
            let before = render(&change.before, &removed, network);
            let script = render(&change.after, &added, network).diff_script(&before, "t");
            prop_assert_eq!(script, all_rules(&whole).diff_script(&old, "t"));
        }
    }
}
