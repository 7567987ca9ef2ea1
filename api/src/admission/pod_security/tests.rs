//! Tests of each pod security check and its message, and of policy levels and versions.
use super::PLUGIN;
use super::policy::{LevelVersion, SecurityLevel, violations};
use super::violation::PodParts;
use crate::admission::fake_cluster::FakeCluster;
use serde_json::{Value, json};

fn messages(
    level: SecurityLevel,
    version: Option<u32>,
    annotations: &Value,
    spec: &Value,
) -> Vec<String> {
    let found = violations(LevelVersion { level, version }, PodParts { annotations, spec });
    found.into_iter().map(|one| format!("{} ({})", one.reason, one.detail)).collect()
}

fn one(context: &Value) -> Value {
    json!({"containers": [{"name": "a", "securityContext": context}]})
}

/// Each spec has exactly the given violation at the baseline level, and none at `privileged`.
fn check_baseline(table: &[(Value, &str)]) {
    for (spec, want) in table {
        assert_eq!(messages(SecurityLevel::Baseline, None, &Value::Null, spec), [*want], "{spec}");
        assert!(messages(SecurityLevel::Privileged, None, &Value::Null, spec).is_empty());
    }
}

#[test]
fn baseline_forbids_access_to_the_host() {
    check_baseline(&[
        (
            one(&json!({"privileged": true})),
            r#"privileged (container "a" must not set securityContext.privileged=true)"#,
        ),
        (
            json!({"hostIPC": true, "hostNetwork": true, "containers": []}),
            "host namespaces (hostNetwork=true, hostIPC=true)",
        ),
        (
            one(&json!({"capabilities": {"add": ["SYS_ADMIN", "CHOWN", "BPF"]}})),
            concat!(
                r#"non-default capabilities (container "a" must not include "BPF", "SYS_ADMIN" "#,
                r#"in securityContext.capabilities.add)"#,
            ),
        ),
        (
            json!({
                "volumes": [
                    {"name": "v", "hostPath": {"path": "/"}},
                    {"name": "w", "emptyDir": {}},
                ]
            }),
            r#"hostPath volumes (volume "v")"#,
        ),
        (
            json!({
                "containers": [{
                    "name": "a",
                    "ports": [{"hostPort": 80}, {"hostPort": 443}, {"containerPort": 1}],
                }]
            }),
            r#"hostPort (container "a" uses hostPorts 443, 80)"#,
        ),
        (
            json!({
                "initContainers": [{
                    "name": "i",
                    "livenessProbe": {"httpGet": {"host": "1.2.3.4"}},
                }]
            }),
            r#"probe or lifecycle host (container "i" uses probe or lifecycle host "1.2.3.4")"#,
        ),
    ]);
}

#[test]
fn baseline_forbids_unconfined_security_contexts() {
    check_baseline(&[
        (
            one(&json!({"procMount": "Unmasked"})),
            r#"procMount (container "a" must not set securityContext.procMount to "Unmasked")"#,
        ),
        (
            one(&json!({"seLinuxOptions": {"type": "x", "user": "u"}})),
            concat!(
                r#"seLinuxOptions (container "a" set forbidden securityContext.seLinuxOptions: "#,
                r#"type "x"; user may not be set)"#,
            ),
        ),
        (
            json!({
                "securityContext": {"seccompProfile": {"type": "Unconfined"}},
                "ephemeralContainers": [{
                    "name": "e",
                    "securityContext": {"seccompProfile": {"type": "Unconfined"}},
                }],
            }),
            concat!(
                r#"seccompProfile (pod and container "e" must not set "#,
                r#"securityContext.seccompProfile.type to "Unconfined")"#,
            ),
        ),
        (
            json!({"securityContext": {"appArmorProfile": {"type": "Unconfined"}}}),
            concat!(
                r#"forbidden AppArmor profile (pod must not set AppArmor profile type to "#,
                r#""Unconfined")"#,
            ),
        ),
        (
            json!({
                "securityContext": {
                    "sysctls": [{"name": "kernel.msgmax"}, {"name": "net.ipv4.tcp_wmem"}]
                }
            }),
            "forbidden sysctls (kernel.msgmax)",
        ),
        (
            json!({"securityContext": {"windowsOptions": {"hostProcess": true}}}),
            "hostProcess (pod must not set securityContext.windowsOptions.hostProcess=true)",
        ),
    ]);
    let annotations = json!({"container.apparmor.security.beta.kubernetes.io/a": "unconfined"});
    let found = messages(SecurityLevel::Baseline, None, &annotations, &one(&Value::Null));
    assert!(
        found[0].starts_with(
            "forbidden AppArmor profile (annotation must not set AppArmor profile type to"
        ),
        "{found:?}"
    );
}

