//! Allocation of the cluster IPs and node ports of Services.

use crate::semantics::post;
use crate::serve::{ask, standalone};
use serde_json::{Value, json};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const MERGE: &[&str] = &["content-type: application/merge-patch+json"];

/// A Service with a selector and one port, and the fields of `extra` in its spec.
fn service(name: &str, extra: Value) -> Value {
    let mut spec = json!({"selector": {"a": "b"}, "ports": [{"port": 80, "protocol": "TCP"}]});
    spec.as_object_mut().expect("an object").extend(extra.as_object().cloned().expect("an object"));
    json!({"metadata": {"name": name}, "spec": spec})
}

#[tokio::test]
async fn service_addresses_must_fit_the_ranges_and_families_of_the_cluster() {
    let server = standalone().await;
    for (spec, why) in [
        (
            json!({"clusterIP": "192.168.1.1"}),
            "is not in the valid range. The range of valid IPs is 10.96.0.0/16",
        ),
        (
            json!({"clusterIP": "10.96.0.1"}),
            "failed to allocate IP 10.96.0.1: provided IP is already allocated",
        ),
        (
            json!({"type": "NodePort", "ports": [{"port": 1, "protocol": "TCP", "nodePort": 80}]}),
            "Invalid value: 80: provided port is not in the valid range. The range of valid ports \
             is 30000-32767",
        ),
        (
            json!({"ipFamilyPolicy": "RequireDualStack"}),
            "Service \\\"out\\\" is invalid: spec.ipFamilyPolicy: Invalid value: \
             \\\"RequireDualStack\\\": this cluster is not configured for dual-stack services",
        ),
        (
            json!({"ipFamilies": ["IPv6"], "clusterIP": "None"}),
            "spec.ipFamilies[0]: Invalid value: \\\"IPv6\\\": not configured on this cluster",
        ),
    ] {
        let refused = post(&server, SERVICES, &service("out", spec)).await;
        assert!(refused.code == 422 && refused.body.contains(why), "{}", refused.body);
    }
    let one =
        post(&server, SERVICES, &service("soft", json!({"ipFamilyPolicy": "PreferDualStack"})))
            .await
            .json();
    assert_eq!(one["spec"]["ipFamilies"], json!(["IPv4"]));
    let others = service("others", json!({"clusterIP": "None", "selector": {}}));
    let others = post(&server, SERVICES, &others).await.json();
    assert_eq!(others["spec"]["ipFamilies"], json!(["IPv4", "IPv6"]), "{others}");
    assert_eq!(others["spec"]["ipFamilyPolicy"], "RequireDualStack");
}

#[tokio::test]
async fn addresses_are_allocated_and_released_with_their_services() {
    let server = standalone().await;
    let own = ask(&server, "GET", &format!("{SERVICES}/kubernetes"), &[], "").await.json();
    assert_eq!(own["spec"]["clusterIP"], "10.96.0.1");
    let made = post(&server, SERVICES, &service("s", json!({"type": "NodePort"}))).await.json();
    let address = made["spec"]["clusterIP"].as_str().expect("an address").to_owned();
    let port = made["spec"]["ports"][0]["nodePort"].as_u64().expect("a node port");
    assert!(address.starts_with("10.96.") && (30_000..32_768).contains(&port), "{made}");
    let claim =
        ask(&server, "GET", &format!("/apis/networking.k8s.io/v1/ipaddresses/{address}"), &[], "")
            .await
            .json();
    assert_eq!(claim["spec"]["parentRef"]["name"], "s");
    for taken in [
        json!({"clusterIP": address}),
        json!({"type": "NodePort", "ports": [{"port": 1, "protocol": "TCP", "nodePort": port}]}),
    ] {
        let refused = post(&server, SERVICES, &service("t", taken)).await;
        assert_eq!(refused.code, 422, "{}", refused.body);
        assert!(refused.body.contains("already allocated"), "{}", refused.body);
    }
    // A PUT that omits allocated addresses and ports keeps them.
    let kept = ask(
        &server,
        "PUT",
        &format!("{SERVICES}/s"),
        &[],
        service("s", json!({"type": "NodePort"})).to_string(),
    )
    .await
    .json();
    assert_eq!(
        (&kept["spec"]["clusterIP"], &kept["spec"]["ports"][0]["nodePort"]),
        (&json!(address), &json!(port))
    );
    let narrowed = ask(
        &server,
        "PUT",
        &format!("{SERVICES}/s"),
        &[],
        service("s", json!({"type": "ClusterIP"})).to_string(),
    )
    .await
    .json();
    assert!(narrowed["spec"]["ports"][0]["nodePort"].is_null(), "{narrowed}");
    assert_eq!(ask(&server, "DELETE", &format!("{SERVICES}/s"), &[], "").await.code, 200);
    assert_eq!(
        ask(&server, "GET", &format!("/apis/networking.k8s.io/v1/ipaddresses/{address}"), &[], "")
            .await
            .code,
        404
    );
    let again = post(
        &server,
        SERVICES,
        &service(
            "u",
            json!({
                "clusterIP": address, "type": "NodePort",
                "ports": [{"port": 1, "protocol": "TCP", "nodePort": port}],
            }),
        ),
    )
    .await;
    assert_eq!(again.code, 201, "{}", again.body);
}

