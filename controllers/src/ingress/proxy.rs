//! The proxy's Deployment and Service. Users may edit both: only another program or image replaces
//! the containers.
//!
//! The pod meets the Pod Security Standard `restricted`. An init container adds `rutter` to another
//! program's image. The private keys are in an `emptyDir` of their own, which is in memory unless
//! nodes may save Secrets.
use super::replicas;
use super::selector::{is_pod, labels};
use crate::cloud::drain::SAFE_TO_EVICT;
use crate::framework::fields;
use crate::framework::objects::{admit, or_warning};
use crate::framework::writes::{begin_deletion, create, replace};
use crate::service_load_balancer::NO_ENDPOINT;
use api::admission::request::{AdmissionRequest, Operation};
use api::cluster_network::ClusterNetwork;
use api::format::shell::Command;
use api::kinds::core::service;
use api::kinds::networking::ingress::route_table::{
    HTTP_PORT, HTTPS_PORT, IPV6_VARIABLE, KEYS_DIR, PROXY_NAME, PROXY_NAMESPACE, STATE_DIR,
    TABLE_VERSION,
};
use api::parts::{self, Choice, Part};
use api::typed::ConditionStatus;
use api::typed::apps_v1::Deployment;
use api::typed::core_v1::{
    ConfigMap, Container, Event, LoadBalancerIngress, Pod, PodSpec, PodStatus, Service,
};
use api::unstructured::bump_generation;
use api::user::UserInfo;
use model::command::Write;
use model::ip_family::IpFamilies;
use model::object::Object;
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;

const PORT_UNAVAILABLE: &str = "PortUnavailable";
const BUILTIN_IMAGE: &str = "rutter.dev/hello";
/// The annotation with the program and the image from which the containers were generated.
const GENERATED_FOR: &str = "rutter.dev/ingress-proxy";
/// The annotation of the pods with the version of the table. A new version replaces them, because a
/// running pod keeps its program through an upgrade.
const TABLE_VERSION_ANNOTATION: &str = "rutter.dev/ingress-table";
/// The annotation that says if the volume [`KEYS_VOLUME`] was generated for `memory` or `disk`.
const KEYS_IN: &str = "rutter.dev/ingress-keys";
const KEYS_VOLUME: &str = "keys";
/// The conventional user and group of images that run without root.
const USER: u32 = 65_532;
/// Where in their ranges the search for a cluster IP and node ports starts. The first node port is
/// 32080 if it is free.
const ALLOCATION_OFFSET: u64 = 2_080;

/// Returns the writes that create or update the proxy. Users may edit its objects, so an existing
/// Service stays as it is, and an existing Deployment changes as little as possible.
///
/// # Errors
/// If admission rejects an object, if an object cannot be stored, or if no address or node port is
/// free.
pub(super) fn run(context: Context<'_>, program: &str, image: &str) -> Result<Vec<Write>, String> {
    let view = context.view;
    let has_service = view.get(Service::RESOURCE, PROXY_NAMESPACE, PROXY_NAME).is_some();
    let mut writes = if has_service { Vec::new() } else { create_service(context)? };

    // Annotations say whether the Deployment is current. A comparison of its spec would take
    // the edits of users for differences.
    let generated_for = format!("{program} {image}");
    let mut existing = view
        .get(Deployment::RESOURCE, PROXY_NAMESPACE, PROXY_NAME)
        .map(|object| (object, object.value()));
    let is_scaled = existing.as_mut().is_some_and(|(_, value)| replicas::update(view, value));
    let stored = Deployment::new(existing.as_ref().map_or(&Value::Null, |(_, value)| value));
    let same_program = stored.metadata().annotations().get(GENERATED_FOR) == Some(&*generated_for);
    let version = TABLE_VERSION.to_string();
    let pod_annotations = stored.spec().template().metadata().annotations();
    let saves_keys = Part::StateFile.choice(view.get_key(&parts::key())).saves_secrets();
    let (keys_in, keys_source) =
        if saves_keys { ("disk", json!({})) } else { ("memory", json!({"medium": "Memory"})) };
    let same_keys = stored.metadata().annotations().get(KEYS_IN) == Some(keys_in);
    let same_version = pod_annotations.get(TABLE_VERSION_ANNOTATION) == Some(&*version);
    if same_program && same_keys && same_version && !is_scaled {
        return Ok(writes);
    }

    // The whole Deployment is built also for an update, so that its containers get their defaults.
    let mut desired = json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {
            "name": PROXY_NAME, "namespace": PROXY_NAMESPACE, "labels": labels(), "generation": 1,
            "annotations": {GENERATED_FOR: generated_for, KEYS_IN: keys_in},
        },
        "spec": {
            "selector": {"matchLabels": labels()},
            "template": {
                "metadata": {
                    "labels": labels(),
                    "annotations": {TABLE_VERSION_ANNOTATION: version, SAFE_TO_EVICT: "true"},
                },
                "spec": pod_spec(program, image, ClusterNetwork::read(view).families()),
            },
        },
        "status": {},
    });
    set_keys_volume(&mut desired, &keys_source);
    replicas::update(view, &mut desired);
    admit(context, Deployment::RESOURCE, PROXY_NAME, &mut desired)?;

    let write = match existing {
        None => create(Deployment::RESOURCE, &desired).map(Some),
        Some((object, mut value)) => {
            let template = Deployment::FIELD.spec().template();
            if !same_program {
                fields::copy(template.spec().containers(), &desired, &mut value);
                fields::copy(template.spec().init_containers(), &desired, &mut value);
            }
            if !same_program || !same_keys {
                set_keys_volume(&mut value, &keys_source);
                Deployment::FIELD.metadata().annotations().insert(&mut value, KEYS_IN, keys_in);
            }

            // A new version changes the template, and so replaces the pods. A running pod would
            // keep the program from before the upgrade.
            template.metadata().annotations().insert(&mut value, TABLE_VERSION_ANNOTATION, version);
            Deployment::FIELD.metadata().annotations().insert(
                &mut value,
                GENERATED_FOR,
                generated_for,
            );
            bump_generation(&mut value);
            replace(object, &value)
        }
    };
    writes.extend(write.map_err(|error| error.to_string())?);
    Ok(writes)
}

