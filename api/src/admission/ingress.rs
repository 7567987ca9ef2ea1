//! The admission plug-in of Rutter's ingress controller, which Kubernetes does not have. It warns
//! of annotations that are not applied, limits the size of an Ingress, and protects the ConfigMaps
//! that control the proxy.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::authorization::AuthorizationAttributes;
use crate::kinds::networking::ingress::annotations::Guards;
use crate::kinds::networking::ingress::class::ServedClasses;
use crate::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use crate::parts::{self, INGRESS_IMAGE, INGRESS_PATHS_MAX, Part};
use crate::status::Status;
use crate::typed::core_v1::{ConfigMap, Pod};
use crate::typed::networking_v1::Ingress;
use serde_json::Value;

pub const PLUGIN: Plugin = Plugin { name: "RutterIngress", admit: None, validate: Some(validate) };

/// The default of [`INGRESS_PATHS_MAX`].
const PATHS_MAX: usize = 1_000;

fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    if !matches!(request.operation, Operation::Create | Operation::Update) {
        Ok(())
    } else if request.is_for(Ingress::RESOURCE) {
        validate_ingress(request, Ingress::new(object), response)
    } else if request.is_for(ConfigMap::RESOURCE) && request.namespace == PROXY_NAMESPACE {
        validate_config_map(request, ConfigMap::new(object))
    } else {
        Ok(())
    }
}

fn validate_ingress(
    request: &AdmissionRequest<'_>,
    ingress: Ingress<'_>,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    let classes = ServedClasses::of(request.cluster);
    if !classes.serves(ingress) {
        return Ok(());
    }
    response.warnings.extend(Guards::of(ingress).warnings.into_iter().map(|(_, message)| message));

    let key = parts::key();
    let settings = request.cluster.get(&key.resource, &key.namespace, &key.name);
    let settings = settings.map(|settings| settings.value()).unwrap_or_default();
    let setting = ConfigMap::new(&settings).data().get(INGRESS_PATHS_MAX);
    let limit = setting.and_then(|text| text.parse().ok()).unwrap_or(PATHS_MAX);
    // An Ingress that is already served keeps its size.
    let before = request.old.map(Ingress::new).filter(|old| classes.serves(*old)).map_or(0, size);
    let size = size(ingress);
    if size <= limit.max(before) {
        return Ok(());
    }
    let detail = format!(
        "the Ingress has {size} paths or hosts, and the limit is {limit}: split it, or raise \
         {INGRESS_PATHS_MAX} in the ConfigMap kube-system/parts"
    );
    Err(request.forbidden(ingress.json(), &detail))
}

/// The number of paths or of certificate hosts, whichever is larger. A rule counts at least once.
fn size(ingress: Ingress<'_>) -> usize {
    let paths = ingress.spec().rules().iter().map(|rule| rule.http().paths().len().max(1));
    let hosts = ingress.spec().tls().iter().map(|tls| tls.hosts().len().max(1));
    paths.sum::<usize>().max(hosts.sum())
}