#[tokio::test]
async fn addresses_come_from_every_service_cidr_that_is_not_being_deleted() {
    const CIDRS: &str = "/apis/networking.k8s.io/v1/servicecidrs";
    let server = standalone().await;
    let extra = json!({"metadata": {"name": "extra"}, "spec": {"cidrs": ["203.0.113.0/30"]}});
    assert_eq!(post(&server, CIDRS, &extra).await.code, 201);
    let create = async |name: &str, address: &str| {
        post(&server, SERVICES, &service(name, json!({"clusterIP": address}))).await
    };
    for (address, code) in [("203.0.113.0", 422), ("203.0.113.3", 422), ("203.0.113.1", 201)] {
        assert_eq!(create("asked", address).await.code, code, "{address}");
    }
    let old = create("old", "").await.json();
    let address = old["spec"]["clusterIP"].as_str().expect("an address");
    assert!(address.starts_with("10.96."), "the default range comes first: {address}");

    let default = format!("{CIDRS}/kubernetes");
    let finalizer = json!({"metadata": {"finalizers": ["example.com/test"]}}).to_string();
    assert_eq!(ask(&server, "PATCH", &default, MERGE, finalizer).await.code, 200);
    ask(&server, "DELETE", &default, &[], "").await;
    assert_eq!(create("late", "10.96.0.77").await.code, 422);
    assert_eq!(create("drawn", "").await.json()["spec"]["clusterIP"], "203.0.113.2");
    let full = create("full", "").await;
    assert!(full.body.contains("no ServiceCIDR has a free address"), "{}", full.body);
    let label = json!({"metadata": {"labels": {"a": "b"}}}).to_string();
    assert_eq!(ask(&server, "PATCH", &format!("{SERVICES}/old"), MERGE, label).await.code, 200);
}

#[tokio::test]
async fn a_new_external_ip_needs_a_listed_range_and_a_stored_one_does_not() {
    const MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
    let server = standalone().await;
    let wanted = service("s", json!({"externalIPs": ["192.0.2.7"]}));
    let refused = post(&server, SERVICES, &wanted).await;
    assert!(refused.code == 403 && refused.body.contains("key external-ips"), "{}", refused.body);

    let parts = |ranges| json!({"metadata": {"name": "parts"}, "data": {"external-ips": ranges}});
    assert_eq!(post(&server, MAPS, &parts("192.0.2.7")).await.code, 422, "it is not a CIDR");
    assert_eq!(post(&server, MAPS, &parts("fd00::/8, 192.0.2.0/29")).await.code, 201);
    assert_eq!(post(&server, SERVICES, &wanted).await.code, 201);

    let stored = format!("{SERVICES}/s");
    let patch = async |addresses: Value| {
        let patch = json!({"spec": {"externalIPs": addresses, "sessionAffinity": "ClientIP"}});
        ask(&server, "PATCH", &stored, MERGE, patch.to_string()).await.code
    };
    assert_eq!(patch(json!(["192.0.2.7", "192.0.2.8"])).await, 403);
    ask(&server, "DELETE", &format!("{MAPS}/parts"), &[], "").await;
    assert_eq!(patch(json!(["192.0.2.7"])).await, 200);
    assert_eq!(ask(&server, "DELETE", &stored, &[], "").await.code, 200);
}
