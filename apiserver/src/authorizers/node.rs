//! Kubernetes' Node authorizer with `AuthorizeNodeWithSelectors` (KEP-4601). A node may access its
//! own objects, the objects that its pods refer to, and the resources that every node needs. The
//! NodeRestriction admission plug-in limits its writes further.
mod references;

use crate::authorizers::rbac::any_allows;
use api::authorization::AuthorizationAttributes;
use api::rbac::CLUSTER_ROLES;
use api::rbac::rule::Rule;
use api::user::UserInfo;
use references::{ReferencedResource, node_may_access};
use std::sync::LazyLock;
use store::view::View;

/// The permissions of every node: the rules of the default ClusterRole `system:node`.
static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    let of_nodes = |(resource, role): &&(&str, serde_json::Value)| {
        *resource == CLUSTER_ROLES && role["metadata"]["name"] == "system:node"
    };
    let role = api::rbac::bootstrap_policy::objects().iter().find(of_nodes);
    role.map(|(_, role)| Rule::all_of(role)).unwrap_or_default()
});

const LEASES: &str = "kube-node-lease";

/// Whether the request is allowed; `false` if the user is not a node.
///
/// # Errors
/// The reason for not allowing it.
pub fn authorize(
    view: &View,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<bool, String> {
    let Some(node) = user.node() else { return Ok(false) };
    if node.is_empty() {
        return Err(format!("unknown node for user {:?}", user.name));
    }
    if !attributes.path.is_empty() {
        return Ok(any_allows(&RULES, attributes));
    }
    let request = NodeRequest { view, node, attributes };
    match (attributes.group, attributes.resource) {
        ("", "secrets") => request.read_one(ReferencedResource::Secret),
        ("", "configmaps") => request.read_one(ReferencedResource::ConfigMap),
        ("", "persistentvolumeclaims") if attributes.subresource == "status" => {
            match attributes.verb {
                "update" | "patch" => request.check_related(ReferencedResource::Claim),
                _ => Err("can only get/update/patch this type".into()),
            }
        }
        ("", "persistentvolumeclaims") => request.get(ReferencedResource::Claim),
        ("", "persistentvolumes") => request.get(ReferencedResource::Volume),
        ("resource.k8s.io", "resourceclaims") => request.get(ReferencedResource::ResourceClaim),
        ("storage.k8s.io", "volumeattachments") => request.get(ReferencedResource::Attachment),
        ("", "serviceaccounts") => request.service_account(),
        ("coordination.k8s.io", "leases") => request.lease(),
        ("storage.k8s.io", "csinodes") => request.csi_node(),
        ("resource.k8s.io", "resourceslices") => request.resource_slice(),
        ("", "nodes") => request.nodes(),
        ("", "pods") => request.pods(),
        _ => Ok(any_allows(&RULES, attributes)),
    }
}

struct NodeRequest<'a> {
    view: &'a View,
    node: &'a str,
    attributes: &'a AuthorizationAttributes<'a>,
}

