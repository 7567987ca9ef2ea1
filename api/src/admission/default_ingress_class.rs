//! The admission plug-in DefaultIngressClass: an Ingress without a class gets the default class. If
//! there are several, the newest wins.
use super::request::{AdmissionRequest, Operation, Plugin, annotation};
use crate::kinds::networking::ingress::class::{DEFAULT_ANNOTATION, NAME_ANNOTATION};
use crate::status::Status;
use serde_json::Value;
use std::cmp::Reverse;

pub const PLUGIN: Plugin =
    Plugin { name: "DefaultIngressClass", admit: Some(admit), validate: None };

const CLASSES: &str = "ingressclasses.networking.k8s.io";

fn admit(request: &AdmissionRequest<'_>, ingress: &mut Value) -> Result<(), Status> {
    let named = !ingress["spec"]["ingressClassName"].is_null()
        || ingress["metadata"]["annotations"].get(NAME_ANNOTATION).is_some();
    if !request.is(Operation::Create, "ingresses.networking.k8s.io")
        || !ingress["spec"].is_object()
        || named
    {
        return Ok(());
    }
    let classes = request.cluster.list(CLASSES, None);
    let defaults =
        classes.iter().filter(|class| annotation(&class.value(), DEFAULT_ANNOTATION) == "true");
    if let Some(class) =
        defaults.max_by_key(|class| (class.created, Reverse(class.key.name.clone())))
    {
        ingress["spec"]["ingressClassName"] = (*class.key.name).into();
    }
    Ok(())
}
