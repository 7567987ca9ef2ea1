//! The Ingress controller exposes a Service, and lets the proxy read a Secret, only if an Ingress
//! in the same namespace names it in the view of the decision.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::networking::ingress::route_table::{RouteTable, TABLE_KEY};
use api::unstructured::{items, text};
use model::object::Object;
use model::watch_event::EventType;
use std::collections::BTreeSet;
use store::view::View;

const ACTOR: &str = "system:controller:ingress";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in evidence.commands.iter().filter(|command| &*command.actor == ACTOR) {
        let named = named_by_ingresses(&command.read);
        for event in command.changes.iter().filter(|event| event.event_type != EventType::Deleted) {
            if let Some(exposed) =
                exposed_by(&event.object).iter().find(|exposed| !named.contains(*exposed))
            {
                return Err(format!(
                    "{} at revision {} exposes {exposed}",
                    event.object.key, event.revision
                ))
                .at_revision(event.revision);
            }
        }
    }
    Ok(())
}

fn named_by_ingresses(view: &View) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for ingress in view.list("ingresses.networking.k8s.io", None) {
        let namespace = &ingress.key.namespace;
        let spec = &ingress.value()["spec"];
        let paths = items(spec, "/rules").iter().flat_map(|rule| items(rule, "/http/paths"));
        let backends = paths.map(|path| &path["backend"]).chain([&spec["defaultBackend"]]);
        named.extend(
            backends
                .map(|backend| format!("Service {namespace}/{}", text(backend, "/service/name"))),
        );
        named.extend(
            items(spec, "/tls")
                .iter()
                .map(|tls| format!("Secret {namespace}/{}", text(tls, "/secretName"))),
        );
    }
    named
}

fn exposed_by(object: &Object) -> Vec<String> {
    let value = object.value();
    let table: RouteTable =
        serde_json::from_str(value["data"][TABLE_KEY].as_str().unwrap_or("")).unwrap_or_default();
    let mut exposed: Vec<_> =
        table.backends.values().map(|backend| format!("Service {}", backend.service)).collect();
    exposed.extend(table.tls.values().map(|secret| format!("Secret {secret}")));
    for rule in items(&value, "/rules")
        .iter()
        .filter(|rule| items(rule, "/resources").contains(&"secrets".into()))
    {
        let names = items(rule, "/resourceNames");
        exposed.extend(names.is_empty().then(|| "all Secrets".to_owned()));
        exposed.extend(
            names.iter().map(|name| format!("Secret {}/{}", object.key.namespace, text(name, ""))),
        );
    }
    exposed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::{Value, json};

    #[test]
    fn violations_are_found() {
        let check = |service: &str, secrets: Value| {
            let table =
                json!({"backends": {"b": {"service": service, "port": "", "http2": false}}});
            let object = json!({
                "apiVersion": "v1", "kind": "Any",
                "metadata": {"namespace": "a", "name": "x"},
                "spec": {
                    "defaultBackend": {"service": {"name": "web"}},
                    "tls": [{"secretName": "tls"}],
                },
                "data": {TABLE_KEY: table.to_string()},
                "rules": [{"resources": ["secrets"], "resourceNames": secrets}],
            });
            let log =
                LogBuilder::default().put("user", "ingresses.networking.k8s.io", object.clone());
            check(&log.put(ACTOR, "configmaps", object).build())
                .err()
                .map(|found| found.text_at_revision(2))
                .unwrap_or_default()
        };
        assert_eq!(check("a/web", json!(["tls"])), "");
        assert!(check("b/web", json!(["tls"])).ends_with("Service b/web"));
        assert!(check("a/web", json!(["other"])).ends_with("Secret a/other"));
        assert!(check("a/web", json!([])).ends_with("all Secrets"));
    }
}
