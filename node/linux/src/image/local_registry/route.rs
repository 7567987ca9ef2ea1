//! Parses the paths and the queries of the OCI distribution specification. Pure.
use percent_encoding::percent_decode_str;

/// The bytes of a repository's name and of a tag, as in the specification.
const NAME_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// What a path names. The first text of each is the repository, except for a blob.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RegistryRoute<'p> {
    Version,
    Catalog,
    Tags(&'p str),
    /// It has the digest.
    Blob(&'p str),
    /// It has a tag or a digest.
    Manifest(&'p str, &'p str),
    Uploads(&'p str),
    /// It has the id of the upload.
    Upload(&'p str, &'p str),
}

impl<'p> RegistryRoute<'p> {
    /// A repository's name has slashes too, so the path is read from its end.
    pub(super) fn parse(path: &'p str) -> Option<Self> {
        let path = match path.trim_end_matches('/') {
            "/v2" => return Some(Self::Version),
            "/v2/_catalog" => return Some(Self::Catalog),
            other => other.strip_prefix("/v2/")?,
        };
        let (rest, last) = path.rsplit_once('/')?;
        let (name, route) = match rest.rsplit_once('/')? {
            (name, "tags") if last == "list" => (name, Self::Tags(name)),
            (name, "blobs") if last == "uploads" => (name, Self::Uploads(name)),
            (name, "blobs") => (name, Self::Blob(last)),
            (name, "manifests") if is_tag(last) || node::image::hex(last).is_ok() => {
                (name, Self::Manifest(name, last))
            }
            (blobs, "uploads") => {
                let name = blobs.strip_suffix("/blobs")?;
                (name, Self::Upload(name, last))
            }
            _ => return None,
        };
        is_name(name).then_some(route)
    }
}

/// Returns the decoded value of a parameter of the query.
pub(super) fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(own, _)| *own == name)?;
    Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
}

/// Whether the header `Host` names this machine.
pub(super) fn is_localhost(host: &str) -> bool {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    ["localhost", "127.0.0.1", "[::1]"].contains(&name)
}

fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_component = |part: &str| {
        part.bytes().next().is_some_and(is_plain)
            && part.bytes().all(|byte| is_plain(byte) || b"._-".contains(&byte))
    };
    name.len() <= NAME_BYTES_MAX && name.split('/').all(is_component)
}

fn is_tag(tag: &str) -> bool {
    tag.len() <= TAG_BYTES_MAX
        && tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
