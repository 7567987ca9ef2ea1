//! Each well-known annotation that restricts something is enforced or refused.
use crate::serve::{Reply, send, standalone};
use api::unstructured::set;
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const NAMESPACE: &str = "/api/v1/namespaces/default";
const PODS: &str = "/api/v1/namespaces/default/pods";
const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
const CONTAINER_SECCOMP: &str = "container.seccomp.security.alpha.kubernetes.io/c";

/// A pod with these fields. A path that begins with `container` is one of its container.
fn pod(fields: &[(&str, Value)]) -> Value {
    let mut pod =
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    for (path, value) in fields {
        match &path.split('.').collect::<Vec<_>>()[..] {
            ["container", rest @ ..] => set(&mut pod["spec"]["containers"][0], rest, value.clone()),
            path => set(&mut pod, path, value.clone()),
        }
    }
    pod
}

async fn try_pod(server: &ApiServer, fields: &[(&str, Value)]) -> Reply {
    send(server, "POST", &format!("{PODS}?dryRun=All"), pod(fields)).await
}

async fn annotate(server: &ApiServer, path: &str, name: &str, value: &str) -> u16 {
    send(server, "PATCH", path, json!({"metadata": {"annotations": {name: value}}})).await.code
}

#[tokio::test]
async fn an_account_that_enforces_mountable_secrets_limits_every_reference() {
    let server = standalone().await;
    let account = json!({
        "metadata": {"annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}},
        "secrets": [{"name": "listed"}], "imagePullSecrets": [{"name": "pull"}],
    });
    let path = format!("{NAMESPACE}/serviceaccounts/default");
    assert_eq!(send(&server, "PATCH", &path, account).await.code, 200);

    for (secret, code) in [("listed", 201), ("other", 403), ("pull", 403)] {
        let named = json!({"name": secret});
        let env_from = json!([{"secretRef": named}]);
        let key = json!({"secretKeyRef": {"name": secret, "key": "k"}});
        let csi = json!({"driver": "d", "nodePublishSecretRef": named});
        for field in [
            ("spec.volumes", json!([{"name": "v", "secret": {"secretName": secret}}])),
            ("spec.volumes", json!([{"name": "v", "projected": {"sources": [{"secret": named}]}}])),
            ("spec.volumes", json!([{"name": "v", "csi": csi}])),
            ("container.envFrom", env_from.clone()),
            ("container.env", json!([{"name": "A", "valueFrom": key}])),
            ("spec.initContainers", json!([{"name": "i", "image": "i", "envFrom": env_from}])),
        ] {
            let reply = try_pod(&server, std::slice::from_ref(&field)).await;
            assert_eq!(reply.code, code, "{field:?}: {}", reply.body);
        }
    }
    for (secret, code) in [("pull", 201), ("listed", 403)] {
        let field = ("spec.imagePullSecrets", json!([{"name": secret}]));
        assert_eq!(try_pod(&server, &[field]).await.code, code, "{secret}");
    }

    assert_eq!(send(&server, "POST", PODS, pod(&[])).await.code, 201);
    for (secret, code) in [("other", 403), ("listed", 200)] {
        let debugger =
            json!({"name": "e", "image": "i", "envFrom": [{"secretRef": {"name": secret}}]});
        let patch = json!({"spec": {"ephemeralContainers": [debugger]}});
        let reply = send(&server, "PATCH", &format!("{PODS}/p/ephemeralcontainers"), patch).await;
        assert_eq!(reply.code, code, "{}", reply.body);
    }
}

#[tokio::test]
async fn a_namespace_selects_the_nodes_of_its_pods() {
    let server = standalone().await;
    let name = "scheduler.alpha.kubernetes.io/node-selector";
    assert_eq!(annotate(&server, NAMESPACE, name, "team in (shop)").await, 422);
    assert_eq!(annotate(&server, NAMESPACE, name, "team=shop").await, 200);

    let created = try_pod(&server, &[("spec.nodeSelector", json!({"disk": "ssd"}))]).await.json();
    assert_eq!(created["spec"]["nodeSelector"], json!({"disk": "ssd", "team": "shop"}));
    assert_eq!(try_pod(&server, &[("spec.nodeSelector", json!({"team": "bank"}))]).await.code, 403);
}

#[tokio::test]
async fn a_namespace_limits_the_tolerations_of_new_and_of_updated_pods() {
    let server = standalone().await;
    assert_eq!(send(&server, "POST", PODS, pod(&[])).await.code, 201);
    let name = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";
    assert_eq!(annotate(&server, NAMESPACE, name, r#"[{"keys": "a"}]"#).await, 422);
    let allowed = r#"[{"operator": "Exists", "effect": "NoExecute"}, {"key": "gpu"}]"#;
    assert_eq!(annotate(&server, NAMESPACE, name, allowed).await, 200);

    for (key, code) in [("gpu", 200), ("control-plane", 403)] {
        let toleration = json!({"key": key, "effect": "NoSchedule"});
        let fields = [("metadata.name", json!("q")), ("spec.tolerations", json!([toleration]))];
        let created = try_pod(&server, &fields).await;
        assert_eq!(created.code == 403, code == 403, "{key}: {}", created.body);

        let patch = json!([{"op": "add", "path": "/spec/tolerations/-", "value": toleration}]);
        assert_eq!(send(&server, "PATCH", &format!("{PODS}/p"), patch).await.code, code, "{key}");
    }
}

#[tokio::test]
async fn a_seccomp_annotation_adds_a_profile_but_never_replaces_one() {
    let server = standalone().await;
    let annotations = json!({POD_SECCOMP: "runtime/default", CONTAINER_SECCOMP: "localhost/a"});
    let spec =
        try_pod(&server, &[("metadata.annotations", annotations)]).await.json()["spec"].take();
    assert_eq!(spec["securityContext"]["seccompProfile"], json!({"type": "RuntimeDefault"}));
    let profile = &spec["containers"][0]["securityContext"]["seccompProfile"];
    assert_eq!(*profile, json!({"type": "Localhost", "localhostProfile": "a"}));

    let fields = [
        ("metadata.annotations", json!({CONTAINER_SECCOMP: "unconfined"})),
        ("spec.securityContext.seccompProfile.type", json!("RuntimeDefault")),
    ];
    let spec = try_pod(&server, &fields).await.json()["spec"].take();
    assert_eq!(spec["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    assert_eq!(spec["containers"][0].get("securityContext"), None);
}

#[tokio::test]
async fn a_seccomp_annotation_that_a_field_would_override_is_refused() {
    let server = standalone().await;
    for (name, field) in [
        (POD_SECCOMP, "spec.securityContext.seccompProfile.type"),
        (CONTAINER_SECCOMP, "spec.securityContext.seccompProfile.type"),
        (CONTAINER_SECCOMP, "container.securityContext.seccompProfile.type"),
    ] {
        for (annotation, profile, code) in [
            ("runtime/default", "Unconfined", 422),
            ("localhost/strict", "RuntimeDefault", 422),
            ("docker/default", "RuntimeDefault", 201),
        ] {
            let annotations = ("metadata.annotations", json!({name: annotation}));
            let reply = try_pod(&server, &[annotations, (field, json!(profile))]).await;
            assert_eq!(reply.code, code, "{name}, {field}: {}", reply.body);
        }
    }
}

#[tokio::test]
async fn an_ephemeral_container_needs_the_profile_of_its_annotation() {
    let server = standalone().await;
    let annotations = json!({"container.seccomp.security.alpha.kubernetes.io/e": "docker/default"});
    let annotated = pod(&[("metadata.annotations", annotations)]);
    assert_eq!(send(&server, "POST", PODS, annotated).await.code, 201);

    let confined = json!({"seccompProfile": {"type": "RuntimeDefault"}});
    for (context, code) in [(json!({}), 422), (confined, 200)] {
        let debugger = json!({"name": "e", "image": "i", "securityContext": context});
        let patch = json!({"spec": {"ephemeralContainers": [debugger]}});
        let reply = send(&server, "PATCH", &format!("{PODS}/p/ephemeralcontainers"), patch).await;
        assert_eq!(reply.code, code, "{}", reply.body);
    }
}

#[tokio::test]
async fn source_ranges_that_no_load_balancer_would_apply_are_refused() {
    let server = standalone().await;
    let name = "service.beta.kubernetes.io/load-balancer-source-ranges";
    let services = format!("{NAMESPACE}/services");
    for (service_type, code) in [("ClusterIP", 422), ("NodePort", 422), ("LoadBalancer", 201)] {
        let service = json!({
            "metadata": {"name": "web", "annotations": {name: "192.0.2.0/24"}},
            "spec": {"type": service_type, "ports": [{"port": 80}]},
        });
        assert_eq!(send(&server, "POST", &services, service).await.code, code, "{service_type}");
    }

    let web = format!("{services}/web");
    for (ranges, code) in [(&["0.0.0.0/0"][..], 422), (&["192.0.2.0/24"], 200), (&[], 200)] {
        let patch = json!({"spec": {"loadBalancerSourceRanges": ranges}});
        assert_eq!(send(&server, "PATCH", &web, patch).await.code, code, "{ranges:?}");
    }
    let mut patch = json!({"spec": {"type": "NodePort"}});
    assert_eq!(send(&server, "PATCH", &web, patch.clone()).await.code, 422);
    patch["metadata"] = json!({"annotations": null});
    assert_eq!(send(&server, "PATCH", &web, patch).await.code, 200);
    for path in [format!("{web}/status"), web] {
        assert_eq!(annotate(&server, &path, name, "192.0.2.0/24").await, 422, "{path}");
    }
}

#[tokio::test]
async fn an_annotation_that_would_come_too_late_is_refused() {
    let server = standalone().await;
    assert_eq!(send(&server, "POST", PODS, pod(&[("spec.nodeName", json!("n1"))])).await.code, 201);
    for path in [format!("{PODS}/p"), format!("{PODS}/p/status")] {
        for (name, value) in [
            (POD_SECCOMP, "runtime/default"),
            (CONTAINER_SECCOMP, "runtime/default"),
            ("kubernetes.io/egress-bandwidth", "1M"),
            ("kubernetes.io/config.mirror", "1"),
        ] {
            assert_eq!(annotate(&server, &path, name, value).await, 422, "{name} at {path}");
        }
    }
}

#[tokio::test]
async fn an_annotation_that_cannot_be_applied_is_refused() {
    let server = standalone().await;
    let volume = json!({"spec": {
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
        "hostPath": {"path": "/a"},
    }});
    let service = json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    let services = format!("{NAMESPACE}/services");
    let source_ranges = "service.beta.kubernetes.io/load-balancer-source-ranges";
    for (collection, object, name, value) in [
        (PODS, pod(&[]), POD_SECCOMP, "strict"),
        (PODS, pod(&[]), "experimental.windows.kubernetes.io/isolation-type", "hyperv"),
        ("/api/v1/persistentvolumes", volume, "volume.beta.kubernetes.io/mount-options", "ro"),
        ("/api/v1/nodes", json!({}), "scheduler.alpha.kubernetes.io/preferAvoidPods", "{}"),
        (&services, service.clone(), source_ranges, "office"),
        (&services, service, source_ranges, ","),
    ] {
        let mut annotated = object.clone();
        annotated["metadata"] = json!({"generateName": "a", "annotations": {name: value}});
        let refused = send(&server, "POST", collection, annotated).await;
        assert!(refused.code == 422 && refused.body.contains(name), "{name}: {}", refused.body);

        let mut plain = object;
        plain["metadata"] = json!({"generateName": "a"});
        let created = send(&server, "POST", collection, plain).await.json();
        let path =
            format!("{collection}/{}", created["metadata"]["name"].as_str().expect("a name"));
        assert_eq!(annotate(&server, &path, name, value).await, 422, "{name}");
    }
}
