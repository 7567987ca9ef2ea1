//! The two authorizers, Node and RBAC. Each decides from a view, a user and the attributes of an
//! action, and knows nothing of the server. The module `authorization` combines them.
pub(crate) mod node;
pub mod rbac;
