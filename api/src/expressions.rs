//! The CEL environment of Kubernetes: the libraries of the crate `cel`, and those that need the
//! quantities and names of this crate.
mod named_format;
mod quantity;

pub use cel::limits::STACK_BYTES;

/// The environment with `variables` and all of Kubernetes' libraries except `authorizer`.
#[must_use]
pub fn environment(variables: &[&'static str]) -> cel::Environment {
    cel::Environment::new(variables)
        .with_library(&named_format::LIBRARY)
        .with_library(&quantity::LIBRARY)
}