/// Gives the proxy's container the `emptyDir` for private keys, and keeps all other edits.
fn set_keys_volume(deployment: &mut Value, empty_dir: &Value) {
    let field = Deployment::FIELD.spec().template().spec();
    let spec = Deployment::new(deployment).spec().template().spec();
    let others = spec.volumes().iter().filter(|volume| volume.name() != KEYS_VOLUME);
    let mut volumes: Vec<Value> = others.map(|volume| volume.json().clone()).collect();
    volumes.push(json!({"name": KEYS_VOLUME, "emptyDir": empty_dir}));

    let mut containers = spec.containers().as_slice().to_vec();
    for container in &mut containers {
        let typed = Container::new(container);
        let is_mounted = typed.volume_mounts().iter().any(|mount| mount.name() == KEYS_VOLUME);
        if typed.name() == "proxy" && !is_mounted {
            let mount = json!({"name": KEYS_VOLUME, "mountPath": KEYS_DIR});
            Container::FIELD.volume_mounts().push(container, mount);
        }
    }
    field.volumes().set(deployment, volumes);
    field.containers().set(deployment, containers);
}

/// Returns the writes that delete the proxy.
pub(super) fn stop(Context { view, now, .. }: Context<'_>) -> Vec<Write> {
    let objects = [Deployment::RESOURCE, Service::RESOURCE]
        .into_iter()
        .filter_map(|resource| view.get(resource, PROXY_NAMESPACE, PROXY_NAME));
    objects.filter_map(|object| or_warning(view, now, begin_deletion(object, "", now))).collect()
}

/// Returns the load balancer addresses of the proxy's Service, in the form of an Ingress's status.
pub(super) fn addresses(view: &View) -> Vec<Value> {
    let service = view
        .get(Service::RESOURCE, PROXY_NAMESPACE, PROXY_NAME)
        .map(|service| service.value())
        .unwrap_or_default();
    let mut addresses =
        Service::new(&service).status().load_balancer().ingress().as_slice().to_vec();
    for address in &mut addresses {
        LoadBalancerIngress::FIELD.ip_mode().remove(address);
    }
    addresses
}

/// Returns the reasons and messages of the proxy's problems. Users look for them on their Ingress.
pub(super) fn problems(view: &View) -> Vec<(&'static str, String)> {
    let problems = [
        ("NoAddress", missing_address(view)),
        (PORT_UNAVAILABLE, closed_port(view)),
        ("ProxyNotStarted", failing_pod(view)),
    ];
    problems.into_iter().filter_map(|(reason, message)| Some((reason, message?))).collect()
}

