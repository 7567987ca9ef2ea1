//! Table tests of the Node authorizer and NodeRestriction, through the API.

use crate::serve::{Reply, ask, ask_as, standalone};
use api::user::{AGENT, NODES, UserInfo};
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const NODE_PATH: &str = "/api/v1/nodes";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

fn node(name: &str) -> UserInfo {
    UserInfo::new(&format!("system:node:{name}"), &[NODES])
}

async fn admin(server: &ApiServer, method: &str, path: &str, body: Value) -> Reply {
    let reply =
        ask(server, method, path, &["Content-Type: application/json"], body.to_string()).await;
    assert!(reply.code < 300, "{method} {path}: {}", reply.body);
    reply
}

async fn by(server: &ApiServer, who: &UserInfo, method: &str, path: &str, body: &Value) -> Reply {
    let media = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask_as(server, Some(who.clone()), method, path, &[&format!("Content-Type: {media}")], body)
        .await
}

fn pod(name: &str, node: &str, volumes: Value) -> Value {
    json!({
        "metadata": {"name": name},
        "spec": {
            "nodeName": node, "serviceAccountName": format!("account-{node}"), "volumes": volumes,
            "containers": [{
                "name": "c", "image": "i",
                "envFrom": [{"secretRef": {"name": format!("env-{node}")}}],
                "env": [{
                    "name": "E",
                    "valueFrom": {"configMapKeyRef": {"name": format!("key-{node}"), "key": "k"}},
                }],
            }],
            "imagePullSecrets": [{"name": format!("pull-{node}")}],
        },
    })
}

/// Two nodes with one pod each, and the objects that the pods refer to.
async fn cluster() -> ApiServer {
    let server = standalone().await;
    for name in ["n1", "n2"] {
        admin(&server, "POST", NODE_PATH, json!({"metadata": {"name": name}})).await;
        let account = json!({"metadata": {"name": format!("account-{name}")}});
        admin(&server, "POST", "/api/v1/namespaces/default/serviceaccounts", account).await;
        let volumes = json!([
            {"name": "s", "secret": {"secretName": format!("volume-{name}")}},
            {
                "name": "p",
                "projected": {
                    "sources": [
                        {"configMap": {"name": format!("part-{name}")}},
                        {"secret": {"name": format!("part-{name}")}},
                    ]
                },
            },
            {"name": "d", "persistentVolumeClaim": {"claimName": format!("claim-{name}")}},
        ]);
        admin(&server, "POST", PODS, pod(&format!("pod-{name}"), name, volumes)).await;
        for kind in ["env", "pull", "volume", "part"] {
            let secret = json!({"metadata": {"name": format!("{kind}-{name}")}});
            admin(&server, "POST", "/api/v1/namespaces/default/secrets", secret).await;
        }
        for kind in ["key", "part"] {
            let map = json!({"metadata": {"name": format!("{kind}-{name}")}});
            admin(&server, "POST", "/api/v1/namespaces/default/configmaps", map).await;
        }
        let claim = json!({
            "metadata": {"name": format!("claim-{name}")},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "volumeName": format!("disk-{name}"),
                "resources": {"requests": {"storage": "1Gi"}},
            },
        });
        admin(&server, "POST", "/api/v1/namespaces/default/persistentvolumeclaims", claim).await;
        let volume = json!({
            "metadata": {"name": format!("disk-{name}")},
            "spec": {
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "claimRef": {"namespace": "default", "name": format!("claim-{name}")},
                "csi": {
                    "driver": "d", "volumeHandle": "h",
                    "nodeStageSecretRef": {
                        "name": format!("disk-{name}"), "namespace": "kube-system",
                    },
                },
            },
        });
        admin(&server, "POST", "/api/v1/persistentvolumes", volume).await;
        admin(
            &server,
            "POST",
            "/api/v1/namespaces/kube-system/secrets",
            json!({"metadata": {"name": format!("disk-{name}")}}),
        )
        .await;
        admin(
            &server,
            "POST",
            LEASES,
            json!({"metadata": {"name": name}, "spec": {"holderIdentity": name}}),
        )
        .await;
        admin(
            &server,
            "POST",
            "/apis/storage.k8s.io/v1/csinodes",
            json!({"metadata": {"name": name}, "spec": {"drivers": []}}),
        )
        .await;
    }
    server
}

