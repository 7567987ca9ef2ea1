//! The Kubernetes API over HTTPS. Reads are served from a view of the state, and writes become
//! commands in the log. The server has no persistent state of its own. Start reading at `server`.
//!
//! # Layers
//!
//! The modules are listed here from the top down. A module imports only those that come after it,
//! which `tools/tidy/src/cycles.rs` checks against this list.
//!
//! **Callers** use a complete `ApiServer`.
//! - `listener` accepts HTTPS connections, and passes their requests on.
//! - `bootstrap` creates the objects with which every cluster starts.
//! - `aggregation` runs the background work for aggregated API servers.
//! - `node_access` authenticates, authorizes and admits on behalf of nodes.
//!
//! **The server** leads each request through the checks to its handler.
//! - `server` has `ApiServer`, and the order of these steps.
//!
//! **Handlers** answer a request.
//! - `handlers` calls the chosen handler, and has the special ones, such as eviction.
//! - `streams` serves logs, exec, attach, port-forward and proxies.
//! - `write` serves create, update, patch, apply and delete.
//! - `read` serves get, list and watch.
//!
//! **Checks** decide whether a request may go on and what it may change, and record it.
//! - `admission` runs plug-ins, policies and webhooks.
//! - `attempt` applies the rules of a kind to the object of a write.
//! - `filters` confirms the member's view, and handles impersonation and timeouts.
//! - `authorization` decides what a user may do.
//! - `audit` writes the audit events.
//!
//! **Shared state** is what the layers above work with.
//! - `resource` has `ResourceRequest`, and decodes, converts and encodes its objects.
//! - `state` has `ServerState`, which owns the components, and chooses the views for reads.
//!
//! **Components** do not know `ServerState`. They get what they need as arguments.
//! - `discovery` knows the served kinds and the aggregated API servers, and their documents.
//! - `authentication` finds the user of a certificate or a token, and issues tokens.
//! - `authorizers` has the rules of RBAC and of the Node authorizer.
//! - `extension` calls webhooks, aggregated API servers and token issuers.
//! - `flow_control` queues requests by priority and fairness.
//! - `metrics` counts requests.
//! - `encoding` chooses the format of a response, compresses it, and caches encoded objects.
//! - `encryption` seals and opens Secrets.
//!
//! **Basic types** describe requests and the server's surroundings.
//! - `interfaces` has the traits through which the server reaches the rest of its member.
//! - `request` parses paths and options, and collects the facts about a request.
//! - `http` has requests and responses without sockets.
//! - `limits` has all limits and timeouts, and names the clients that share them.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod admission;
pub mod aggregation;
mod attempt;
mod audit;
pub mod authentication;
mod authorization;
pub mod authorizers;
pub mod bootstrap;
pub mod discovery;
mod encoding;
pub mod encryption;
pub mod extension;
mod filters;
mod flow_control;
mod handlers;
pub mod http;
pub mod interfaces;
mod limits;
pub mod listener;
mod metrics;
pub mod node_access;
mod read;
pub mod request;
mod resource;
pub mod server;
pub mod state;
mod streams;
mod write;

pub use admission::plugin_names;