/// Whether the Event says that a port of the proxy's Service is not available.
pub(super) fn is_port_event(event: &Object) -> bool {
    &*event.key.namespace == PROXY_NAMESPACE
        && event.facet.field("involvedObject.name") == Some(PROXY_NAME)
        && event.facet.field("reason") == Some(PORT_UNAVAILABLE)
}

/// Repeats a node's report that it cannot open a port, and names the node ports.
fn closed_port(view: &View) -> Option<String> {
    let service = view.get(Service::RESOURCE, PROXY_NAMESPACE, PROXY_NAME)?;
    let uid = service.uid.to_string();
    let service = service.value();
    let events =
        view.list(Event::RESOURCE, Some(PROXY_NAMESPACE)).filter(|event| is_port_event(event));
    let mut events = events
        .filter(|event| event.facet.field("involvedObject.uid") == Some(&uid))
        .map(|event| event.value());
    // The load balancer's own Events belong to `missing_address`.
    let event = events.find(|event| !Event::new(event).source().host().is_empty())?;
    let node_ports = Service::new(&service)
        .spec()
        .ports()
        .iter()
        .map(|port| format!("{} for {}", json!(port.node_port()), json!(port.port())));
    let report = Event::new(&event).message();
    let node_ports = Vec::from_iter(node_ports).join(", ");
    Some(format!(
        "The proxy's Service got this report: {report}. Its node ports also reach the proxy: \
         {node_ports}"
    ))
}

/// Returns a message about the first pod of the proxy that cannot start.
fn failing_pod(view: &View) -> Option<String> {
    let mut pods = view.list(Pod::RESOURCE, Some(PROXY_NAMESPACE));
    let pod = pods.find(|pod| is_pod(pod) && pod.facet.deleting.is_none() && cannot_start(pod))?;
    let describe = Command::new("kubectl").namespace(PROXY_NAMESPACE).flags(&["describe", "pod"]);
    Some(format!(
        "A pod of the proxy cannot start: `{}` says why. The key ingress-image of the ConfigMap \
         kube-system/parts selects its image",
        describe.word(&pod.key.name)
    ))
}

/// Whether a container waits for another reason than the usual steps of a start.
fn cannot_start(pod: &Object) -> bool {
    let status = Pod::FIELD.status().decode(pod);
    let status = PodStatus::new(&status);
    let containers = status.init_container_statuses().iter().chain(status.container_statuses());
    containers
        .map(|container| container.state().waiting().reason())
        .any(|reason| !matches!(reason, "" | "ContainerCreating" | "PodInitializing"))
}

/// Returns the load balancer's reason why the proxy's Service has no address, such as a port that
/// is taken.
fn missing_address(view: &View) -> Option<String> {
    let service = view.get(Service::RESOURCE, PROXY_NAMESPACE, PROXY_NAME)?.value();
    let status = Service::new(&service).status();
    let reason = match Part::LoadBalancer.choice(view.get_key(&parts::key())) {
        Choice::Off => {
            "load-balancer is off in the ConfigMap kube-system/parts; turn it on, or use the node \
             ports"
        }
        _ => status
            .conditions()
            .iter()
            .filter(|condition| condition.status() == ConditionStatus::False)
            // That lasts a moment at each start, and `failing_pod` reports a longer one.
            .find(|condition| condition.reason() != NO_ENDPOINT)?
            .message(),
    };
    let pending = status.load_balancer().ingress().is_empty();
    pending.then(|| format!("Service {PROXY_NAMESPACE}/{PROXY_NAME} has no address: {reason}"))
}

/// Returns the proxy's program and image, or `None` if ingress is off or left to another
/// controller.
pub(super) fn chosen(view: &View) -> Option<(&'static str, String)> {
    let parts = view.get_key(&parts::key()).map(|parts| parts.value()).unwrap_or_default();
    let (program, image) = match Part::Ingress.choice_in(&parts) {
        Choice::Named(name) if name == "haproxy" => ("haproxy", "docker.io/library/haproxy:2.6"),
        Choice::Named(name) if name == "nginx" => ("nginx", "docker.io/library/nginx:stable"),
        Choice::Builtin => ("builtin", BUILTIN_IMAGE),
        Choice::Named(_) | Choice::Off => return None,
    };
    let chosen = ConfigMap::new(&parts)
        .data()
        .get(parts::INGRESS_IMAGE)
        .map(str::trim)
        .filter(|image| !image.is_empty());
    Some((program, chosen.unwrap_or(image).to_owned()))
}

