//! Measures a document while it is parsed, and names the limit that it exceeds.
use super::error::{Limit, YamlCause, YamlError};
use model::json::depth::LEVELS_MAX;
use model::limits::{
    DECODED_DOCUMENT_BYTES_MAX, MANIFESTS_MEMORY_BYTES_MAX, REQUEST_BYTES_MAX,
    YAML_ALIAS_NODES_MAX, YAML_DEPTH_MAX, YAML_EXPANSION_MAX, YAML_FILE_ALIAS_NODES_MAX,
    YAML_FILE_NODES_MAX, YAML_NODES_MAX,
};

/// The size of some nodes, with their aliases expanded.
#[derive(Clone, Copy, Default)]
pub(in crate::codec) struct Size {
    /// Keys count too.
    pub(in crate::codec) nodes: usize,
    /// Those of `nodes` that are copies.
    pub(in crate::codec) alias_nodes: usize,
    /// The bytes of the scalars, which are a little fewer than those of compact JSON.
    pub(in crate::codec) text_bytes: usize,
    /// What the values will need, by the rules of `model::json::memory`.
    pub(in crate::codec) memory_bytes: usize,
}

/// The largest [`Size`] and depth that are accepted.
#[derive(Clone, Copy)]
pub(in crate::codec) struct Limits {
    pub(in crate::codec) size: Size,
    pub(in crate::codec) levels: usize,
}

impl Limits {
    /// kubectl converts a file to JSON, so the limits of a YAML body do not apply to it.
    pub(in crate::codec) const MANIFESTS: Self = Self::of_file(MANIFESTS_MEMORY_BYTES_MAX);
    pub(super) const CONFIGURATION: Self = Self::of_file(DECODED_DOCUMENT_BYTES_MAX);

    pub(in crate::codec) fn of_body(body_bytes: usize) -> Self {
        let size = Size {
            nodes: YAML_NODES_MAX,
            alias_nodes: YAML_ALIAS_NODES_MAX,
            text_bytes: REQUEST_BYTES_MAX.clamp(body_bytes, body_bytes * YAML_EXPANSION_MAX),
            memory_bytes: DECODED_DOCUMENT_BYTES_MAX,
        };
        Self { size, levels: YAML_DEPTH_MAX }
    }

    const fn of_file(memory_bytes: usize) -> Self {
        let size = Size {
            nodes: YAML_FILE_NODES_MAX,
            alias_nodes: YAML_FILE_ALIAS_NODES_MAX,
            text_bytes: memory_bytes,
            memory_bytes,
        };
        Self { size, levels: LEVELS_MAX }
    }

    /// Fails if `size` is too large. `line` is where the parser has arrived.
    pub(in crate::codec) fn check(&self, size: &Size, line: usize) -> Result<(), YamlError> {
        let max = &self.size;
        let (shared_limit, message) = if size.alias_nodes > max.alias_nodes {
            let count = max.alias_nodes;
            (None, format!("aliases may repeat {count} keys and values; use fewer of them"))
        } else if size.nodes > max.nodes {
            let count = max.nodes;
            (None, format!("a document may have {count} keys and values; split it"))
        } else if size.text_bytes > max.text_bytes {
            let message = format!(
                "with its aliases expanded, this input may have {} bytes of text; use fewer \
                 aliases, or split it",
                max.text_bytes
            );
            (Some(Limit::JsonBytes), message)
        } else if size.memory_bytes > max.memory_bytes {
            let mebibytes = max.memory_bytes >> 20;
            let message =
                format!("the values need more than the limit of {mebibytes} MiB; split the input");
            (Some(Limit::MemoryBytes), message)
        } else {
            return Ok(());
        };
        Err(YamlError { shared_limit, ..YamlError::new(YamlCause::Limit, line, message) })
    }

    /// Fails if lists and maps are nested more than allowed.
    pub(super) fn check_depth(&self, levels: usize, line: usize) -> Result<(), YamlError> {
        if levels <= self.levels {
            return Ok(());
        }
        let message = format!("lists and maps may nest {} levels deep; flatten them", self.levels);
        Err(YamlError::new(YamlCause::Limit, line, message))
    }
}
