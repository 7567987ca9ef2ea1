//! RBAC (rbac.authorization.k8s.io/v1): policy rules, ClusterRole aggregation and the bootstrap
//! policy. The authorizer that applies them to a user is in the API server.
pub mod aggregation;
pub mod bootstrap_policy;
pub mod rule;

/// The storage resource of ClusterRoles.
pub const CLUSTER_ROLES: &str = "clusterroles.rbac.authorization.k8s.io";
/// The storage resource of ClusterRoleBindings.
pub const CLUSTER_ROLE_BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";
/// The storage resource of Roles.
pub const ROLES: &str = "roles.rbac.authorization.k8s.io";
/// The storage resource of RoleBindings.
pub const ROLE_BINDINGS: &str = "rolebindings.rbac.authorization.k8s.io";
/// The API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";