/// Reads each path as node `n1`. A row has the reason for the denial, or "" if the read is allowed.
async fn check_reads(server: &ApiServer, table: &[(&str, &str)]) {
    for (path, why) in table {
        let reply = by(server, &node("n1"), "GET", path, &Value::Null).await;
        if why.is_empty() {
            assert_eq!(reply.code, 200, "{path}: {}", reply.body);
        } else {
            let returned = reply.json()["message"].as_str().unwrap_or_default().to_owned();
            assert!(
                reply.code == 403 && returned.contains(why),
                "{path}: {} {returned}",
                reply.code
            );
        }
    }
}

#[tokio::test]
async fn a_node_reads_what_its_pods_refer_to() {
    let server = cluster().await;
    let unrelated = "no relationship found between node 'n1' and this object";
    let selects = "can only list/watch pods with spec.nodeName field selector";
    let table = [
        ("/api/v1/namespaces/default/secrets/env-n1", ""),
        ("/api/v1/namespaces/default/secrets/pull-n1", ""),
        ("/api/v1/namespaces/default/secrets/volume-n1", ""),
        ("/api/v1/namespaces/default/secrets/part-n1", ""),
        ("/api/v1/namespaces/kube-system/secrets/disk-n1", ""),
        ("/api/v1/namespaces/default/secrets?fieldSelector=metadata.name%3Denv-n1", ""),
        ("/api/v1/namespaces/default/configmaps/key-n1", ""),
        ("/api/v1/namespaces/default/configmaps/part-n1", ""),
        (
            "/api/v1/namespaces/default/configmaps?watch=1&timeoutSeconds=1&\
             fieldSelector=metadata.name%3Dkey-n1",
            "",
        ),
        ("/api/v1/namespaces/default/persistentvolumeclaims/claim-n1", ""),
        ("/api/v1/persistentvolumes/disk-n1", ""),
        ("/api/v1/namespaces/default/pods/pod-n1", ""),
        ("/api/v1/pods?fieldSelector=spec.nodeName%3Dn1", ""),
        ("/api/v1/nodes/n1", ""),
        ("/api/v1/nodes?fieldSelector=metadata.name%3Dn1", ""),
        ("/api/v1/services", ""),
        ("/apis/node.k8s.io/v1/runtimeclasses", ""),
        ("/apis/storage.k8s.io/v1/csidrivers", ""),
        ("/apis/storage.k8s.io/v1/csinodes/n1", ""),
        ("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1", ""),
        ("/apis/certificates.k8s.io/v1/certificatesigningrequests", ""),
        ("/api/v1/namespaces/default/secrets/env-n2", unrelated),
        ("/api/v1/namespaces/default/secrets/none", unrelated),
        ("/api/v1/namespaces/default/secrets/key-n1", unrelated),
        ("/api/v1/namespaces/kube-system/secrets/env-n1", unrelated),
        ("/api/v1/namespaces/kube-system/secrets/disk-n2", unrelated),
        ("/api/v1/namespaces/default/secrets", "No Object name found"),
        ("/api/v1/secrets", "can only read namespaced object of this type"),
        ("/api/v1/namespaces/default/configmaps/env-n1", unrelated),
        ("/api/v1/namespaces/default/configmaps/key-n2", unrelated),
        ("/api/v1/namespaces/default/persistentvolumeclaims/claim-n2", unrelated),
        (
            "/api/v1/namespaces/default/persistentvolumeclaims",
            "can only get individual resources of this type",
        ),
        ("/api/v1/persistentvolumes/disk-n2", unrelated),
        ("/api/v1/namespaces/default/pods/pod-n2", unrelated),
        ("/api/v1/pods", selects),
        ("/api/v1/pods?fieldSelector=spec.nodeName%3Dn2", selects),
        ("/api/v1/pods?fieldSelector=spec.nodeName!%3Dn1", selects),
        ("/api/v1/nodes", "node 'n1' cannot read all nodes, only its own Node object"),
        ("/api/v1/nodes/n2", "node 'n1' cannot read 'n2', only its own Node object"),
        (
            "/api/v1/namespaces/default/serviceaccounts",
            "can only create tokens for individual service accounts",
        ),
        (
            "/apis/storage.k8s.io/v1/csinodes/n2",
            "can only access CSINode with the same name as the requesting node",
        ),
        (
            "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n2",
            "can only access node lease with the same name",
        ),
        (
            "/apis/coordination.k8s.io/v1/namespaces/default/leases/n1",
            "can only access leases in the \"kube-node-lease\" system namespace",
        ),
        ("/apis/apps/v1/deployments", "at the cluster scope"),
        ("/api/v1/namespaces/default/pods/pod-n1/log", "in the namespace \"default\""),
    ];
    check_reads(&server, &table).await;

    let stranger = UserInfo::new("system:node:n1", &[]);
    let reply =
        by(&server, &stranger, "GET", "/api/v1/namespaces/default/secrets/env-n1", &Value::Null)
            .await;
    assert_eq!(reply.code, 403, "a name without the group is no node");
}