/// Builds the spec of the proxy's pod, which meets the Pod Security Standard `restricted`. Its
/// container always runs `rutter ingress`, which configures `program`.
fn pod_spec(program: &str, image: &str, families: IpFamilies) -> Value {
    let mut spec = json!({
        "serviceAccountName": PROXY_NAME, "enableServiceLinks": false,
        "priorityClassName": "system-cluster-critical",
        "volumes": [{"name": "state", "emptyDir": {}}],
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    });

    let mut proxy = container("proxy", image, &["/rutter"]);
    if image != BUILTIN_IMAGE {
        // Another image, such as HAProxy's, lacks `rutter`, so an init container copies it into the
        // shared volume. The binary brings its own loader and libraries, so it runs in any image.
        let copy = format!("{STATE_DIR}/program");
        let install =
            container("install", BUILTIN_IMAGE, &["/rutter", "ingress", "--install", &copy]);
        PodSpec::FIELD.init_containers().push(&mut spec, install);
        let command = json!([
            format!("{copy}/loader"),
            "--library-path",
            format!("{copy}/lib"),
            format!("{copy}/rutter")
        ]);
        Container::FIELD.command().set(&mut proxy, command);
    }

    let ports = json!([
        {"name": "http", "containerPort": HTTP_PORT},
        {"name": "https", "containerPort": HTTPS_PORT},
    ]);

    // The proxy listens only when it has a configuration, so an open port shows that it can serve.
    let probe = json!({
        "tcpSocket": {"port": "http"},
        "initialDelaySeconds": 1, "periodSeconds": 1, "failureThreshold": 300,
    });
    Container::FIELD.args().set(&mut proxy, ["ingress", "--with", program]);
    if families.has_ipv6() {
        Container::FIELD.env().push(&mut proxy, json!({"name": IPV6_VARIABLE, "value": "true"}));
    }
    Container::FIELD.ports().set(&mut proxy, ports);
    Container::FIELD.startup_probe().set(&mut proxy, probe);
    PodSpec::FIELD.containers().push(&mut spec, proxy);
    spec
}

/// Builds a container without privileges, with a read-only root and the volume `state`.
fn container(name: &str, image: &str, command: &[&str]) -> Value {
    json!({"name": name, "image": image, "imagePullPolicy": "IfNotPresent", "command": command,
        "volumeMounts": [{"name": "state", "mountPath": STATE_DIR}],
        "resources": {"requests": {"cpu": "100m", "memory": "32Mi"}},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]}}})
}

/// Creates the proxy's Service with the records of its cluster IP and node ports. The traffic
/// policy `Local` preserves the addresses of clients.
fn create_service(context: Context<'_>) -> Result<Vec<Write>, String> {
    let Context { view, now, .. } = context;
    let port = |name: &str, port: u16| json!({"name": name, "port": port, "targetPort": name});
    let mut value = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": PROXY_NAME, "namespace": PROXY_NAMESPACE, "labels": labels()},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "selector": labels(),
            "ports": [port("http", 80), port("https", 443)]},
        "status": {"loadBalancer": {}}});
    if ClusterNetwork::read(view).families().secondary().is_some() {
        Service::FIELD.spec().ip_family_policy().set(&mut value, "PreferDualStack");
    }
    admit(context, Service::RESOURCE, PROXY_NAME, &mut value)?;

    // This write does not pass the API server, so the allocator is called here. It gets a fixed
    // offset, because a controller has no random numbers.
    let request = AdmissionRequest {
        operation: Operation::Create,
        kind: api::kinds::builtin()
            .iter()
            .find(|kind| &*kind.resource == Service::RESOURCE)
            .expect("Service is built in"),
        subresource: "",
        namespace: PROXY_NAMESPACE,
        name: PROXY_NAME,
        user: &UserInfo::cluster(),
        from_loopback: false,
        now,
        dry_run: false,
        old: None,
        cluster: view,
        may: &|_| true,
    };
    let allocate = service::STRATEGY.allocate.expect("Services have an allocator");
    let allocations = allocate(&request, &mut value, || ALLOCATION_OFFSET)
        .map_err(|status| status.message.clone())?;
    let records =
        allocations.iter().map(|allocation| create(&allocation.key.resource, &allocation.object));
    records
        .chain([create(Service::RESOURCE, &value)])
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())
}
