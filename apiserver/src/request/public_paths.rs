//! The paths that a client may request without credentials.

/// Health checks are always allowed, even before any role exists.
const HEALTH_PATHS: [&str; 3] = ["/healthz", "/livez", "/readyz"];

/// Whether an unauthenticated client may request `path`. The request is then authorized as
/// `system:unauthenticated`.
#[must_use]
pub(crate) fn allows_anonymous(path: &str) -> bool {
    is_health_check(path) || path.trim_end_matches('/') == "/version"
}

/// Whether `path` is one of `HEALTH_PATHS` or lies below one, such as `/livez/ping`.
#[must_use]
pub(crate) fn is_health_check(path: &str) -> bool {
    let under = |top: &&str| {
        path.strip_prefix(*top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    HEALTH_PATHS.iter().any(under)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_health_checks_and_the_version_are_public() {
        assert!(
            allows_anonymous("/livez/ping")
                && !allows_anonymous("/livezz")
                && !allows_anonymous("/api")
                && allows_anonymous("/version/")
        );
    }
}
