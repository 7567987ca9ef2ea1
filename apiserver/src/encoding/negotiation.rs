//! Content negotiation: the response format from `Accept`, and the body format from `Content-Type`.
use api::status::{Reason, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseFormat {
    Json,
    Yaml,
    Protobuf,
    Table(MetaVersion),
    /// One object's metadata, or a list of them.
    Metadata(MetaVersion),
    MetadataProtobuf,
}

/// A version of the group `meta.k8s.io`. Both have the same JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetaVersion {
    V1,
    V1Beta1,
}

impl MetaVersion {
    /// The `apiVersion` of a Table or of metadata.
    #[must_use]
    pub fn api_version(self) -> &'static str {
        match self {
            Self::V1 => "meta.k8s.io/v1",
            Self::V1Beta1 => "meta.k8s.io/v1beta1",
        }
    }
}

/// The formats that an endpoint supports besides JSON and YAML.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SupportedFormats {
    /// Table and PartialObjectMetadata.
    pub converted: bool,
    /// Protobuf; built-in kinds only.
    pub protobuf: bool,
    /// The response is a watch stream, which cannot be YAML.
    pub watch: bool,
}

/// The format of a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    Json,
    Yaml,
    Protobuf,
}

/// JSON Patch (RFC 6902), JSON Merge Patch (RFC 7396), strategic merge patch, server-side apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchType {
    Json,
    Merge,
    Strategic,
    Apply,
}

/// The supported format that the client prefers.
///
/// # Errors
/// 406 if there is none.
pub fn response_format(
    accept: Option<&str>,
    supported: SupportedFormats,
) -> Result<ResponseFormat, Status> {
    let accept = accept.unwrap_or_default();
    if accept.trim().is_empty() {
        return Ok(ResponseFormat::Json);
    }
    let clauses = clauses(accept);
    let found = clauses.iter().flat_map(|clause| MEDIA.map(|media| (clause, media))).find_map(
        |(clause, media)| {
            if clause.accepts(media) { clause.format(media, supported) } else { None }
        },
    );
    match found {
        Some(ResponseFormat::Yaml) if supported.watch => Err(not_acceptable(
            "application/json;stream=watch, application/vnd.kubernetes.protobuf;stream=watch",
        )),
        Some(format) => Ok(format),
        None => Err(not_acceptable(
            "application/json, application/yaml, application/vnd.kubernetes.protobuf",
        )),
    }
}

/// The format of an error response: never a Table, and JSON if negotiation fails.
#[must_use]
pub fn error_format(accept: Option<&str>) -> ResponseFormat {
    response_format(accept, SupportedFormats { protobuf: true, ..SupportedFormats::default() })
        .unwrap_or(ResponseFormat::Json)
}

/// Checks that the client accepts some media type of built-in kinds, ignoring parameters.
///
/// # Errors
/// 406 with the message of Kubernetes' router.
pub fn check_acceptable(accept: Option<&str>, list: bool) -> Result<(), Status> {
    let accept = accept.unwrap_or_default();
    if accept.trim().is_empty()
        || clauses(accept).iter().any(|clause| MEDIA.iter().any(|media| clause.accepts(media)))
    {
        return Ok(());
    }
    let streams = if list {
        ", application/json;stream=watch, application/vnd.kubernetes.protobuf;stream=watch"
    } else {
        ""
    };
    let message = format!(
        "406: Not Acceptable\n\nAvailable representations: application/json, application/yaml, \
         application/vnd.kubernetes.protobuf{streams}"
    );
    Err(Status::new(406, Reason::NotAcceptable, message).detailed())
}

/// The client's preferred media type among `known`; the first one if there is no `Accept` header.
#[must_use]
pub fn preferred_of<'a>(accept: Option<&str>, known: &[&'a str]) -> Option<&'a str> {
    let accept = accept.filter(|accept| !accept.trim().is_empty()).unwrap_or("*/*");
    clauses(accept).iter().find_map(|clause| {
        let accepts = |media: &&&str| {
            media.split_once('/').is_some_and(|(_, subtype)| clause.accepts(subtype))
        };
        known.iter().find(accepts).copied()
    })
}

fn not_acceptable(known: &str) -> Status {
    Status::new(
        406,
        Reason::NotAcceptable,
        format!("only the following media types are accepted: {known}"),
    )
}

const MEDIA: [&str; 3] = ["json", "yaml", "vnd.kubernetes.protobuf"];

