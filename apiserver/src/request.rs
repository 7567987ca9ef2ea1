//! The parsed request: its path, options, kind and user.
pub mod context;
pub mod info;
pub mod options;
pub mod resolve;
pub mod resource;
