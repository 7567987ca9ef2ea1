//! Parses image references (registry, repository, tag, digest) as Docker's distribution project
//! does. Pure.
use super::ImageError;
use std::fmt;

/// The name of an image, with the defaults that its short form leaves out.
///
/// ```
/// use node::image::reference::Reference;
///
/// let image = Reference::parse("busybox").expect("the name is valid");
/// assert_eq!(image.to_string(), "docker.io/library/busybox:latest");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub registry: String,
    /// The repository within the registry, such as `library/busybox`.
    pub path: String,
    pub tag: Option<String>,
    pub digest: Option<String>,
}

/// Registry and repository of the built-in image.
const BUILTIN: (&str, &str) = ("rutter.dev", "hello");
/// Bytes of a repository without its registry (distribution: `RepositoryNameTotalLengthMax`).
const PATH_BYTES: usize = 255;

impl Reference {
    /// Parses an image reference of the form `[registry/]path[:tag][@digest]`, and fills in the
    /// defaults, so that two spellings of one image are equal.
    ///
    /// # Errors
    /// Fails with the message for `InvalidImageName`.
    pub fn parse(text: &str) -> Result<Self, ImageError> {
        let wrong = |reason| Err(ImageError::InvalidName { name: text.to_owned(), reason });
        if text.is_empty() || text.len() > 512 {
            return wrong("it is empty or too long");
        }
        if super::hex(&format!("sha256:{text}")).is_ok() {
            return wrong("64 hex digits are the ID of an image, and not a name");
        }

        // The digest and the registry can contain a colon, so both are split off before the tag.
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest.to_owned())),
            None => (text, None),
        };
        if digest.as_ref().is_some_and(|digest| super::hex(digest).is_err()) {
            return wrong("the digest must be sha256: followed by 64 hex digits");
        }

        // The first part is a registry only if it looks like a host: `example.com/app` names one,
        // and `team/app` does not. A repository has no upper-case letters, so `Host/app` names one.
        let (first, path) = rest.split_once('/').unwrap_or(("", rest));
        let is_host = first == "localhost"
            || first.contains(|letter: char| ".:".contains(letter) || letter.is_ascii_uppercase());
        let (registry, path) = match first {
            "index.docker.io" => ("docker.io", path),
            _ if is_host => (first, path),
            _ => ("docker.io", rest),
        };
        let (path, tag) = match path.rsplit_once(':') {
            Some((path, tag)) if !tag.contains('/') => (path, Some(tag.to_owned())),
            _ => (path, None),
        };
        let path = if registry == "docker.io" && !path.contains('/') {
            format!("library/{path}")
        } else {
            path.to_owned()
        };

        // The parts end up in the URLs of a registry, so each may have only its own characters.
        if !path.split('/').all(is_path_segment) {
            return wrong(
                "invalid repository name (use lower-case letters and digits, with . _ - or / \
                 between them)",
            );
        }
        if path.len() > PATH_BYTES {
            return wrong("the repository name has more than 255 characters");
        }
        if tag.as_deref().is_some_and(|tag| !is_tag(tag)) {
            return wrong(
                "the tag must be 1 to 128 letters, digits, . _ or -, and not begin with . or -",
            );
        }
        if !is_registry(registry) {
            return wrong("invalid registry host");
        }
        let tag = tag.or_else(|| digest.is_none().then(|| "latest".to_owned()));
        Ok(Self { registry: registry.into(), path, tag, digest })
    }

    #[must_use]
    pub fn is_builtin(&self) -> bool {
        (self.registry.as_str(), self.path.as_str()) == BUILTIN
    }

    #[must_use]
    pub fn repository(&self) -> String {
        format!("{}/{}", self.registry, self.path)
    }

    /// Returns the digest if there is one, else the tag.
    #[must_use]
    pub fn version(&self) -> &str {
        self.digest.as_deref().or(self.tag.as_deref()).unwrap_or("latest")
    }

    /// Returns a file name for the reference. It is a hash, because references can be too long and
    /// contain slashes.
    #[must_use]
    pub fn file(&self) -> String {
        super::digest_of(self.to_string().as_bytes()).split_off("sha256:".len())
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.path)?;
        match (&self.tag, &self.digest) {
            (_, Some(digest)) => write!(f, "@{digest}"),
            (Some(tag), None) => write!(f, ":{tag}"),
            (None, None) => Ok(()),
        }
    }
}

