//! Serves the Ingresses of Rutter's class: writes their routing table and their status, and runs
//! the proxy.
//!
//! The proxy, its permissions and the table exist only while such an Ingress exists.
//!
//! Each decision builds the whole table anew. `rules` translates each Ingress by itself, `hosts`
//! decides which namespace may use each host, and `table` merges the rules that are permitted.
//!
//! A *guard* is an annotation that restricts access, for example by a password or an address range.
//! The requests that a guard was meant for must not reach a backend without it. So a route whose
//! guard Rutter cannot apply stays in the table without a backend, and answers 503.
mod backends;
mod hosts;
mod permissions;
mod proxy;
mod replicas;
mod rules;
mod selector;
mod table;

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::{ObjectError, or_warning};
use crate::framework::writes::{batch, begin_deletion, create, replace};
use crate::limits::INGRESS_READ_BYTES;
use api::cluster_network::ClusterNetwork;
use api::event_recorder::KubernetesEvent;
use api::kinds::networking::ingress::annotations::Guards;
use api::kinds::networking::ingress::class::{self, ServedClasses};
use api::kinds::networking::ingress::route_table::{
    HOST_CLAIMS, PROXY_NAME, PROXY_NAMESPACE, RouteTable, TABLE_KEY, TABLE_VERSION,
};
use api::parts;
use api::typed::core_v1::{ConfigMap, Event, Namespace, Node, Pod, Secret, Service};
use api::typed::networking_v1::{Ingress, IngressClass};
use model::command::Write;
use model::decision::Decision;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::watch_event::WatchEvent;
use rules::ServedIngress;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::context::Context;
use store::view::View;

const CLASS: &str = "rutter";

/// There is one key, because Ingresses compete for hosts and paths.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "ingress", keys, all, decide: |context, key| Ok(decide(context, key)) };

/// A step of the migration. A table of version 0 is from before hosts had owners. Returns the
/// commands that record what it serves as claims, so that an upgrade takes no route away. The
/// controller then replaces the table.
pub(crate) fn claim_served_hosts(view: &View) -> Decision {
    let stored = stored_table(view);
    if stored.version >= TABLE_VERSION || proxy::chosen(view).is_none() {
        return Decision::idle();
    }
    table::claim_served_hosts(view, &stored, &mut served_ingresses(view))
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    let has_ingresses = |namespace: &str| view.count(Ingress::RESOURCE, Some(namespace)) > 0;
    let affected = match &*key.resource {
        Ingress::RESOURCE | IngressClass::RESOURCE | HOST_CLAIMS => true,
        Service::RESOURCE | Secret::RESOURCE => has_ingresses(&key.namespace),
        Namespace::RESOURCE => &*key.name == PROXY_NAMESPACE || has_ingresses(&key.name),
        Pod::RESOURCE => selector::is_pod(&event.object),
        Node::RESOURCE => view.count(Ingress::RESOURCE, None) > 0 && replicas::follows(event),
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

/// Reconciles the class, the routing table, the proxy, and the status and Events of each Ingress.
/// These are separate commands, so a conflict on one Ingress does not hold back the table.
fn decide(context: Context<'_>, _key: &Key) -> Decision {
    let Context { view, now, .. } = context;
    // The table and the proxy need their namespace, which may be missing or being deleted.
    if !is_active(view, PROXY_NAMESPACE) {
        return Decision::idle();
    }

    // The class decides which Ingresses are served, so it is written first. That write queues the
    // next decision. `chosen` is the proxy's program and image, or `None` if ingress is off or left
    // to another controller.
    let chosen = proxy::chosen(view);
    let enabled = chosen.is_some();
    if let Some(write) = or_warning(view, now, reconcile_class(context, enabled)) {
        return Decision::one(vec![write], "");
    }

    // Build the table, and the claims that record which namespace owns each host.
    let mut ingresses = if enabled { served_ingresses(view) } else { Vec::new() };
    let stored = stored_table(view);
    let (mut table, claims) = table::build(view, &stored, &mut ingresses);
    table.keep_families(ClusterNetwork::read(view).families());
    // The claims stay while the part is off, so that the hosts have the same owners afterwards.
    let mut decision = if enabled { claims } else { Decision::idle() };

    // An Ingress that has left the table loses the proxy's addresses.
    let needed = !table.ingresses.is_empty();
    let addresses = proxy::addresses(view);
    let cleared = clear_addresses(view, stored, &mut table, &addresses);
    if !needed && !cleared.is_empty() {
        // The table names these Ingresses and the Service has their addresses, so both must stay
        // until this command has succeeded.
        return Decision::one(cleared, "the Ingress is no longer served");
    }
    decision.push(cleared, "the Ingress is no longer served");

    // Write the permissions, the table and the proxy, or delete them if no Ingress needs them.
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
    let proxy = match chosen {
        Some((program, image)) if needed => proxy::run(context, program, &image),
        _ => Ok(proxy::stop(context)),
    };
    match proxy {
        Ok(proxy) => writes.extend(proxy),
        // Only a needed proxy can fail, so there is an Ingress. The oldest gets the Event.
        Err(error) => ingresses[0]
            .warn("ProxyNotCreated", format!("Cannot create the ingress proxy: {error}")),
    }
    // This is one command, because a pod that outlived its ServiceAccount would keep an invalid
    // token.
    decision.push(writes, "");

    // Report last, when all warnings are known. Users look for the proxy's problems on their
    // Ingress.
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
        decision.push(new_events(context, ingress), "");
    }
    decision
}

/// Returns the writes of the Events for those warnings of an Ingress that have none yet.
fn new_events(Context { view, now, .. }: Context<'_>, ingress: &ServedIngress<'_>) -> Vec<Write> {
    let events = ingress.warnings.iter().map(|(reason, message)| KubernetesEvent {
        component: "ingress-controller",
        warning: true,
        reason,
        message,
    });
    let new = events.filter(|event| !event.is_recorded(view, &ingress.value));
    new.filter_map(|event| events::write(view, &ingress.value, event, now)).collect()
}

/// Whether the namespace exists and is not being deleted.
fn is_active(view: &View, namespace: &str) -> bool {
    view.get(Namespace::RESOURCE, "", namespace)
        .is_some_and(|namespace| namespace.facet.deleting.is_none())
}

/// Returns the table that the proxies serve, or an empty one.
fn stored_table(view: &View) -> RouteTable {
    let stored = view.get(ConfigMap::RESOURCE, PROXY_NAMESPACE, PROXY_NAME);
    let stored = stored.map(|stored| stored.value()).unwrap_or_default();
    let table = ConfigMap::new(&stored).data().get(TABLE_KEY).unwrap_or("");
    serde_json::from_str(table)
        .unwrap_or_else(|_| RouteTable { version: TABLE_VERSION, ..RouteTable::default() })
}

/// Creates or deletes the class. It becomes the default unless another class is, and users may
/// change that.
fn reconcile_class(
    Context { view, now, .. }: Context<'_>,
    enabled: bool,
) -> Result<Option<Write>, ObjectError> {
    Ok(match view.get(IngressClass::RESOURCE, "", CLASS) {
        Some(class) if !enabled && class::is_own(IngressClass::new(&class.value())) => {
            begin_deletion(class, "", now)?
        }
        None if enabled => {
            let default = !view
                .list(IngressClass::RESOURCE, None)
                .any(|class| class::is_default(IngressClass::new(&class.value())));
            let class = json!({
                "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
                "metadata": {
                    "name": CLASS, "generation": 1,
                    "annotations": {class::DEFAULT_ANNOTATION: default.to_string()},
                },
                "spec": {"controller": class::CONTROLLER},
            });
            Some(create(IngressClass::RESOURCE, &class)?)
        }
        _ => None,
    })
}

/// Returns the Ingresses of this controller's classes, oldest first. Those beyond the share of
/// their namespace are not decoded.
fn served_ingresses(view: &View) -> Vec<ServedIngress<'_>> {
    let classes = ServedClasses::of(view);
    let live = view.list(Ingress::RESOURCE, None).filter(|ingress| {
        ingress.facet.deleting.is_none() && is_active(view, &ingress.key.namespace)
    });
    let mut served: Vec<_> = live.filter(|ingress| classes.serves_stored(ingress)).collect();
    served.sort_by_key(|ingress| ingress.created);

    let mut by_namespace: BTreeMap<_, Vec<&Object>> = BTreeMap::new();
    for object in &served {
        by_namespace.entry(&object.key.namespace).or_default().push(object);
    }
    let unread: BTreeSet<Uid> = by_namespace.into_values().flat_map(beyond_share).collect();
    let ingresses = served.into_iter().map(|object| match unread.contains(&object.uid) {
        true => ServedIngress::unread(object),
        false => ServedIngress::new(object),
    });
    ingresses.collect()
}

