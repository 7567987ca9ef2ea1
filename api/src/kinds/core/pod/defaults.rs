//! Defaults of pods and pod templates.
use crate::kinds::core::pod::resources::{
    aggregate_containers, container_requests, is_supported_at_pod_level,
};
use crate::kinds::field_setters::{is_missing, items_mut, object_mut, set, set_if_zero};
use serde_json::{Value, json};

const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

pub(crate) fn default(value: &mut Value) {
    let pod_spec = object_mut(value, "spec");
    set(pod_spec, "enableServiceLinks", json!(true));
    let host_network = pod_spec["hostNetwork"] == true;
    for list in ["containers", "initContainers"] {
        for container in items_mut(pod_spec, list) {
            default_container_requests(container);
            if host_network {
                default_host_ports(container);
            }
        }
    }
    default_pod_requests(pod_spec);
    default_spec(pod_spec);
}

pub(crate) fn default_template(value: &mut Value) {
    let meta = object_mut(value, "metadata");
    if let Some(meta) = meta.as_object_mut() {
        meta.remove("creationTimestamp");
    }
    default_spec(object_mut(value, "spec"));
}

fn default_spec(spec: &mut Value) {
    set(spec, "dnsPolicy", json!("ClusterFirst"));
    set(spec, "restartPolicy", json!("Always"));
    set(spec, "securityContext", json!({}));
    set(spec, "terminationGracePeriodSeconds", json!(30));
    set(spec, "schedulerName", json!("default-scheduler"));
    // Keep the deprecated alias `serviceAccount` equal to `serviceAccountName`.
    let account = [&spec["serviceAccountName"], &spec["serviceAccount"]]
        .into_iter()
        .find(|name| name.is_string())
        .cloned();
    if let Some(account) = account {
        set(spec, "serviceAccountName", account);
        let name = spec["serviceAccountName"].clone();
        spec["serviceAccount"] = name;
    }
    for list in CONTAINERS {
        for container in items_mut(spec, list) {
            default_container(container);
        }
    }
    for volume in items_mut(spec, "volumes") {
        default_volume(volume);
    }
}

fn default_container(container: &mut Value) {
    set(container, "terminationMessagePath", json!("/dev/termination-log"));
    set(container, "terminationMessagePolicy", json!("File"));
    set(container, "resources", json!({}));
    let policy = pull_policy(&container["image"]);
    set(container, "imagePullPolicy", policy);
    for port in items_mut(container, "ports") {
        set(port, "protocol", json!("TCP"));
    }
    for variable in items_mut(container, "env") {
        if let Some(field) = variable.pointer_mut("/valueFrom/fieldRef") {
            set(field, "apiVersion", json!("v1"));
        }
        if let Some(file) = variable.pointer_mut("/valueFrom/fileKeyRef") {
            set(file, "optional", json!(false));
        }
    }
    for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
        if let Some(probe) = container.get_mut(probe).filter(|probe| probe.is_object()) {
            default_probe(probe);
        }
    }
    for hook in ["postStart", "preStop"] {
        if let Some(get) = container.pointer_mut(&format!("/lifecycle/{hook}/httpGet")) {
            default_http_get(get);
        }
    }
}

/// Only pods get this default. In a template it would outlast a change of `hostNetwork`.
fn default_host_ports(container: &mut Value) {
    for port in items_mut(container, "ports") {
        if (is_missing(port, "hostPort") || port["hostPort"] == 0)
            && port["containerPort"].is_number()
        {
            port["hostPort"] = port["containerPort"].clone();
        }
    }
}

fn default_probe(probe: &mut Value) {
    for (field, default) in [
        ("timeoutSeconds", 1),
        ("periodSeconds", 10),
        ("successThreshold", 1),
        ("failureThreshold", 3),
    ] {
        set_if_zero(probe, field, json!(default));
    }
    if let Some(get) = probe.get_mut("httpGet").filter(|get| get.is_object()) {
        default_http_get(get);
    }
    if let Some(grpc) = probe.get_mut("grpc").filter(|grpc| grpc.is_object()) {
        set(grpc, "service", json!(""));
    }
}