/// Returns whether `part` may stand between the slashes of a repository: lower-case letters and
/// digits, with `.`, `_`, `__` or dashes between them.
fn is_path_segment(part: &str) -> bool {
    let is_alphanumeric = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_separator =
        |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|byte| byte == b'-');
    part.starts_with(is_alphanumeric)
        && part.ends_with(is_alphanumeric)
        && part.split(is_alphanumeric).all(is_separator)
}

/// Returns whether `tag` has the length and the characters of a tag.
fn is_tag(tag: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=128).contains(&tag.len()) && !tag.starts_with(['.', '-']) && tag.bytes().all(is_allowed)
}

/// Returns whether `host` is a host name or an IP address, with an optional port.
fn is_registry(host: &str) -> bool {
    // Docker's grammar has no host with an underscore, but accepts the same text as the start of a
    // repository. containerd then calls that host.
    if is_path_segment(host) {
        return true;
    }

    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let name = match host.rsplit_once(':') {
        Some((name, port)) if is_port(port) => name,
        _ => host,
    };
    match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => name.split('.').all(is_host_label),
    }
}

fn is_host_label(label: &str) -> bool {
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    label.starts_with(is_alphanumeric)
        && label.ends_with(is_alphanumeric)
        && label.chars().all(|letter| is_alphanumeric(letter) || letter == '-')
}

#[cfg(test)]
mod tests {
    use super::Reference;

    #[test]
    fn image_references_are_parsed_as_docker_parses_them() {
        let digest = format!("sha256:{}", "a".repeat(64));
        let table = [
            ("busybox", "docker.io/library/busybox:latest".to_owned()),
            ("me/app:1", "docker.io/me/app:1".to_owned()),
            ("index.docker.io/busybox", "docker.io/library/busybox:latest".to_owned()),
            ("index.docker.io/me/app:1", "docker.io/me/app:1".to_owned()),
            ("registry-1.docker.io/app:1", "registry-1.docker.io/app:1".to_owned()),
            ("Host/app:_V1", "Host/app:_V1".to_owned()),
            ("my_host.corp/a__b.c---d:1", "my_host.corp/a__b.c---d:1".to_owned()),
            ("[fd00::1]:5000/app:1", "[fd00::1]:5000/app:1".to_owned()),
            ("localhost:5000", "docker.io/library/localhost:5000".to_owned()),
            ("localhost:5000/app", "localhost:5000/app:latest".to_owned()),
            ("localhost/app:x", "localhost/app:x".to_owned()),
            ("quay.io/a/b/c:v1.2_3", "quay.io/a/b/c:v1.2_3".to_owned()),
            (&format!("quay.io/a/b:v1@{digest}"), format!("quay.io/a/b@{digest}")),
        ];
        for (text, full) in table {
            assert_eq!(
                Reference::parse(text).map(|reference| reference.to_string()).ok(),
                Some(full),
                "{text}"
            );
        }
        assert!(
            Reference::parse("rutter.dev/hello:v9").is_ok_and(|reference| reference.is_builtin())
        );
    }

    #[test]
    fn invalid_image_references_are_rejected() {
        for text in [
            "",
            "UPPER",
            "a b",
            "a:",
            "a//b",
            "../x",
            "a@sha256:12",
            "a:b:c",
            "x/../y",
            "host!:1/a",
            "é",
            "a:-b",
            "a:.b",
            "a-",
            "_a",
            "a..b",
            "a___b",
            "a_-b",
            "host:port/a",
            "host:/a",
            "host-.corp/a",
            "[host]/a",
            &"a".repeat(64),
            &format!("quay.io/{}", "a".repeat(256)),
        ] {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }
}
