//! Tests of reading and writing through typed views.
use super::core_v1::{Pod, Service};
use super::*;
use serde_json::{Value, json};

#[test]
fn missing_fields_and_fields_of_another_type_read_as_empty() {
    for json in [Value::Null, json!(7), json!({"spec": []}), json!({"spec": {"nodeName": 1}})] {
        let pod = Pod::new(&json);
        assert_eq!(pod.spec().node_name(), "");
        assert_eq!(pod.spec().priority(), None);
        assert_eq!(pod.status().phase(), PodPhase::Unset);
        assert_eq!(pod.metadata().deletion_timestamp().millis(), None);
        assert!(pod.spec().containers().is_empty() && pod.metadata().labels().is_empty());
        assert!(pod.spec().affinity().present().is_none());
    }
}

#[test]
fn a_view_reads_lists_maps_enums_and_inlined_messages() {
    let json = json!({
        "metadata": {"labels": {"app": "web"}, "deletionTimestamp": "1970-01-01T00:00:05Z"},
        "spec": {"restartPolicy": "Later", "volumes": [{"configMap": {"name": "settings"}}]},
        "status": {"phase": "Failed", "podIPs": [{"ip": "10.0.0.1"}]},
    });
    let pod = Pod::new(&json);
    assert_eq!(pod.metadata().labels().get("app"), Some("web"));
    assert_eq!(pod.metadata().deletion_timestamp().millis().map(|time| time.0), Some(5_000));
    assert_eq!(pod.spec().restart_policy(), RestartPolicy::Unrecognized);
    assert_eq!(
        pod.spec().volumes().first().map(|volume| volume.config_map().name()),
        Some("settings")
    );
    assert_eq!(
        pod.status().pod_ips().iter().map(|address| address.ip()).collect::<Vec<_>>(),
        ["10.0.0.1"]
    );
    assert!(pod.status().phase().is_terminal());
}

#[test]
fn writing_a_field_creates_its_parents_and_removing_does_not() {
    let mut json = json!({});
    Service::FIELD.status().load_balancer().ingress().remove(&mut json);
    Service::FIELD.metadata().labels().remove_key(&mut json, "app");
    assert_eq!(json, json!({}));

    Service::FIELD.spec().r#type().set(&mut json, ServiceType::ClusterIP);
    Service::FIELD.spec().cluster_ips().push(&mut json, "10.96.0.2");
    Service::FIELD.metadata().labels().insert(&mut json, "a/b", "c");
    let spec = json!({"type": "ClusterIP", "clusterIPs": ["10.96.0.2"]});
    assert_eq!(json, json!({"metadata": {"labels": {"a/b": "c"}}, "spec": spec}));
}

#[test]
fn the_longest_path_fits() {
    let pod = batch_v1::CronJob::FIELD.spec().job_template().spec().template().spec();
    let affinity = pod.affinity().node_affinity();
    let terms =
        affinity.required_during_scheduling_ignored_during_execution().node_selector_terms();
    assert_eq!(terms.len(), 9);
}

#[test]
fn a_kinds_names_are_those_of_the_table_of_kinds() {
    use autoscaling_v2::HorizontalPodAutoscaler as Autoscaler;
    for (kind, resource) in [(Pod::KIND, Pod::RESOURCE), (Autoscaler::KIND, Autoscaler::RESOURCE)] {
        assert!(
            crate::kinds::builtin()
                .iter()
                .any(|one| &*one.kind == kind && &*one.resource == resource)
        );
    }
}
