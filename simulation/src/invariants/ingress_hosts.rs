//! The routing table has one namespace for each host, and a namespace keeps a host while one of its
//! Ingresses names it. No workload shares a host.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::networking::ingress::route_table::{HOST_CLAIMS, RouteTable, TABLE_KEY};
use api::unstructured::{items, text};
use model::object::Object;
use std::collections::BTreeMap;
use store::view::View;

const ACTOR: &str = "system:controller:ingress";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in evidence.commands.iter().filter(|command| &*command.actor == ACTOR) {
        for event in &command.changes {
            let result = if &*event.object.key.resource == HOST_CLAIMS {
                let released = command.read.get_key(&event.object.key);
                released.map_or(Ok(()), |claim| check_release(&command.read, claim))
            } else {
                check_table(&event.object)
            };
            result
                .map_err(|error| format!("at revision {}, {error}", event.revision))
                .at_revision(event.revision)?;
        }
    }
    Ok(())
}

fn check_table(object: &Object) -> Result<(), String> {
    let value = object.value();
    let table: RouteTable =
        serde_json::from_str(value["data"][TABLE_KEY].as_str().unwrap_or("")).unwrap_or_default();
    let routes = table
        .routes
        .iter()
        .flat_map(|(host, routes)| routes.iter().map(move |route| (host, route.destination())));
    let mut owners = BTreeMap::new();
    for (host, name) in routes.chain(table.tls.iter().map(|(host, name)| (host, name.as_str()))) {
        let Some((namespace, _)) = name.split_once('/') else { continue };
        if let Some(other) = owners.insert(host, namespace).filter(|other| *other != namespace) {
            return Err(format!("namespaces {other} and {namespace} both serve host {host:?}"));
        }
    }
    Ok(())
}

fn check_release(view: &View, claim: &Object) -> Result<(), String> {
    let claim = claim.value();
    let host = text(&claim, "/spec/host");
    let namespace = text(&claim, "/spec/namespace");
    let is_active =
        view.get("namespaces", "", namespace).is_none_or(|one| one.facet.deleting.is_none());
    let names_host = view.list("ingresses.networking.k8s.io", Some(namespace)).any(|ingress| {
        ingress.facet.deleting.is_none()
            && items(&ingress.value(), "/spec/rules").iter().any(|rule| text(rule, "/host") == host)
    });
    if is_active && names_host {
        return Err(format!("namespace {namespace} loses host {host:?}, which it still names"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let error = |log: LogBuilder| {
            let evidence = log.build();
            let last = evidence.members.reference.at(u64::MAX).revision().0;
            check(&evidence).err().map(|found| found.text_at_revision(last)).unwrap_or_default()
        };
        let table = |secret: &str| {
            let route = json!({"path": "", "exact": false, "backend": "a/web:80"});
            let table = json!({"routes": {"h": [route]}, "tls": {"h": secret}});
            let object = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"namespace": "a", "name": "x"},
                "data": {TABLE_KEY: table.to_string()},
            });
            LogBuilder::default().put(ACTOR, "configmaps", object)
        };
        assert_eq!(error(table("a/tls")), "");
        assert!(error(table("b/tls")).contains("both serve"));

        let release = |named: &str| {
            let object = |namespace: &str| {
                json!({
                    "apiVersion": "v1", "kind": "Any",
                    "metadata": {"namespace": namespace, "name": "h"},
                    "spec": {"host": "h", "namespace": "a", "rules": [{"host": named}]},
                })
            };
            LogBuilder::default()
                .put("user", "ingresses.networking.k8s.io", object("a"))
                .put(ACTOR, HOST_CLAIMS, object(""))
                .delete(ACTOR, HOST_CLAIMS, "", "h")
        };
        assert_eq!(error(release("other")), "");
        assert!(error(release("h")).contains("loses host"));
    }
}
