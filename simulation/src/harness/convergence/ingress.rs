//! Checks the ingress proxies against the Ingresses, pods and Secrets of the workload `ingress`,
//! without using the routing table. Each of its Ingresses has one host, one path, and a Secret of
//! its own name.
use super::workloads::ready;
use crate::adapters::ingress::SimulatedIngress;
use crate::harness::ingress::{BROKEN_KEY, NAMESPACE, OTHER_NAMESPACE};
use api::kinds::networking::ingress::route_table::{HOST_CLAIMS, PROXY_NAME, PROXY_NAMESPACE};
use api::unstructured::{items, text};
use apiserver::encryption::Keys;
use model::ip_family::join_host_port;
use serde_json::Value;
use std::collections::BTreeSet;
use store::view::View;

const INGRESSES: &str = "ingresses.networking.k8s.io";

/// Checks that each proxy serves each Ingress of the workload, with the right pods, certificate and
/// addresses. It sends requests to the proxies and does not read their table, so that a mistake in
/// building the table cannot hide itself.
pub(super) fn check_ingress(
    view: &View,
    keys: &Keys,
    proxies: &[SimulatedIngress],
) -> Result<(), String> {
    if view.count(INGRESSES, None) == 0 && !proxies.is_empty() {
        return Err("an ingress proxy runs without an Ingress".into());
    }
    if api::parts::Part::Ingress.choice(view.get_key(&api::parts::key())) == api::parts::Choice::Off
    {
        return Ok(());
    }

    // If several Ingresses name the same host or path, the oldest wins. So only the first one for
    // each is compared with the proxy.
    let mut ingresses: Vec<_> = view.list(INGRESSES, Some(NAMESPACE)).collect();
    ingresses.sort_by_key(|ingress| ingress.created);
    let mut hosts = BTreeSet::new();
    let mut paths = BTreeSet::new();
    for ingress in ingresses {
        let key = &ingress.key;
        let value = ingress.value();
        if proxies.is_empty() {
            return Err(format!("no proxy serves {key}"));
        }
        let host = text(&value, "/spec/rules/0/host");
        let rule = &value["spec"]["rules"][0]["http"]["paths"][0];

        // A host belongs to one namespace. If the competing namespace has it, this Ingress is not
        // served, but a namespace without Ingresses must have given it up.
        let claim = view.get(HOST_CLAIMS, "", host).map(|claim| claim.value()).unwrap_or_default();
        if text(&claim, "/spec/namespace") == OTHER_NAMESPACE {
            if view.count(INGRESSES, Some(OTHER_NAMESPACE)) == 0 {
                return Err(format!("{OTHER_NAMESPACE} has no Ingress, but owns {host}"));
            }
            continue;
        }
        if paths.insert(format!("{host}{}", text(rule, "/path"))) {
            proxies.iter().try_for_each(|proxy| check_rule(view, proxy, host, rule))?;
        }
        if hosts.insert(host.to_owned()) {
            check_certificate(view, keys, proxies, host, &value)?;
        }

        // The status of an Ingress repeats the addresses of the proxy's Service.
        let service = view
            .get("services", PROXY_NAMESPACE, PROXY_NAME)
            .map(|service| service.value())
            .unwrap_or_default();
        let addresses =
            |object| items(object, "/status/loadBalancer/ingress").iter().map(|entry| &entry["ip"]);
        if !addresses(&value).eq(addresses(&service)) {
            return Err(format!("{key} does not have the proxy's addresses: {}", value["status"]));
        }
        if !proxies.iter().all(SimulatedIngress::is_saved) {
            return Err("an ingress proxy has not saved its configuration".into());
        }
        check_addresses(view, &value)?;
    }
    Ok(())
}

/// Checks that each address of the Ingress has a proxy, and that each machine for pods has one.
fn check_addresses(view: &View, ingress: &Value) -> Result<(), String> {
    let pods = view.list("pods", Some(PROXY_NAMESPACE));
    let pods = pods.filter(|pod| pod.key.name.starts_with(PROXY_NAME) && ready(pod));
    let hosts = BTreeSet::from_iter(pods.filter_map(|pod| pod.facet.field("spec.nodeName")));
    let nodes = Vec::from_iter(view.list("nodes", None).map(|node| node.value()));
    let addresses = |node: &Value| {
        let all = items(node, "/status/addresses").iter();
        Vec::from_iter(all.map(|entry| text(entry, "/address").to_owned()))
    };
    let serving = nodes.iter().filter(|node| hosts.contains(text(node, "/metadata/name")));
    let answering = BTreeSet::from_iter(serving.flat_map(addresses));

    // A cloud's load balancer has an address of its own.
    let listed = items(ingress, "/status/loadBalancer/ingress").iter();
    let mut listed = listed.filter(|entry| entry["ports"].is_array()).map(|one| text(one, "/ip"));
    if let Some(address) = listed.find(|address| !answering.contains(*address)) {
        return Err(format!("the Ingress lists {address}, which has no proxy"));
    }
    let mut free = nodes.iter().filter(|node| items(node, "/spec/taints").is_empty());
    match free.find(|node| !addresses(node).iter().any(|address| answering.contains(address))) {
        Some(node) => Err(format!("node {} has no ingress proxy", node["metadata"]["name"])),
        None => Ok(()),
    }
}

