//! What changed: the answers of `rutter log`, `blame` and `diff`.
pub mod accesses;
pub(crate) mod author;
pub(crate) mod author_names;
pub mod blame;
pub mod difference;
pub(crate) mod limits;
pub mod log;
mod search;
pub mod selected;
pub mod selection;
pub mod summary;
pub mod timeline;

#[cfg(test)]
mod tests;
