//! The Common Expression Language (CEL) as Kubernetes uses it (upstream: `apiserver/pkg/cel`).
//!
//! The crate `cel` parses expressions, and provides the standard functions on scalars. This crate
//! rewrites the parsed tree, and evaluates it under a meter. Values borrow JSON and never copy it.
//! An evaluation is deterministic: the same expression and values give the same result and cost.
//!
//! ```
//! use cel::{Bindings, Budget, Effort, Environment, Value};
//!
//! let program = Environment::new(&["object"]).compile("object.replicas <= 5")?;
//! let object = serde_json::json!({"replicas": 3});
//! let bindings = Bindings::default().with("object", Value::from_json(&object));
//! let effort = Effort::unlimited();
//! let mut budget = Budget::new(cel::limits::OBJECT_COST_MAX, &effort);
//! assert_eq!(program.evaluate_bool(&bindings, &mut budget), Ok(true));
//! # Ok::<(), cel::CompileError>(())
//! ```
//!
//! The evaluator of the crate `cel` is not used for whole expressions, because it has no meter,
//! copies lists and maps, and visits the keys of a map in a random order.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod bindings;
mod check;
mod environment;
mod error;
mod evaluation;
mod function;
mod library;
pub mod limits;
mod meter;
mod operators;
pub mod pattern;
mod program;
mod rewrite;
mod schema;
mod standard;
mod tree;
mod value;

pub use bindings::Bindings;
pub use check::types::{Declared, Type};
pub use check::{Checked, Declarations};
pub use environment::Environment;
pub use error::{CompileError, Error};
pub use function::{Function, Library};
pub use library::url::check_url;
pub use meter::{Budget, Effort, Meter};
pub use program::Program;
pub use schema::{Form, Schema};
pub use value::{Opaque, Value};

#[cfg(test)]
mod tests;