fn mirror(change: impl FnOnce(&mut Value), uid: &Value) -> Value {
    let mut pod = json!({
        "metadata": {
            "name": "mirror",
            "annotations": {"kubernetes.io/config.mirror": "x"},
            "ownerReferences": [{
                "apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": true,
            }],
        },
        "spec": {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]},
    });
    change(&mut pod);
    pod
}

/// A kubelet creates its Node through the API. Rutter's agent registers over link, and must not
/// recreate a deleted Node.
#[tokio::test]
async fn an_agent_cannot_create_its_node_over_https() {
    let server = standalone().await;
    let mut agent = node("n1");
    agent.extra.insert(AGENT.into(), vec!["link".into()]);
    let object = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}});
    let refused = by(&server, &agent, "POST", NODE_PATH, &object).await;
    assert!(refused.code == 403 && refused.body.contains("with a join token"), "{}", refused.body);
    assert_eq!(by(&server, &node("n1"), "POST", NODE_PATH, &object).await.code, 201);
}

fn labels(label: &str) -> Value {
    json!({"metadata": {"labels": {label: "x"}}})
}

fn named(name: &str, label: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {label: "x"}}})
}

/// Sends each request as node `n1`. A row has method, path, body, and the expected code and
/// message.
async fn check_writes(table: Vec<(&str, String, Value, u16, &str)>) {
    let server = cluster().await;
    let one = node("n1");
    for (method, path, body, code, why) in table {
        let reply = by(&server, &one, method, &path, &body).await;
        let returned = if why.is_empty() {
            String::new()
        } else {
            reply.json()["message"].as_str().unwrap_or_default().to_owned()
        };
        assert!(
            reply.code == code && returned.contains(why),
            "{method} {path} {body}: {} {}",
            reply.code,
            reply.body
        );
    }
}

