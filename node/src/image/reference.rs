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

        // The digest and the registry can contain a colon, so both are split off before the tag.
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest.to_owned())),
            None => (text, None),
        };
        if digest.as_ref().is_some_and(|digest| super::hex(digest).is_err()) {
            return wrong("the digest must be sha256: followed by 64 hex digits");
        }

        // The first part is a registry only if it looks like a host: `example.com/app` names one,
        // and `team/app` does not.
        let (first, path) = rest.split_once('/').unwrap_or(("", rest));
        let (registry, path) = match first.contains(['.', ':']) || first == "localhost" {
            true => (first, path),
            false => ("docker.io", rest),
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
                "invalid repository name (use lower-case letters, digits, . _ - and / only)",
            );
        }
        if tag.as_deref().is_some_and(|tag| !is_tag(tag)) {
            return wrong("the tag must be 1 to 128 letters, digits, . _ or -");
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

/// Returns whether `part` may stand between the slashes of a repository. `..` may not.
fn is_path_segment(part: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    !part.is_empty() && !part.starts_with('.') && part.bytes().all(is_allowed)
}

/// Returns whether `tag` has the length and the characters of a tag.
fn is_tag(tag: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=128).contains(&tag.len()) && tag.bytes().all(is_allowed)
}

/// Returns whether `host` has only the characters of a host name or an IP address, with a port.
fn is_registry(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".:-[]".contains(&byte);
    host.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
        && host.bytes().all(is_allowed)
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
        ] {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }
}