impl NodeRequest<'_> {
    fn check_related(&self, of: ReferencedResource) -> Result<bool, String> {
        if self.attributes.name.is_empty() {
            return Err("No Object name found".into());
        }
        if node_may_access(
            self.view,
            self.node,
            of,
            self.attributes.namespace,
            self.attributes.name,
        ) {
            return Ok(true);
        }
        Err(format!("no relationship found between node '{}' and this object", self.node))
    }

    fn get(&self, of: ReferencedResource) -> Result<bool, String> {
        match (self.attributes.verb, self.attributes.subresource) {
            ("get", "") => self.check_related(of),
            ("get", _) => Err("cannot get subresource".into()),
            _ => Err("can only get individual resources of this type".into()),
        }
    }

    /// Allows get, and also list and watch of a single name.
    fn read_one(&self, of: ReferencedResource) -> Result<bool, String> {
        if !matches!(self.attributes.verb, "get" | "list" | "watch") {
            return Err("can only read resources of this type".into());
        }
        match (self.attributes.subresource, self.attributes.namespace) {
            ("", "") => Err("can only read namespaced object of this type".into()),
            ("", _) => self.check_related(of),
            _ => Err("cannot read subresource".into()),
        }
    }

    fn service_account(&self) -> Result<bool, String> {
        match (self.attributes.verb, self.attributes.subresource) {
            ("get", "") => self.check_related(ReferencedResource::ServiceAccount),
            ("create", "token") if !self.attributes.name.is_empty() => {
                self.check_related(ReferencedResource::ServiceAccount)
            }
            ("create", sub) if sub != "token" && !self.attributes.name.is_empty() => {
                Err("can only create token subresource of serviceaccount".into())
            }
            _ => Err("can only create tokens for individual service accounts".into()),
        }
    }

    fn own(&self, what: &str, reason: &str) -> Result<bool, String> {
        if !matches!(self.attributes.verb, "get" | "create" | "update" | "patch" | "delete") {
            return Err(format!("can only get, create, update, patch, or delete a {what}"));
        }
        // The name of a new object is in the body; admission checks it.
        if self.attributes.verb == "create" || self.attributes.name == self.node {
            Ok(true)
        } else {
            Err(reason.into())
        }
    }

    fn lease(&self) -> Result<bool, String> {
        let result = self.own(
            "node lease",
            "can only access node lease with the same name as the requesting node",
        );
        match (&result, self.attributes.namespace) {
            (Err(reason), _) if reason.starts_with("can only get") => result,
            (_, LEASES) => result,
            _ => Err(format!("can only access leases in the {LEASES:?} system namespace")),
        }
    }

    fn csi_node(&self) -> Result<bool, String> {
        if !self.attributes.subresource.is_empty() {
            return Err("cannot authorize CSINode subresources".into());
        }
        self.own("CSINode", "can only access CSINode with the same name as the requesting node")
    }

    fn resource_slice(&self) -> Result<bool, String> {
        if !self.attributes.subresource.is_empty() {
            return Err("cannot authorize ResourceSlice subresources".into());
        }
        match self.attributes.verb {
            "create" => Ok(true),
            "get" | "update" | "patch" | "delete" => {
                self.check_related(ReferencedResource::ResourceSlice)
            }
            "list" | "watch" | "deletecollection"
                if self.selects("spec.nodeName") || self.selects("nodeName") =>
            {
                Ok(true)
            }
            "list" | "watch" | "deletecollection" => {
                Err("can only list/watch/deletecollection resourceslices with nodeName field \
                    selector"
                    .into())
            }
            _ => {
                Err("only the following verbs are allowed for a ResourceSlice: get, watch, list, \
                create, update, patch, delete, deletecollection"
                    .into())
            }
        }
    }

    fn selects(&self, path: &str) -> bool {
        self.attributes.required_value(path) == Some(self.node)
    }

    fn nodes(&self) -> Result<bool, String> {
        let node = self.node;
        match (self.attributes.subresource, self.attributes.verb, self.attributes.name) {
            ("", "create" | "update" | "patch", _) | ("status", "update" | "patch", _) => Ok(true),
            ("", "get" | "list" | "watch", name) if name == node => Ok(true),
            ("", "get" | "list" | "watch", "") => {
                Err(format!("node '{node}' cannot read all nodes, only its own Node object"))
            }
            ("", "get" | "list" | "watch", name) => {
                Err(format!("node '{node}' cannot read '{name}', only its own Node object"))
            }
            _ => Ok(false),
        }
    }

    fn pods(&self) -> Result<bool, String> {
        match (self.attributes.subresource, self.attributes.verb) {
            ("", "get") => self.check_related(ReferencedResource::Pod),
            ("", "list" | "watch") if self.selects("spec.nodeName") => Ok(true),
            ("", "list" | "watch") if !self.attributes.name.is_empty() => {
                self.check_related(ReferencedResource::Pod)
            }
            ("", "list" | "watch") => {
                Err("can only list/watch pods with spec.nodeName field selector".into())
            }
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => {
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}