#[test]
fn restricted_requires_hardened_containers() {
    let bare = one(&Value::Null);
    let want = [
        concat!(
            r#"allowPrivilegeEscalation != false (container "a" must set "#,
            r#"securityContext.allowPrivilegeEscalation=false)"#,
        ),
        concat!(
            r#"unrestricted capabilities (container "a" must set "#,
            r#"securityContext.capabilities.drop=["ALL"])"#,
        ),
        r#"runAsNonRoot != true (pod or container "a" must set securityContext.runAsNonRoot=true)"#,
        concat!(
            r#"seccompProfile (pod or container "a" must set "#,
            r#"securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")"#,
        ),
    ];
    assert_eq!(messages(SecurityLevel::Restricted, None, &Value::Null, &bare), want);
    let good = json!({
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
        "runAsNonRoot": true,
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    assert!(messages(SecurityLevel::Restricted, None, &Value::Null, &one(&good)).is_empty());
    let mut spec = one(&good);
    spec["volumes"] = json!([
        {"name": "h", "hostPath": {}},
        {"name": "n", "nfs": {}},
        {"name": "c", "configMap": {}},
    ]);
    spec["securityContext"] = json!({"runAsUser": 0, "runAsNonRoot": false});
    let want = [
        concat!(
            r#"restricted volume types (volumes "h", "n" use restricted volume types "#,
            r#""hostPath", "nfs")"#,
        ),
        "runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)",
        "runAsUser=0 (pod must not set runAsUser=0)",
    ];
    assert_eq!(messages(SecurityLevel::Restricted, None, &Value::Null, &spec), want);
    spec["hostUsers"] = false.into();
    assert_eq!(messages(SecurityLevel::Restricted, Some(34), &Value::Null, &spec), want);
    assert_eq!(messages(SecurityLevel::Restricted, Some(35), &Value::Null, &spec), want[..1]);
    spec["containers"][0]["securityContext"]["procMount"] = "Unmasked".into();
    let found = messages(SecurityLevel::Restricted, None, &Value::Null, &spec);
    assert!(found[0].starts_with("procMount"), "{found:?}");
}

#[test]
fn checks_depend_on_the_policy_version() {
    let sysctl = json!({"securityContext": {"sysctls": [{"name": "net.ipv4.tcp_rmem"}]}});
    let engine = one(&json!({"seLinuxOptions": {"type": "container_engine_t"}}));
    let unmasked = json!({
        "hostUsers": false,
        "containers": [{"name": "a", "securityContext": {"procMount": "Unmasked"}}],
    });
    let windows = json!({
        "os": {"name": "windows"},
        "containers": [{"name": "a", "securityContext": {"runAsNonRoot": true}}],
    });
    let table = [
        (SecurityLevel::Baseline, 31, &sysctl, 1),
        (SecurityLevel::Baseline, 32, &sysctl, 0),
        (SecurityLevel::Baseline, 30, &engine, 1),
        (SecurityLevel::Baseline, 31, &engine, 0),
        (SecurityLevel::Baseline, 34, &unmasked, 1),
        (SecurityLevel::Baseline, 35, &unmasked, 0),
        (SecurityLevel::Restricted, 24, &windows, 3),
        (SecurityLevel::Restricted, 25, &windows, 0),
        (SecurityLevel::Restricted, 999, &windows, 0),
    ];
    for (level, version, spec, count) in table {
        let found = messages(level, Some(version), &Value::Null, spec);
        assert_eq!(found.len(), count, "{level:?} {version} {spec}: {found:?}");
    }
}

fn cluster(labels: &Value) -> FakeCluster {
    let pod = json!({
        "metadata": {"name": "p", "namespace": "a"},
        "spec": one(&json!({"privileged": true})),
    });
    FakeCluster::default()
        .with("namespaces", &json!({"metadata": {"name": "a", "labels": labels}}))
        .with("pods", &pod)
}

#[test]
fn enforce_rejects_and_warn_warns() {
    let cluster = cluster(&json!({
        "pod-security.kubernetes.io/enforce": "baseline",
        "pod-security.kubernetes.io/warn": "restricted",
        "pod-security.kubernetes.io/warn-version": "v1.20",
        "pod-security.kubernetes.io/audit": "restricted",
    }));
    let pod = |context: Value| {
        json!({
            "metadata": {"name": "q", "namespace": "a"},
            "spec": one(&context),
        })
    };
    let refused = cluster
        .create(&[&PLUGIN], "pods", &mut pod(json!({"privileged": true})))
        .expect_err("privileged");
    let want = "pods \"q\" is forbidden: violates PodSecurity \"baseline:latest\": privileged \
        (container \"a\" must not set securityContext.privileged=true)";
    assert_eq!((refused.code, refused.message.as_str()), (403, want));
    let response = cluster.create(&[&PLUGIN], "pods", &mut pod(json!({}))).expect("it only warns");
    assert!(
        response.warnings[0].starts_with(
            "would violate PodSecurity \"restricted:v1.20\": allowPrivilegeEscalation != false ("
        ),
        "{response:?}"
    );
    assert_eq!(response.audit["pod-security.kubernetes.io/enforce-policy"], "baseline:latest");
    assert!(
        response.audit["pod-security.kubernetes.io/audit-violations"]
            .starts_with("would violate PodSecurity \"restricted:latest\": ")
    );
    let template = json!({"spec": one(&json!({"privileged": true}))});
    let mut deployment =
        json!({"metadata": {"name": "d", "namespace": "a"}, "spec": {"template": template}});
    let response = cluster
        .create(&[&PLUGIN], "deployments.apps", &mut deployment)
        .expect("a template only causes a warning");
    assert_eq!(response.warnings.len(), 1);
    let old = pod(json!({"privileged": true}));
    assert!(
        cluster.admit_and_validate(&[&PLUGIN], "pods", "", Some(&old), &mut old.clone()).is_ok(),
        "nothing that matters changed"
    );
    let mut other = old.clone();
    other["spec"]["containers"][0]["image"] = "other".into();
    assert!(cluster.admit_and_validate(&[&PLUGIN], "pods", "", Some(&old), &mut other).is_err());
}

#[test]
fn labels_are_validated_and_a_stricter_policy_warns_of_existing_pods() {
    let namespace = |level: &str| {
        json!({
            "metadata": {"name": "a", "labels": {"pod-security.kubernetes.io/enforce": level}}
        })
    };
    let cluster = cluster(&json!({}));
    let refused =
        cluster.create(&[&PLUGIN], "namespaces", &mut namespace("strict")).expect_err("no level");
    let want = "Namespace \"a\" is invalid: metadata.labels[pod-security.kubernetes.io/enforce]: \
        Invalid value: \"strict\": must be one of privileged, baseline, restricted";
    assert_eq!((refused.code, refused.message.as_str()), (422, want));
    let old = namespace("privileged");
    let response = cluster
        .admit_and_validate(&[&PLUGIN], "namespaces", "", Some(&old), &mut namespace("baseline"))
        .expect("it only warns");
    let want = [
        "existing pods in namespace \"a\" violate the new PodSecurity enforce level \
         \"baseline:latest\"",
        "p: privileged",
    ];
    assert_eq!(response.warnings, want);
    let response = cluster.admit_and_validate(
        &[&PLUGIN],
        "namespaces",
        "",
        Some(&namespace("restricted")),
        &mut namespace("baseline"),
    );
    assert!(response.expect("laxer").warnings.is_empty());
}
