//! Role-based access control (rbac.authorization.k8s.io/v1).
pub mod authorizer;
pub(crate) mod escalation;
