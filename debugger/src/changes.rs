//! What changed: the answers of `rutter log`, `blame` and `diff`.
pub mod blame;
pub mod difference;
pub mod log;
pub mod selection;
pub mod summary;
pub mod timeline;

#[cfg(test)]
mod tests;