fn default_http_get(get: &mut Value) {
    set(get, "path", json!("/"));
    set(get, "scheme", json!("HTTP"));
}

fn pull_policy(image: &Value) -> Value {
    json!(if image.as_str().is_some_and(is_latest) { "Always" } else { "IfNotPresent" })
}

/// Whether the image has no digest, and either no tag or the tag `latest`.
fn is_latest(image: &str) -> bool {
    if image.contains(['@', ' ']) {
        return false;
    }
    let name = image.rsplit('/').next().unwrap_or(image);
    name.split_once(':').is_none_or(|(_, tag)| tag == "latest")
}

fn default_container_requests(container: &mut Value) {
    let Some(limits) = container["resources"]["limits"].as_object().cloned() else { return };
    let requests = object_mut(object_mut(container, "resources"), "requests");
    for (name, amount) in limits {
        set(requests, &name, amount);
    }
}

/// With pod-level limits, the pod-level requests default to the containers' total, or else to the
/// limits (KEP-2837).
fn default_pod_requests(spec: &mut Value) {
    let limits = spec["resources"]["limits"].as_object().cloned().unwrap_or_default();
    if limits.is_empty() {
        return;
    }
    let requested = aggregate_containers(spec, container_requests);
    let requests = object_mut(object_mut(spec, "resources"), "requests");
    for name in ["cpu", "memory"] {
        if let Some(amount) = requested.get(name) {
            set(requests, name, amount.canonical().into());
        }
    }
    for (name, limit) in limits.into_iter().filter(|(name, _)| is_supported_at_pod_level(name)) {
        set(requests, &name, limit);
    }
}

fn default_volume(volume: &mut Value) {
    let sources =
        volume.as_object().map_or(0, |fields| fields.keys().filter(|name| *name != "name").count());
    if sources == 0 && volume.is_object() {
        volume["emptyDir"] = json!({});
    }
    for source in ["secret", "configMap", "downwardAPI", "projected"] {
        if let Some(source) = volume.get_mut(source).filter(|source| source.is_object()) {
            set(source, "defaultMode", json!(420));
            default_file_items(source);
            for part in items_mut(source, "sources") {
                if let Some(token) = part.get_mut("serviceAccountToken") {
                    set(token, "expirationSeconds", json!(3_600));
                }
                if let Some(downward) = part.get_mut("downwardAPI") {
                    default_file_items(downward);
                }
            }
        }
    }
    if let Some(image) = volume.get_mut("image") {
        let policy = pull_policy(&image["reference"]);
        set(image, "pullPolicy", policy);
    }
    if let Some(claim) = volume.pointer_mut("/ephemeral/volumeClaimTemplate/spec") {
        set(claim, "volumeMode", json!("Filesystem"));
    }
    default_shared_sources(volume);
}

/// Sets the defaults of the sources that both a pod's volume and a PersistentVolume can have.
pub(crate) fn default_shared_sources(volume: &mut Value) {
    for (source, field, default) in [
        ("azureDisk", "cachingMode", "ReadWrite"),
        ("azureDisk", "fsType", "ext4"),
        ("azureDisk", "kind", "Shared"),
        ("hostPath", "type", ""),
        ("iscsi", "iscsiInterface", "default"),
        ("rbd", "keyring", "/etc/ceph/keyring"),
        ("rbd", "pool", "rbd"),
        ("rbd", "user", "admin"),
        ("scaleIO", "fsType", "xfs"),
        ("scaleIO", "storageMode", "ThinProvisioned"),
    ] {
        if let Some(source) = volume.get_mut(source) {
            set(source, field, json!(default));
        }
    }
    if let Some(disk) = volume.get_mut("azureDisk") {
        set(disk, "readOnly", json!(false));
    }
}

fn default_file_items(source: &mut Value) {
    for file in items_mut(source, "items") {
        if let Some(field) = file.get_mut("fieldRef") {
            set(field, "apiVersion", json!("v1"));
        }
    }
}
