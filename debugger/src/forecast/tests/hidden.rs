//! A caller who may only read gets the same answer, whatever the hidden objects are like.
use super::*;

/// May read the resources of `default`, except these.
struct Reader(&'static [&'static str]);

impl ReadAccess for Reader {
    fn may_read(&self, object: &Object) -> bool {
        let key = &object.key;
        [&*key.namespace, &*key.name].contains(&"default") && !self.0.contains(&&*key.resource)
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(object.clone())
    }
}

fn answer(cluster: &TestCluster, reader: &Reader, spec: &ForecastSpec) -> Forecast {
    let request = Request { may_create_pods: false, ..request(spec, Vec::new()) };
    let answer = forecast(cluster.past_for(reader), request).expect("it is answered");
    Forecast { revision: Default::default(), ..answer }
}

#[test]
fn hidden_nodes_pods_quotas_and_volumes_do_not_change_an_answer() {
    let reader = Reader(&["resourcequotas"]);
    let specs = [scale("deploy/web", 20), ForecastSpec::Delete("pvc/data-db-0".into())];
    let mut cluster = cluster();
    let before = specs.each_ref().map(|spec| answer(&cluster, &reader, spec));
    assert_eq!(
        before[0].sentences[1..],
        [
            "  deployment/web: 15 pods would start on some node; 20 would be ready instead of 5",
            "Not known: whether new pods fit, and what DaemonSets do: you may not read all nodes \
             and pods.",
        ]
    );
    assert!(before[1].new_problems[0].contains("unless its volume"), "{:?}", before[1]);

    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"},
        "spec": {"hard": {"pods": "8"}},
    });
    let neighbour = requesting(objects::deployment("hidden", "large", 2), "3");
    for object in [quota, objects::node("n3"), objects::namespace("hidden"), neighbour] {
        cluster.apply("root", "kubectl", object);
        cluster.settle();
    }
    let volume = cluster.view().list(PersistentVolume::RESOURCE, None).next().expect("a volume");
    let mut retained = volume.value();
    retained["spec"]["persistentVolumeReclaimPolicy"] = "Retain".into();
    let write = suppose_replaced(volume, &retained).expect("the volume fits");
    cluster.write("root", "kubectl", Vec::from_iter(write));
    cluster.settle();
    assert_eq!(specs.each_ref().map(|spec| answer(&cluster, &reader, spec)), before);
}

#[test]
fn a_readable_quota_still_limits_a_reader() {
    let mut cluster = cluster();
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"},
        "spec": {"hard": {"pods": "8"}},
    });
    cluster.apply("root", "kubectl", quota);
    cluster.settle();
    let text = answer(&cluster, &Reader(&[]), &scale("deploy/web", 20)).sentences.concat();
    assert!(text.contains("exceeded quota: few"), "{text}");
}

#[test]
fn hidden_claims_are_not_named_and_not_denied() {
    let reader = Reader(&[PersistentVolumeClaim::RESOURCE]);
    let spec = ForecastSpec::Delete("namespace/default".into());
    for cluster in [cluster(), TestCluster::new(1)] {
        let text = json!(answer(&cluster, &reader, &spec)).to_string();
        assert!(text.contains("whether data would be lost in claims"), "{text}");
        assert!(!text.contains("data-db-0") && !text.contains("pvc-"), "{text}");
    }
}

#[test]
fn a_template_cannot_probe_the_values_of_a_hidden_class() {
    let mut cluster = cluster();
    let class = json!({
        "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
        "metadata": {"name": "high"}, "value": 777_123,
    });
    cluster.apply("root", "kubectl", class);
    let [wrong, right] = [1, 777_123].map(|priority| {
        let web = cluster.view().get("deployments.apps", "default", "web").expect("it exists");
        let mut probe = web.value();
        probe["spec"]["template"]["spec"]["priorityClassName"] = "high".into();
        probe["spec"]["template"]["spec"]["priority"] = priority.into();
        let writes = Vec::from_iter(replace(web, &probe).expect("it is valid"));
        let spec = ForecastSpec::Apply(vec![probe]);
        let request = Request { may_create_pods: false, ..request(&spec, writes) };
        forecast(cluster.past_for(&Reader(&[])), request).expect("it is answered").sentences
    });
    assert!(wrong == right && wrong.concat().contains("a class or a volume"), "{wrong:?}");
}
