//! ServiceAccount: the identity of a pod. This module also builds the token volume of pods, and the
//! default account and CA bundle of a namespace.
use crate::kinds::field_setters::items_mut;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "serviceaccounts",
    prepare: |_, account| {
        keep_secret_names(account);
        Ok(())
    },
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::count("Secrets", "The number of referenced Secrets.", |object| {
        cells::count(&object["secrets"])
    }),
    Column::AGE,
];

/// The account of pods that name none.
pub const DEFAULT: &str = "default";
/// The ConfigMap with the cluster's CA bundle, in each namespace.
pub const ROOT_CA: &str = "kube-root-ca.crt";
/// Namespace and name of the published CA certificate, which is copied to each namespace.
pub const AUTHORITY: (&str, &str) = ("kube-system", "cluster-ca");
/// Where programs in pods look for their token.
pub const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The requested token lifetime: one hour, plus seven seconds that mark it as Kubernetes' default.
pub const TOKEN_SECONDS: u64 = 3_607;
/// The type of Secrets that hold a token without expiry.
pub const TOKEN_SECRET: &str = "kubernetes.io/service-account-token";
/// The annotations by which such a Secret names its account.
pub const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
pub const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
/// The name prefix of token volumes.
pub const VOLUME: &str = "kube-api-access-";

/// The ServiceAccount `default` of a namespace.
#[must_use]
pub fn default_account(namespace: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ServiceAccount",
        "metadata": {"name": DEFAULT, "namespace": namespace},
    })
}

/// Builds the `kube-root-ca.crt` ConfigMap of a namespace.
#[must_use]
pub fn root_ca(namespace: &str, pem: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "data": {"ca.crt": pem},
        "metadata": {
            "name": ROOT_CA, "namespace": namespace,
            "annotations": {
                "kubernetes.io/description": "Contains a CA bundle that can be used to verify the \
                    kube-apiserver when using internal endpoints such as the internal service IP \
                    or kubernetes.default.svc. No other usage is guaranteed across distributions \
                    of Kubernetes clusters."
            },
        },
    })
}

/// The account the pod names; `default` if it names none.
#[must_use]
pub fn of_pod(pod: &Value) -> &str {
    let named = |field: &str| pod["spec"][field].as_str().filter(|name| !name.is_empty());
    named("serviceAccountName").or_else(|| named("serviceAccount")).unwrap_or(DEFAULT)
}

/// Sets a pod's account name and image pull secrets from `account`, and mounts a token in each
/// container that has no mount at the token path. `automountServiceAccountToken` of the pod, or
/// else of the account, can disable the mount. `suffix` is appended to the volume's name.
pub fn apply_to_pod(pod: &mut Value, account: &Value, suffix: &str) {
    let name = of_pod(pod).to_owned();
    let Some(spec) = pod.get_mut("spec").filter(|spec| spec.is_object()) else { return };
    spec["serviceAccountName"] = name.as_str().into();
    spec["serviceAccount"] = name.into();
    let wants = |value: &Value| value.get("automountServiceAccountToken").and_then(Value::as_bool);
    if wants(spec).or_else(|| wants(account)).unwrap_or(true) {
        mount_token(spec, suffix);
    }
    let secrets = &account["imagePullSecrets"];
    let none = spec.get("imagePullSecrets").and_then(Value::as_array).is_none_or(Vec::is_empty);
    if none && secrets.as_array().is_some_and(|secrets| !secrets.is_empty()) {
        spec["imagePullSecrets"] = secrets.clone();
    }
}

fn mount_token(spec: &mut Value, suffix: &str) {
    let volumes = spec.get("volumes").and_then(Value::as_array).into_iter().flatten();
    let known =
        volumes.filter_map(|volume| volume["name"].as_str()).find(|name| name.starts_with(VOLUME));
    let (there, name) = match known {
        Some(name) => (true, name.to_owned()),
        None => (false, format!("{VOLUME}{suffix}")),
    };
    let mut needed = false;
    for field in ["initContainers", "containers"] {
        let containers = spec.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter(|container| container.is_object()) {
            let mounts = &mut container["volumeMounts"];
            if !mounts.is_array() {
                *mounts = json!([]);
            }
            let Some(mounts) = mounts.as_array_mut() else { continue };
            if mounts.iter().all(|mount| mount["mountPath"] != TOKEN_PATH) {
                mounts.push(json!({"name": name, "readOnly": true, "mountPath": TOKEN_PATH}));
                needed = true;
            }
        }
    }
    if there || !needed {
        return;
    }
    if !spec["volumes"].is_array() {
        spec["volumes"] = json!([]);
    }
    if let Some(volumes) = spec["volumes"].as_array_mut() {
        volumes.push(token_volume(&name));
    }
}

