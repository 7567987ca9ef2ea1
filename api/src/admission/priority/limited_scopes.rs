//! The `limitedResources` of Kubernetes' ResourceQuota plug-in, for the two fields with which a pod
//! displaces the pods of other namespaces: a system priority class, and affinity to other
//! namespaces. In a namespace that enforces a Pod Security level, each needs a quota of its scope.
//! Elsewhere a pod may take over its node anyway.
use crate::admission::pod_security;
use crate::admission::request::AdmissionRequest;
use crate::quota::{self, Quota};
use crate::typed::core_v1::{Namespace, Pod, PodAffinityTerm, PodSpec};
use serde_json::Value;

/// Only the built-in classes may have this prefix.
const SYSTEM_PREFIX: &str = "system-";
/// Rutter's own pods run there.
const EXEMPT_NAMESPACE: &str = "kube-system";

/// The reason why a pod, or a pod of this template, may not be created.
pub(super) fn check(request: &AdmissionRequest<'_>, pod: &Value) -> Option<String> {
    let namespace = request.namespace;
    let spec = Pod::new(pod).spec();
    let enforced = request.cluster.get(Namespace::RESOURCE, "", namespace);
    if namespace == EXEMPT_NAMESPACE || !enforced.is_some_and(|it| pod_security::is_enforced(&it)) {
        return None;
    }
    let is_granted = |scope: &str| {
        let quotas = request.cluster.list(quota::RESOURCE, Some(namespace));
        quotas.iter().any(|quota| Quota::read(&quota.value()).covers(scope, Pod::RESOURCE, pod))
    };

    let class = spec.priority_class_name();
    let scope = if class.starts_with(SYSTEM_PREFIX) && !is_granted("PriorityClass") {
        format!("PriorityClass In [{class}]")
    } else if selects_other_namespaces(spec, namespace) && !is_granted("CrossNamespacePodAffinity")
    {
        "CrossNamespacePodAffinity Exists []".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "insufficient quota to match these scopes: [{{{scope}}}]; namespace {namespace} enforces a \
         Pod Security level, so an administrator must create a ResourceQuota with this scope in it"
    ))
}

/// Unlike the quota's scope, this ignores a term that names only the pod's own namespace, as the
/// terms of many charts do.
fn selects_other_namespaces(spec: PodSpec<'_>, own: &str) -> bool {
    let is_foreign = |term: PodAffinityTerm<'_>| {
        term.namespaces().iter().any(|name| name != own)
            || term.namespace_selector().present().is_some_and(|selector| {
                selector.json()["matchLabels"]["kubernetes.io/metadata.name"] != own
            })
    };
    let near = spec.affinity().pod_affinity();
    let far = spec.affinity().pod_anti_affinity();
    let required = near.required_during_scheduling_ignored_during_execution().iter();
    let required = required.chain(far.required_during_scheduling_ignored_during_execution());
    let preferred = near.preferred_during_scheduling_ignored_during_execution().iter();
    let preferred = preferred.chain(far.preferred_during_scheduling_ignored_during_execution());
    required.chain(preferred.map(|weighted| weighted.pod_affinity_term())).any(is_foreign)
}

#[cfg(test)]
mod tests {
    use crate::admission::fake_cluster::FakeCluster;
    use crate::admission::priority::{CLASSES, LIMITED_SCOPES, PLUGIN};
    use serde_json::{Value, json};

    fn cluster(level: &str, scope: Option<Value>) -> FakeCluster {
        let labels = json!({"pod-security.kubernetes.io/enforce": level});
        let mut cluster = FakeCluster::default()
            .with("namespaces", &json!({"metadata": {"name": "a", "labels": labels}}));
        for name in ["system-node-critical", "system-cluster-critical", "high"] {
            cluster = cluster.with(CLASSES, &json!({"metadata": {"name": name}, "value": 1}));
        }
        let spec = json!({
            "hard": {"pods": "1"}, "scopeSelector": {"matchExpressions": scope.as_slice()},
        });
        let quota = json!({"metadata": {"name": "q", "namespace": "a"}, "spec": spec});
        cluster.with("resourcequotas", &quota)
    }

    #[test]
    fn fields_that_displace_other_namespaces_need_a_quota_under_pod_security() {
        let class = |name| json!({"priorityClassName": name});
        let avoid = |term| {
            let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [term]});
            json!({"affinity": {"podAntiAffinity": terms}})
        };
        let term = json!({"weight": 1, "podAffinityTerm": {"namespaces": ["a", "b"]}});
        let terms = json!({"preferredDuringSchedulingIgnoredDuringExecution": [term]});
        let prefer = json!({"affinity": {"podAffinity": terms}});
        let own = json!({"matchLabels": {"kubernetes.io/metadata.name": "a"}});
        let critical = json!({
            "scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical"],
        });
        let cross = json!({"scopeName": "CrossNamespacePodAffinity", "operator": "Exists"});

        for (level, scope, spec, admitted) in [
            ("restricted", None, class("system-node-critical"), false),
            ("baseline", Some(&cross), class("system-node-critical"), false),
            ("baseline", Some(&critical), class("system-cluster-critical"), false),
            ("baseline", Some(&critical), class("system-node-critical"), true),
            ("privileged", None, class("system-node-critical"), true),
            ("restricted", None, class("high"), true),
            ("baseline", None, avoid(json!({"namespaceSelector": {}})), false),
            ("baseline", None, avoid(json!({"namespaces": ["b"]})), false),
            ("baseline", None, prefer, false),
            ("baseline", Some(&cross), avoid(json!({"namespaceSelector": {}})), true),
            ("privileged", None, avoid(json!({"namespaceSelector": {}})), true),
            ("baseline", None, avoid(json!({"namespaces": ["a"]})), true),
            ("baseline", None, avoid(json!({"namespaceSelector": own})), true),
        ] {
            let cluster = cluster(level, scope.cloned());
            let metadata = json!({"name": "p", "namespace": "a"});
            let mut pod = json!({"metadata": metadata, "spec": spec});
            let refusal = cluster.create(&[&PLUGIN, &LIMITED_SCOPES], "pods", &mut pod).err();
            assert_eq!(refusal.is_none(), admitted, "{level} {scope:?} {spec}");
            assert!(refusal.is_none_or(|status| status.message.contains("ResourceQuota")));

            let mut owner = json!({"metadata": metadata, "spec": {"template": {"spec": spec}}});
            let response = cluster.create(&[&LIMITED_SCOPES], "deployments.apps", &mut owner);
            assert_eq!(response.expect("only a warning").warnings.is_empty(), admitted, "{spec}");
        }
    }
}
