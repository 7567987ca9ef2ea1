//! Decodes request bodies, and encodes objects in the format that the client accepts.
pub mod decode;
pub mod item_cache;
pub mod negotiation;
pub mod object;
pub mod pretty;
pub mod scale;