/// Checks that requests reach exactly the ready pods of the rule's Service.
fn check_rule(
    view: &View,
    proxy: &SimulatedIngress,
    host: &str,
    rule: &Value,
) -> Result<(), String> {
    let path = text(rule, "/path");
    let service = text(rule, "/backend/service/name");
    let exists = view.get("services", NAMESPACE, service).is_some();
    let pods = view
        .list("pods", Some(NAMESPACE))
        .filter(|pod| exists && ready(pod) && pod.facet.label("app") == Some(service));
    let mut expected: BTreeSet<_> =
        pods.map(|pod| Ok(join_host_port(text(&pod.value(), "/status/podIP"), 8080))).collect();
    if expected.is_empty() {
        expected.insert(Err(503));
    }
    let reached: BTreeSet<_> = (0..=expected.len())
        .map(|_| proxy.get(host, path).map(|endpoint| endpoint.to_string()))
        .collect();
    if reached == expected {
        Ok(())
    } else {
        Err(format!("{host}{path} reaches {reached:?}, expected {expected:?}"))
    }
}

/// Checks that a valid certificate is served. An invalid one must have an Event that says what is
/// served instead.
fn check_certificate(
    view: &View,
    keys: &Keys,
    proxies: &[SimulatedIngress],
    host: &str,
    ingress: &Value,
) -> Result<(), String> {
    let Some(secret) = view.get("secrets", NAMESPACE, text(ingress, "/metadata/name")) else {
        return Ok(());
    };
    let secret = keys.open(secret).map_err(|error| error.to_string())?;
    let data = &secret.value()["data"];
    let mut served = proxies.iter().map(|proxy| proxy.certificate(host));
    if data["tls.key"] != BROKEN_KEY {
        let current = served.all(|served| {
            served.is_some_and(|served| {
                data["tls.crt"] == api::format::base64::encode(served.chain.as_bytes())
            })
        });
        return if current {
            Ok(())
        } else {
            Err(format!("{host} lacks the certificate of {}", secret.key))
        };
    }
    let reported = served.all(|served| {
        let instead = if served.is_some() { "Its last valid" } else { "The default" };
        view.list("events", Some(NAMESPACE)).map(|event| event.value()).any(|event| {
            event["involvedObject"]["uid"] == ingress["metadata"]["uid"]
                && text(&event, "/message").contains(instead)
        })
    });
    if reported { Ok(()) } else { Err(format!("no Event reports that {} is invalid", secret.key)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use futures::FutureExt as _;
    use node_ingress::IngressProxy as _;
    use node_ingress::store::ConfigStore as _;
    use serde_json::json;
    use std::assert_matches;

    #[test]
    fn violations_are_found() {
        let proxies = [SimulatedIngress::default()];
        let check = |resource: &str, data: Value| {
            let object = json!({
                "apiVersion": "v1", "kind": "Any",
                "metadata": {"namespace": NAMESPACE, "name": "a"},
                "data": data,
                "spec": {"rules": [{"host": "h", "http": {"paths": [{"path": "/"}]}}]},
            });
            let log = [INGRESSES, resource, "last"]
                .iter()
                .fold(LogBuilder::default(), |log, of| log.put("a", of, object.clone()));
            check_ingress(&log.build().commands[2].read, &Keys::default(), &proxies)
                .err()
                .unwrap_or_default()
        };
        assert!(check_ingress(&View::default(), &Keys::default(), &proxies).is_err());
        assert!(check("other", json!({})).contains("expected {Err(503)}"));
        let config = json!({
            "routes": {"h": [{"path": "", "exact": false, "backend": "b"}]},
            "backends": {}, "tls": {}, "certificates": {},
        });
        let config = serde_json::from_value(config).expect("a configuration");
        assert_matches!(proxies[0].apply(&config).now_or_never(), Some(Ok(())));
        assert!(check("other", json!({})).contains("has not saved"));
        assert_matches!(proxies[0].save(&config).now_or_never(), Some(Ok(())));
        assert_eq!(check("other", json!({})), "");
        assert!(check("secrets", json!({})).contains("lacks the certificate"));
        assert!(check("secrets", json!({"tls.key": BROKEN_KEY})).contains("no Event"));
    }
}
