//! The formats of bodies: content negotiation, indentation, compression, and the caches of encoded
//! objects. The module `resource` decodes and encodes the objects of a request.
pub(crate) mod encoded_events;
pub mod item_cache;
pub(crate) mod large_response;
pub mod negotiation;
pub mod pretty;
