//! One pod, purely: what it asks for, what is seen of it, what to do, and what to say of it. No room here touches the world.
pub mod admission;
pub mod backoff;
pub mod env;
#[cfg(test)]
mod fields;
pub mod observed;
pub mod plan;
pub mod probe;
pub mod refusal;
pub mod resources;
pub mod spec;
pub mod status;
pub mod storage;
pub mod volume_files;
