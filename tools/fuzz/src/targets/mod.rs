//! The fuzz targets. Each takes untrusted bytes and panics if an invariant is violated. The API
//! server's tests also use them to replay `tools/fuzz/corpus`.
mod backup;
mod body;
mod expression;
mod feed;
mod patch;
mod record;
mod request;
mod selector;
mod short_strings;

/// Each target's name, as used by `tools/scripts/fuzz` and the corpus folders, and its function.
pub const TARGETS: [(&str, fn(&[u8])); 11] = [
    ("json", body::json),
    ("yaml", body::yaml),
    ("protobuf", body::protobuf),
    ("patch", patch::run),
    ("selector", selector::run),
    ("request", request::run),
    ("short_strings", short_strings::run),
    ("expression", expression::run),
    ("record", record::run),
    ("feed", feed::run),
    ("backup", backup::run),
];
