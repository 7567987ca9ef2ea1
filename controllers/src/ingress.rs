//! Serves the Ingresses of Rutter's class: writes their routing table and their status, and runs
//! the proxy.
//!
//! The proxy, its permissions and the table exist only while such an Ingress exists.
mod permissions;
mod proxy;
mod table;

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::{EncodeError, or_warning};
use crate::framework::writes::{batch, begin_deletion, create, replace};
use api::event_recorder::KubernetesEvent;
use api::kinds::networking::ingress::route_table::{
    PROXY_NAME, PROXY_NAMESPACE, RouteTable, TABLE_KEY,
};
use api::parts;
use api::typed::core_v1::{ConfigMap, Event, Namespace, Pod, Secret, Service};
use api::typed::networking_v1::{Ingress, IngressClass};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;
use table::{ServedIngress, TableBuilder};

const CLASS: &str = "rutter";
/// The `spec.controller` of the classes that this controller serves.
const CLASS_CONTROLLER: &str = "rutter.dev/ingress";
const DEFAULT_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";

/// There is one key, because Ingresses compete for hosts and paths.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "ingress", keys, all, decide: |context, key| Ok(decide(context, key)) };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    let has_ingresses = |namespace: &str| view.count(Ingress::RESOURCE, Some(namespace)) > 0;
    let affected = match &*key.resource {
        Ingress::RESOURCE | IngressClass::RESOURCE => true,
        Service::RESOURCE | Secret::RESOURCE => has_ingresses(&key.namespace),
        Namespace::RESOURCE => &*key.name == PROXY_NAMESPACE || has_ingresses(&key.name),
        Pod::RESOURCE => proxy::is_pod(&event.object),
        Event::RESOURCE => proxy::is_port_event(&event.object),
        _ => parts::is_key(key),
    };
    if affected || matches!(&*key.name, PROXY_NAME | permissions::TLS_ROLE) {
        all(view)
    } else {
        Vec::new()
    }
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(IngressClass::RESOURCE, "", CLASS)]
}

fn decide(context: Context<'_>, _key: &Key) -> Decision {
    let Context { view, now, .. } = context;
    if !is_active(view, PROXY_NAMESPACE) {
        return Decision::idle();
    }
    let chosen = proxy::chosen(view);
    let enabled = chosen.is_some();
    if let Some(write) = or_warning(view, now, reconcile_class(context, enabled)) {
        return Decision::one(vec![write], "");
    }
    let mut ingresses = if enabled { served_ingresses(view) } else { Vec::new() };
    let mut table = TableBuilder::build(view, &mut ingresses);
    let (needed, addresses) = (!table.ingresses.is_empty(), proxy::addresses(view));
    let cleared = clear_addresses(view, &mut table, &addresses);
    if !needed && !cleared.is_empty() {
        // The table and the Service must stay until this has succeeded.
        return Decision::one(cleared, "the Ingress is no longer served");
    }
    let mut decision = Decision::one(cleared, "the Ingress is no longer served");
    for writes in permissions::for_secrets(view, &table) {
        decision.push(writes, "the proxy may read only the Secrets that Ingresses name");
    }
    let config_map = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "data": {TABLE_KEY: json!(table).to_string()},
    });
    let mut writes = permissions::for_table(view, needed);
    writes.extend(permissions::ensure(
        view,
        (ConfigMap::RESOURCE, PROXY_NAMESPACE, PROXY_NAME),
        needed.then_some(config_map),
    ));
    let proxy = match chosen.filter(|_| needed) {
        Some((program, image)) => proxy::run(context, program, &image),
        None => Ok(proxy::stop(context)),
    };
    match proxy {
        Ok(proxy) => writes.extend(proxy),
        Err(error) => ingresses[0]
            .warn("ProxyNotCreated", format!("Cannot create the ingress proxy: {error}")),
    }
    // This is one command, because a pod that outlived its ServiceAccount would keep an invalid
    // token.
    decision.push(writes, "");
    for (reason, message) in proxy::problems(view) {
        for ingress in &mut ingresses {
            ingress.warn(reason, message.clone());
        }
    }
    let listed = ingresses.iter().filter(|ingress| table.ingresses.contains_key(&ingress.name()));
    let mut statuses = listed.filter_map(|ingress| {
        or_warning(view, now, set_addresses(ingress.object, &ingress.value, &addresses))
    });
    decision.push(batch(&mut statuses), "");
    if enabled {
        ingresses.extend(ingresses_without_class(view));
    }
    for ingress in &ingresses {
        let component = "ingress-controller";
        let warnings = ingress.warnings.iter();
        let warnings = warnings.map(|(reason, message)| KubernetesEvent {
            component,
            warning: true,
            reason,
            message,
        });
        let new = warnings.filter(|event| view.get_key(&event.key(&ingress.value)).is_none());
        decision.push(
            new.filter_map(|event| events::write(view, &ingress.value, event, now)).collect(),
            "",
        );
    }
    decision
}