/// The proxy reads the private keys of all Ingresses. A user who may create pods in its namespace
/// can read them anyway, with its ServiceAccount.
fn validate_config_map(request: &AdmissionRequest<'_>, new: ConfigMap<'_>) -> Result<(), Status> {
    let old = ConfigMap::new(request.old.unwrap_or(&Value::Null));
    let changed = |key| new.data().get(key).filter(|value| old.data().get(key) != Some(*value));
    let program = Part::Ingress.name();
    let is_parts = request.name == &*parts::key().name;
    let action = if is_parts && changed(INGRESS_IMAGE).is_some() {
        format!("data[{INGRESS_IMAGE}] chooses the image")
    } else if is_parts
        && changed(program).is_some_and(|name| Part::Ingress.alternatives().contains(&name))
    {
        format!("data[{program}] chooses the image")
    } else if request.name == PROXY_NAME && new.data().json() != old.data().json() {
        "this ConfigMap has the routes".to_owned()
    } else {
        return Ok(());
    };

    let create_pods = AuthorizationAttributes {
        verb: "create",
        resource: Pod::RESOURCE,
        namespace: PROXY_NAMESPACE,
        ..AuthorizationAttributes::default()
    };
    if (request.may)(&create_pods) {
        return Ok(());
    }
    let detail = format!(
        "{action} of the ingress proxy, which reads the private keys of all Ingresses: this change \
         needs the permission to create pods in the namespace {PROXY_NAMESPACE}"
    );
    Err(request.forbidden(new.json(), &detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::fake_cluster::{FakeCluster, kind};
    use crate::kinds::networking::ingress::class;
    use crate::typed::networking_v1::IngressClass;
    use crate::user::UserInfo;
    use model::revision::Millis;
    use serde_json::json;

    fn cluster() -> FakeCluster {
        let own = json!({"metadata": {"name": "own"}, "spec": {"controller": class::CONTROLLER}});
        FakeCluster::default().with(IngressClass::RESOURCE, &own)
    }

    fn ingress(class: &str, paths: usize) -> Value {
        json!({
            "metadata": {"name": "web", "annotations": {"haproxy.org/auth-type": "basic-auth"}},
            "spec": {
                "ingressClassName": class,
                "rules": [{"http": {"paths": vec![json!({}); paths]}}],
            },
        })
    }

    #[test]
    fn a_guard_gets_a_warning_only_if_rutter_serves_the_ingress() {
        let warnings = |class| {
            let response = cluster().create(&[&PLUGIN], Ingress::RESOURCE, &mut ingress(class, 1));
            response.expect("it is accepted").warnings.concat()
        };
        assert!(warnings("own").starts_with("Requests get 503, because the annotation haproxy"));
        assert_eq!(warnings("other"), "");
    }

    #[test]
    fn an_ingress_cannot_grow_beyond_the_limit_of_paths() {
        let write = |cluster: &FakeCluster, old: Option<Value>, mut new: Value| {
            cluster.admit_and_validate(&[&PLUGIN], Ingress::RESOURCE, "", old.as_ref(), &mut new)
        };
        let cluster = cluster();
        let large = ingress("own", PATHS_MAX + 1);
        let refusal = write(&cluster, None, large.clone()).expect_err("it is too large");
        assert!(refusal.message.contains(INGRESS_PATHS_MAX));
        assert!(write(&cluster, Some(ingress("other", PATHS_MAX + 1)), large.clone()).is_err());
        assert!(write(&cluster, Some(large.clone()), large.clone()).is_ok());
        assert!(write(&cluster, None, ingress("other", PATHS_MAX + 1)).is_ok());

        let mut settings = parts::initial();
        settings["data"][INGRESS_PATHS_MAX] = "2000".into();
        assert!(write(&cluster.with(ConfigMap::RESOURCE, &settings), None, large).is_ok());
    }

    #[test]
    fn choosing_the_image_of_the_proxy_needs_the_permission_to_create_pods() {
        let old = json!({"data": {"ingress": "nginx", INGRESS_IMAGE: "old"}});
        for (name, data, needs_permission) in [
            ("parts", json!({"ingress": "nginx", INGRESS_IMAGE: "new"}), true),
            ("parts", json!({"ingress": "off", INGRESS_IMAGE: "new"}), true),
            ("parts", json!({"ingress": "haproxy"}), true),
            (PROXY_NAME, json!({"table.json": "{}"}), true),
            ("parts", json!({"ingress": "nginx", INGRESS_IMAGE: "old", "dns": "off"}), false),
            ("parts", json!({"ingress": "builtin"}), false),
            ("other", json!({INGRESS_IMAGE: "new"}), false),
        ] {
            for permitted in ["pods", "configmaps"] {
                let request = AdmissionRequest {
                    operation: Operation::Update,
                    kind: kind(ConfigMap::RESOURCE),
                    subresource: "",
                    namespace: PROXY_NAMESPACE,
                    name,
                    user: &UserInfo::new("bob", &[]),
                    from_loopback: false,
                    now: Millis(0),
                    dry_run: false,
                    old: Some(&old),
                    cluster: &FakeCluster::default(),
                    may: &|action| {
                        (action.resource, action.namespace) == (permitted, "kube-system")
                    },
                };
                let result = validate(&request, &json!({"data": data}), &mut Default::default());
                assert_eq!(result.is_err(), needs_permission && permitted != "pods", "{data}");
            }
        }
    }
}