#[tokio::test]
async fn a_node_writes_only_its_own_node_object() {
    let status = json!({"status": {"phase": "Running"}});
    let own = format!("{NODE_PATH}/n1");
    let other = format!("{NODE_PATH}/n2");
    check_writes(vec![
        ("PATCH", own.clone(), labels("example.com/x"), 200, ""),
        ("PATCH", own.clone(), labels("node.kubernetes.io/x"), 200, ""),
        (
            "PATCH",
            own.clone(),
            json!({"metadata": {"annotations": {"cloud.rutter.dev/drained": "true"}}}),
            403,
            "is not allowed to modify the annotation cloud.rutter.dev/drained",
        ),
        (
            "PATCH",
            own.clone(),
            labels("node-restriction.kubernetes.io/x"),
            403,
            "is not allowed to modify labels: node-restriction.kubernetes.io/x",
        ),
        (
            "PATCH",
            own.clone(),
            labels("node-role.kubernetes.io/x"),
            403,
            "is not allowed to modify labels: node-role.kubernetes.io/x",
        ),
        (
            "PATCH",
            own.clone(),
            json!({"spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]}}),
            403,
            "node \"n1\" is not allowed to modify taints",
        ),
        (
            "PATCH",
            own.clone(),
            json!({"spec": {"podCIDR": "10.244.7.0/24", "podCIDRs": ["10.244.7.0/24"]}}),
            403,
            "node \"n1\" is not allowed to set podCIDR: the cluster chooses the range of its pods",
        ),
        ("PATCH", format!("{own}/status"), json!({"status": {"phase": "Running"}}), 200, ""),
        (
            "PATCH",
            other.clone(),
            labels("x"),
            403,
            "node \"n1\" is not allowed to modify node \"n2\"",
        ),
        (
            "PATCH",
            format!("{other}/status"),
            status,
            403,
            "node \"n1\" is not allowed to modify node \"n2\"",
        ),
        ("DELETE", own, Value::Null, 403, "cannot delete resource \"nodes\""),
        (
            "POST",
            NODE_PATH.into(),
            named("n3", "x"),
            403,
            "node \"n1\" is not allowed to modify node \"n3\"",
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_node_writes_only_its_own_pods() {
    let none = Value::Null;
    let status = json!({"status": {"phase": "Running"}});
    let eviction = |name: &str| {
        json!({
            "apiVersion": "policy/v1", "kind": "Eviction",
            "metadata": {"name": name, "namespace": "default"},
        })
    };
    check_writes(vec![
        ("PATCH", format!("{PODS}/pod-n1/status"), status.clone(), 200, ""),
        (
            "PATCH",
            format!("{PODS}/pod-n1/status"),
            labels("x"),
            403,
            "node \"n1\" cannot update labels through pod status",
        ),
        (
            "PATCH",
            format!("{PODS}/pod-n1/status"),
            json!({"status": {"extendedResourceClaimStatus": {"resourceClaimName": "other"}}}),
            403,
            "node \"n1\" cannot update extended resource claim status",
        ),
        (
            "PATCH",
            format!("{PODS}/pod-n2/status"),
            status,
            403,
            "node \"n1\" can only update pod status for pods with spec.nodeName set to itself",
        ),
        ("PATCH", format!("{PODS}/pod-n1"), labels("x"), 403, "cannot patch resource \"pods\""),
        (
            "DELETE",
            format!("{PODS}/pod-n2"),
            none.clone(),
            403,
            "node \"n1\" can only delete pods with spec.nodeName set to itself",
        ),
        ("DELETE", PODS.into(), none.clone(), 403, "cannot deletecollection resource"),
        (
            "POST",
            format!("{PODS}/pod-n2/eviction"),
            eviction("pod-n2"),
            403,
            "node n1 can only evict pods with spec.nodeName set to itself",
        ),
        ("POST", format!("{PODS}/pod-n1/eviction"), eviction("pod-n1"), 201, ""),
        ("DELETE", format!("{PODS}/pod-n1?gracePeriodSeconds=0"), none.clone(), 200, ""),
    ])
    .await;
}

#[tokio::test]
async fn a_node_writes_its_own_lease_and_no_unrelated_objects() {
    let lease = |name: &str| json!({"metadata": {"name": name}, "spec": {"holderIdentity": name}});
    check_writes(vec![
        (
            "POST",
            LEASES.into(),
            lease("n3"),
            403,
            "can only access node lease with the same name as the requesting node",
        ),
        ("DELETE", format!("{LEASES}/n1"), Value::Null, 200, ""),
        ("POST", LEASES.into(), lease("n1"), 201, ""),
        (
            "PATCH",
            format!("{LEASES}/n2"),
            json!({"spec": {"holderIdentity": "n1"}}),
            403,
            "can only access node lease",
        ),
        (
            "POST",
            "/apis/storage.k8s.io/v1/csinodes".into(),
            json!({"metadata": {"name": "n3"}, "spec": {"drivers": []}}),
            403,
            "can only access CSINode with the same name",
        ),
        (
            "POST",
            "/api/v1/namespaces/default/secrets".into(),
            json!({"metadata": {"name": "x"}}),
            403,
            "can only read resources of this type",
        ),
        (
            "POST",
            "/apis/apps/v1/namespaces/default/deployments".into(),
            json!({"metadata": {"name": "x"}}),
            403,
            "cannot create resource \"deployments\"",
        ),
        (
            "POST",
            format!("{PODS}/pod-n2/binding"),
            json!({}),
            403,
            "cannot create resource \"pods/binding\"",
        ),
        (
            "PATCH",
            "/api/v1/namespaces/default/persistentvolumeclaims/claim-n2".into(),
            labels("x"),
            403,
            "can only get individual resources of this type",
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_node_registers_only_with_allowed_labels() {
    let server = cluster().await;
    let three = node("n3");
    let refused = by(&server, &three, "POST", NODE_PATH, &named("n3", "kubernetes.io/x")).await;
    let want = "nodes \"n3\" is forbidden: node \"n3\" is not allowed to set the following labels: \
        kubernetes.io/x";
    assert_eq!((refused.code, refused.json()["message"].as_str()), (403, Some(want)));
    assert_eq!(
        by(&server, &three, "POST", NODE_PATH, &named("n3", "kubernetes.io/hostname")).await.code,
        201
    );
}

/// Changes that make a mirror pod forbidden, each with the reason.
const FORBIDDEN_MIRRORS: [(fn(&mut Value), &str); 14] = [
    (
        |pod| {
            let spec = json!({
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}},
            });
            pod["spec"]["volumes"] =
                json!([{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]);
        },
        "can not create pods that reference persistentvolumeclaims",
    ),
    (
        |pod| pod["metadata"]["annotations"] = json!({}),
        "pod does not have \"kubernetes.io/config.mirror\" annotation, node \"n1\" can only \
             create mirror pods",
    ),
    (
        |pod| pod["spec"]["nodeName"] = "n2".into(),
        "can only create pods with spec.nodeName set to itself",
    ),
    (
        |pod| pod["metadata"]["ownerReferences"] = json!([]),
        "can only create pods with an owner reference set to itself",
    ),
    (
        |pod| pod["metadata"]["ownerReferences"][0]["name"] = "n2".into(),
        "can only create pods with an owner reference set to itself",
    ),
    (
        |pod| pod["metadata"]["ownerReferences"][0]["controller"] = false.into(),
        "can only create pods with a controller owner reference set to itself",
    ),
    (
        |pod| pod["metadata"]["ownerReferences"][0]["blockOwnerDeletion"] = true.into(),
        "must not set blockOwnerDeletion on an owner reference",
    ),
    (
        |pod| pod["metadata"]["ownerReferences"][0]["uid"] = "u".into(),
        "node n1 UID mismatch: expected u got ",
    ),
    (
        |pod| pod["spec"]["serviceAccountName"] = "default".into(),
        "can not create pods that reference a service account",
    ),
    (
        |pod| pod["spec"]["volumes"] = json!([{"name": "v", "secret": {"secretName": "s"}}]),
        "can not create pods that reference secrets",
    ),
    (
        |pod| pod["spec"]["resourceClaims"] = json!([{"name": "a", "resourceClaimName": "a"}]),
        "can not create pods that reference resourceclaims",
    ),
    (
        |pod| pod["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "c"}}]),
        "can not create pods that reference configmaps",
    ),
    (
        |pod| {
            pod["spec"]["volumes"] =
                json!([{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}])
        },
        "can not create pods that reference persistentvolumeclaims",
    ),
    (
        |pod| {
            pod["spec"]["volumes"] = json!([{
                "name": "v",
                "projected": {"sources": [{"clusterTrustBundle": {"name": "b", "path": "p"}}]},
            }])
        },
        "can not create pods that reference clustertrustbundles",
    ),
];

#[tokio::test]
async fn a_node_creates_only_its_own_mirror_pods() {
    let server = cluster().await;
    let one = node("n1");
    let object = admin(&server, "GET", &format!("{NODE_PATH}/n1"), Value::Null).await.json();
    let uid = object["metadata"]["uid"].clone();
    for (change, why) in FORBIDDEN_MIRRORS {
        let reply = by(&server, &one, "POST", PODS, &mirror(change, &uid)).await;
        let returned = reply.json()["message"].as_str().unwrap_or_default().to_owned();
        assert!(reply.code == 403 && returned.contains(why), "{why}: {} {returned}", reply.code);
    }
    let made = by(&server, &one, "POST", PODS, &mirror(|_| {}, &uid)).await;
    assert_eq!(made.code, 201, "{}", made.body);
    // The node gets no token for a service account that admission added to its mirror pod.
    let stolen = by(
        &server,
        &one,
        "POST",
        "/api/v1/namespaces/default/serviceaccounts/default/token",
        &json!({}),
    )
    .await;
    assert_eq!(stolen.code, 403, "{}", stolen.body);
}