fn is_active(view: &View, namespace: &str) -> bool {
    view.get(Namespace::RESOURCE, "", namespace)
        .is_some_and(|namespace| namespace.facet.deleting.is_none())
}

fn is_own_class(class: IngressClass<'_>) -> bool {
    class.spec().controller() == CLASS_CONTROLLER
}

fn is_default_class(class: IngressClass<'_>) -> bool {
    class.metadata().annotations().get(DEFAULT_CLASS) == Some("true")
}

/// Creates or deletes the class. It becomes the default unless another class is, and users may
/// change that.
fn reconcile_class(
    Context { view, now, .. }: Context<'_>,
    enabled: bool,
) -> Result<Option<Write>, EncodeError> {
    Ok(match view.get(IngressClass::RESOURCE, "", CLASS) {
        Some(class) if !enabled && is_own_class(IngressClass::new(&class.value())) => {
            begin_deletion(class, "", now)?
        }
        None if enabled => {
            let default = !view
                .list(IngressClass::RESOURCE, None)
                .any(|class| is_default_class(IngressClass::new(&class.value())));
            let class = json!({
                "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
                "metadata": {
                    "name": CLASS, "generation": 1,
                    "annotations": {DEFAULT_CLASS: default.to_string()},
                },
                "spec": {"controller": CLASS_CONTROLLER},
            });
            Some(create(IngressClass::RESOURCE, &class)?)
        }
        _ => None,
    })
}

/// Returns the Ingresses of this controller's classes, oldest first. One without a class belongs to
/// the default class.
fn served_ingresses(view: &View) -> Vec<ServedIngress<'_>> {
    let classes: Vec<Value> =
        view.list(IngressClass::RESOURCE, None).map(|class| class.value()).collect();
    let own = || classes.iter().map(IngressClass::new).filter(|class| is_own_class(*class));
    let is_served = |ingress: &Value| {
        let legacy =
            || Ingress::new(ingress).metadata().annotations().get("kubernetes.io/ingress.class");
        let class = Ingress::FIELD.spec().ingress_class_name().json(ingress).as_str();
        match class.or_else(legacy).unwrap_or("") {
            "" => own().any(is_default_class),
            name => own().any(|class| class.metadata().name() == name),
        }
    };
    let live = view
        .list(Ingress::RESOURCE, None)
        .filter(|one| one.facet.deleting.is_none() && is_active(view, &one.key.namespace));
    let mut served: Vec<_> =
        live.map(|one| ServedIngress::new(one)).filter(|one| is_served(&one.value)).collect();
    served.sort_by_key(|ingress| ingress.object.created);
    served
}

/// Returns the Ingresses that name a missing class, each with its warning.
fn ingresses_without_class(view: &View) -> impl Iterator<Item = ServedIngress<'_>> {
    view.list(Ingress::RESOURCE, None).filter_map(|object| {
        let class = Ingress::FIELD.spec().ingress_class_name().decode(object);
        let class =
            class.as_str().filter(|class| view.get(IngressClass::RESOURCE, "", class).is_none())?;
        let message = format!(
            "The IngressClass {class} does not exist: install its controller, or set \
             ingressClassName to {CLASS}"
        );
        let mut ingress = ServedIngress::new(object);
        ingress.warn("ClassNotFound", message);
        Some(ingress)
    })
}

/// Removes the proxy's addresses from the Ingresses that are in the stored table but not in
/// `table`. These stay listed in `table` until that has succeeded.
fn clear_addresses(view: &View, table: &mut RouteTable, addresses: &[Value]) -> Vec<Write> {
    let stored = view
        .get(ConfigMap::RESOURCE, PROXY_NAMESPACE, PROXY_NAME)
        .map(|stored| stored.value())
        .unwrap_or_default();
    let stored = ConfigMap::new(&stored).data().get(TABLE_KEY).unwrap_or("");
    let stored: RouteTable = serde_json::from_str(stored).unwrap_or_default();
    let mut writes = Vec::new();
    for (name, uid) in stored.ingresses {
        let removed = name.split_once('/').filter(|_| !table.ingresses.contains_key(&name));
        let Some(ingress) =
            removed.and_then(|(namespace, name)| view.get(Ingress::RESOURCE, namespace, name))
        else {
            continue;
        };
        let value = ingress.value();
        if Ingress::new(&value).status().load_balancer().ingress().as_slice() == addresses
            && let Some(write) = or_warning(view, view.time(), set_addresses(ingress, &value, &[]))
        {
            writes.push(write);
            table.ingresses.insert(name, uid);
        }
    }
    batch(&mut writes.into_iter())
}

fn set_addresses(
    ingress: &Object,
    value: &Value,
    addresses: &[Value],
) -> Result<Option<Write>, EncodeError> {
    if Ingress::new(value).status().load_balancer().ingress().as_slice() == addresses {
        return Ok(None);
    }
    let mut value = value.clone();
    let status = if addresses.is_empty() { json!({}) } else { json!({"ingress": addresses}) };
    Ingress::FIELD.status().load_balancer().set(&mut value, status);
    replace(ingress, &value)
}