fn token_volume(name: &str) -> Value {
    json!({
        "name": name,
        "projected": {
            "defaultMode": 0o644,
            "sources": [
                {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
                {"configMap": {"name": ROOT_CA, "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                {
                    "downwardAPI": {
                        "items": [{
                            "path": "namespace",
                            "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"},
                        }]
                    }
                },
            ],
        },
    })
}

/// A reference in `secrets` has only a name.
fn keep_secret_names(account: &mut Value) {
    for secret in items_mut(account, "secrets").filter_map(Value::as_object_mut) {
        secret.retain(|field, _| field == "name");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names of the pod's volumes and of each container's mounts.
    fn volumes_and_mounts(spec: Value, account: &Value) -> (Vec<String>, Vec<Vec<String>>) {
        let mut pod = json!({"metadata": {"name": "p"}, "spec": spec});
        apply_to_pod(&mut pod, account, "abcde");
        let once = pod.clone();
        apply_to_pod(&mut pod, account, "other");
        assert_eq!(pod, once, "a complete pod stays as it is");
        let names = |list: &Value, field: &str| -> Vec<String> {
            let items = list.as_array().into_iter().flatten();
            items.map(|item| item[field].as_str().unwrap_or_default().to_owned()).collect()
        };
        let containers =
            ["initContainers", "containers"].map(|field| once["spec"][field].as_array().cloned());
        let mounts = containers.iter().flatten().flatten().map(|container| {
            let mounts = container["volumeMounts"].as_array().into_iter().flatten();
            mounts.map(|mount| mount["name"].as_str().unwrap_or_default().to_owned()).collect()
        });
        (names(&once["spec"]["volumes"], "name"), mounts.collect())
    }

    #[test]
    fn the_token_is_mounted_unless_its_path_is_in_use() {
        let plain = json!({});
        let name = "kube-api-access-abcde".to_owned();
        let spec = json!({
            "containers": [{"name": "c"}],
            "initContainers": [{"name": "i"}],
            "ephemeralContainers": [{"name": "e"}],
        });
        assert_eq!(
            volumes_and_mounts(spec, &plain),
            (vec![name.clone()], vec![vec![name.clone()]; 2])
        );
        let taken = json!({
            "containers": [{"name": "c", "volumeMounts": [{"name": "v", "mountPath": TOKEN_PATH}]}]
        });
        assert_eq!(volumes_and_mounts(taken, &plain), (vec![], vec![vec!["v".to_owned()]]));
        let brought =
            json!({"volumes": [{"name": "kube-api-access-x"}], "containers": [{"name": "c"}]});
        let brought_name = "kube-api-access-x".to_owned();
        assert_eq!(
            volumes_and_mounts(brought, &plain),
            (vec![brought_name.clone()], vec![vec![brought_name]])
        );
    }

    #[test]
    fn automount_of_the_pod_overrides_that_of_the_account() {
        let refuses =
            json!({"automountServiceAccountToken": false, "imagePullSecrets": [{"name": "pull"}]});
        let spec = |wants: Value| {
            json!({
                "automountServiceAccountToken": wants,
                "containers": [{"name": "c"}],
            })
        };
        assert_eq!(volumes_and_mounts(spec(json!(true)), &refuses).0.len(), 1);
        assert_eq!(volumes_and_mounts(spec(json!(null)), &refuses).0.len(), 0);
        assert_eq!(volumes_and_mounts(spec(json!(false)), &json!({})).0.len(), 0);
        let mut pod = json!({"spec": {"serviceAccount": "robot", "containers": []}});
        apply_to_pod(&mut pod, &refuses, "x");
        let want = json!({
            "serviceAccount": "robot", "serviceAccountName": "robot", "containers": [],
            "imagePullSecrets": [{"name": "pull"}],
        });
        assert_eq!(pod["spec"], want);
        let mut pod = json!({"spec": {"imagePullSecrets": [{"name": "own"}]}});
        apply_to_pod(&mut pod, &refuses, "x");
        assert_eq!(pod["spec"]["imagePullSecrets"][0]["name"], "own");
    }
}