/// Returns the Ingresses of one namespace that exceed its share, which are the newest. Guarded ones
/// count first, because open ones would get their requests.
fn beyond_share(mut oldest_first: Vec<&Object>) -> Vec<Uid> {
    if oldest_first.iter().map(|object| object.bytes.len()).sum::<usize>() <= INGRESS_READ_BYTES {
        return Vec::new();
    }
    oldest_first.sort_by_cached_key(|object| {
        let mut value = json!({});
        let annotations = Ingress::FIELD.metadata().annotations();
        annotations.set(&mut value, annotations.decode(object));
        !Guards::of(Ingress::new(&value)).restricts()
    });
    let mut bytes = 0;
    let beyond = oldest_first.into_iter().skip_while(|object| {
        bytes += object.bytes.len();
        bytes <= INGRESS_READ_BYTES
    });
    beyond.map(|object| object.uid).collect()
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
        let mut ingress = ServedIngress::unread(object);
        ingress.warn("ClassNotFound", message);
        Some(ingress)
    })
}

/// Removes the proxy's addresses from the Ingresses that are in the stored table but not in
/// `table`. These stay listed in `table` until that has succeeded.
fn clear_addresses(
    view: &View,
    stored: RouteTable,
    table: &mut RouteTable,
    addresses: &[Value],
) -> Vec<Write> {
    let mut writes = Vec::new();
    for (name, uid) in stored.ingresses {
        if table.ingresses.contains_key(&name) {
            continue;
        }
        let removed = name.split_once('/');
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

/// Returns the write that puts `addresses` into the status, or `None` if the status has them.
fn set_addresses(
    ingress: &Object,
    value: &Value,
    addresses: &[Value],
) -> Result<Option<Write>, ObjectError> {
    if Ingress::new(value).status().load_balancer().ingress().as_slice() == addresses {
        return Ok(None);
    }
    let mut value = value.clone();
    let status = if addresses.is_empty() { json!({}) } else { json!({"ingress": addresses}) };
    Ingress::FIELD.status().load_balancer().set(&mut value, status);
    replace(ingress, &value)
}