/// One part of an Accept header.
struct Clause<'a> {
    kind: &'a str,
    subtype: &'a str,
    /// The `q` value in thousandths.
    weight: u32,
    parameters: Vec<(&'a str, &'a str)>,
}

/// Sorts the clauses by weight, then specific types before wildcards, then in the client's order.
fn clauses(accept: &str) -> Vec<Clause<'_>> {
    let mut clauses: Vec<Clause<'_>> = accept.split(',').filter_map(Clause::parse).collect();
    clauses
        .sort_by_key(|clause| (1_000 - clause.weight, clause.kind == "*", clause.subtype == "*"));
    clauses
}

impl<'a> Clause<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let (kind, subtype) = match parts.next()? {
            "*" => ("*", "*"),
            media => media.split_once('/')?,
        };
        let mut clause = Clause { kind, subtype, weight: 1_000, parameters: Vec::new() };
        for (name, value) in parts.filter_map(|part| part.split_once('=')) {
            match (name.trim(), value.trim()) {
                ("q", weight) => {
                    let weight = weight.parse::<f64>().unwrap_or(0.0).clamp(0.0, 1.0);
                    clause.weight = (weight * 1_000.0) as u32;
                }
                parameter => clause.parameters.push(parameter),
            }
        }
        Some(clause)
    }

    fn accepts(&self, subtype: &str) -> bool {
        matches!((self.kind, self.subtype), ("*" | "application", "*"))
            || (self.kind, self.subtype) == ("application", subtype)
    }

    fn format(&self, media: &str, supported: SupportedFormats) -> Option<ResponseFormat> {
        let mut converts = false;
        let mut kind = "";
        let mut version = "";
        let mut group = "";
        for (name, value) in &self.parameters {
            match *name {
                "stream" if !value.is_empty() && (*value != "watch" || media == "yaml") => {
                    return None;
                }
                "as" => {
                    kind = value;
                    converts = true;
                }
                "v" => {
                    version = value;
                    converts = true;
                }
                "g" => {
                    group = value;
                    converts = true;
                }
                _ => {}
            }
        }
        if !converts {
            return match media {
                "json" => Some(ResponseFormat::Json),
                "yaml" => Some(ResponseFormat::Yaml),
                _ => supported.protobuf.then_some(ResponseFormat::Protobuf),
            };
        }

        let version = match (supported.converted, group, version) {
            (true, "meta.k8s.io", "v1") => MetaVersion::V1,
            (true, "meta.k8s.io", "v1beta1") => MetaVersion::V1Beta1,
            _ => return None,
        };
        let metadata = matches!(kind, "PartialObjectMetadata" | "PartialObjectMetadataList");
        match media {
            "json" if kind == "Table" => Some(ResponseFormat::Table(version)),
            "json" if metadata => Some(ResponseFormat::Metadata(version)),
            "vnd.kubernetes.protobuf" if metadata && version == MetaVersion::V1 => {
                Some(ResponseFormat::MetadataProtobuf)
            }
            _ => None,
        }
    }
}

/// The requested version of aggregated discovery, unless the client prefers legacy discovery.
#[must_use]
pub fn aggregated(accept: Option<&str>) -> Option<&'static str> {
    for clause in accept.unwrap_or_default().split(',') {
        let mut parts: Vec<&str> = clause.split(';').map(str::trim).collect();
        parts.sort_unstable();
        let is = |version| {
            parts
                == [
                    "application/json",
                    "as=APIGroupDiscoveryList",
                    "g=apidiscovery.k8s.io",
                    version,
                ]
        };
        if is("v=v2") {
            return Some("v2");
        }
        if is("v=v2beta1") {
            return Some("v2beta1");
        }
        if matches!(parts.as_slice(), ["application/json" | "*/*"]) {
            return None;
        }
    }
    None
}

/// The body format of a create, update or delete. The default is JSON.
///
/// # Errors
/// 415 for an unsupported media type.
pub fn body_format(content_type: Option<&str>) -> Result<BodyFormat, Status> {
    match media(content_type) {
        "" | "application/json" => Ok(BodyFormat::Json),
        "application/yaml" => Ok(BodyFormat::Yaml),
        "application/vnd.kubernetes.protobuf" => Ok(BodyFormat::Protobuf),
        _ => {
            let message = "the body of the request was in an unknown format - accepted media types \
                include: \
                application/json, application/yaml, application/vnd.kubernetes.protobuf";
            Err(Status::new(415, Reason::UnsupportedMediaType, message))
        }
    }
}

