//! Lists the servers outside the members that a cluster calls. Forks and forecasts call none.
use api::admission::configuration::WEBHOOK_RESOURCES;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::Node;
use model::object::Object;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use store::view::View;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct External {
    pub role: Role,
    /// The name of the object that configures it, or the scheme of a cloud's provider ids.
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    AdmissionWebhook,
    /// Only a forecast skips policies.
    AdmissionPolicy,
    ConversionWebhook,
    AggregatedServer,
    Cloud,
}

impl fmt::Display for External {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self.role {
            Role::AdmissionWebhook => "the admission webhooks of",
            Role::AdmissionPolicy => "the admission policy of binding",
            Role::ConversionWebhook => "the conversion webhook of",
            Role::AggregatedServer => "the aggregated server of",
            Role::Cloud => "the cloud",
        };
        write!(f, "{role} {}", self.name)
    }
}

/// Returns each server with the object that names it.
#[must_use]
pub fn servers(view: &View) -> Vec<(&Arc<Object>, External)> {
    let webhooks = WEBHOOK_RESOURCES.iter().flat_map(|resource| view.list(resource, None));
    let mut servers = named(Role::AdmissionWebhook, webhooks);

    let converts = |definition: &&Arc<Object>| {
        definition.value_at(&["spec", "conversion", "strategy"]) == "Webhook"
    };
    servers.extend(named(Role::ConversionWebhook, view.list(DEFINITIONS, None).filter(converts)));

    let is_remote = |api: &&Arc<Object>| api.value_at(&["spec", "service"]).is_object();
    let remote = view.list(APIService::RESOURCE, None).filter(is_remote);
    servers.extend(named(Role::AggregatedServer, remote));

    servers.extend(view.list(Node::RESOURCE, None).find_map(|node| {
        let id = node.value_at(&["spec", "providerID"]);
        let (scheme, _) = id.as_str()?.split_once("://")?;
        Some((node, External { role: Role::Cloud, name: scheme.to_owned() }))
    }));
    servers
}

pub(super) fn named<'a>(
    role: Role,
    objects: impl Iterator<Item = &'a Arc<Object>>,
) -> Vec<(&'a Arc<Object>, External)> {
    objects.map(|object| (object, External { role, name: object.key.name.to_string() })).collect()
}