/// A media type without its parameters.
#[must_use]
pub fn media(content_type: Option<&str>) -> &str {
    content_type.unwrap_or_default().split(';').next().unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_chosen_in_the_order_of_the_accept_header() {
        let all = SupportedFormats { converted: true, protobuf: true, watch: false };
        let table = [
            (None, Some(ResponseFormat::Json)),
            (Some("application/json, */*"), Some(ResponseFormat::Json)),
            (Some("*/*"), Some(ResponseFormat::Json)),
            (
                Some("application/vnd.kubernetes.protobuf,application/json"),
                Some(ResponseFormat::Protobuf),
            ),
            (Some("application/vnd.kubernetes.protobuf, */*"), Some(ResponseFormat::Protobuf)),
            (
                Some("application/json,application/vnd.kubernetes.protobuf"),
                Some(ResponseFormat::Json),
            ),
            (Some("*/*,application/vnd.kubernetes.protobuf"), Some(ResponseFormat::Protobuf)),
            (
                Some("application/vnd.kubernetes.protobuf;q=0.5,application/yaml;q=0.7"),
                Some(ResponseFormat::Yaml),
            ),
            (
                Some("application/vnd.kubernetes.protobuf;stream=watch"),
                Some(ResponseFormat::Protobuf),
            ),
            (
                Some("application/json;as=Table;v=v1;g=meta.k8s.io,application/json"),
                Some(ResponseFormat::Table(MetaVersion::V1)),
            ),
            (
                Some("application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json"),
                Some(ResponseFormat::Table(MetaVersion::V1Beta1)),
            ),
            (
                Some(
                    "application/vnd.kubernetes.protobuf;as=Table;g=meta.k8s.io;v=v1,\
                     application/json;as=Table;g=meta.k8s.io;v=v1",
                ),
                Some(ResponseFormat::Table(MetaVersion::V1)),
            ),
            (
                Some("application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"),
                Some(ResponseFormat::Metadata(MetaVersion::V1)),
            ),
            (
                Some(
                    "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;\
                     g=meta.k8s.io;v=v1,application/json",
                ),
                Some(ResponseFormat::MetadataProtobuf),
            ),
            (Some("text/html;;;,,="), None),
        ];
        for (accept, want) in table {
            assert_eq!(response_format(accept, all).ok(), want, "{accept:?}");
        }
    }

    #[test]
    fn unsupported_formats_are_skipped_or_rejected() {
        let all = SupportedFormats { converted: true, protobuf: true, watch: false };
        let custom = SupportedFormats { protobuf: false, ..all };
        assert_eq!(
            response_format(Some("application/vnd.kubernetes.protobuf,application/json"), custom),
            Ok(ResponseFormat::Json)
        );
        assert_eq!(
            response_format(Some("application/vnd.kubernetes.protobuf"), custom)
                .map_err(|status| status.code),
            Err(406)
        );
        let metadata =
            "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
        assert_eq!(response_format(Some(metadata), custom), Ok(ResponseFormat::MetadataProtobuf));
        let watch = SupportedFormats { watch: true, ..all };
        assert_eq!(
            response_format(Some("application/yaml"), watch).map_err(|status| status.code),
            Err(406)
        );
        assert_eq!(
            response_format(
                Some("application/json;as=Table;v=v1;g=meta.k8s.io"),
                SupportedFormats::default()
            )
            .map_err(|s| s.code),
            Err(406)
        );
        assert!(
            check_acceptable(Some("application/json;as=Table"), false).is_ok()
                && check_acceptable(Some("text/html"), true).is_err()
        );
        assert_eq!(error_format(Some("text/html")), ResponseFormat::Json);
        assert_eq!(
            error_format(Some(&format!("{metadata},application/vnd.kubernetes.protobuf"))),
            ResponseFormat::Protobuf
        );
        let v2 =
            "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
        assert_eq!(
            (aggregated(Some(v2)), aggregated(Some("application/json"))),
            (Some("v2"), None)
        );
        assert_eq!(body_format(Some("application/json; charset=utf-8")), Ok(BodyFormat::Json));
        assert_eq!(body_format(Some("text/plain")).map_err(|status| status.code), Err(415));
    }
}
