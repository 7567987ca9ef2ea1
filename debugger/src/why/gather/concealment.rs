//! Hides the values of a pod's Secrets in the output that an explanation quotes.
//!
//! The caller supplies that output, and could test guesses by watching what is hidden. So only the
//! Secrets that the caller may read count.
use crate::why::answer::Container;
use crate::why::gather::log_reader::LogReader;
use api::format::base64;
use api::kinds::core::pod::references::secrets;
use api::typed::core_v1::{Pod, Secret, Service};
use model::object::key::Key;
use model::redaction::{DISTINCT_BYTES_MIN, KnownCredentials};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Returns `output` without the values that the container may have got from Secrets.
pub(crate) fn conceal<'a>(
    log: LogReader<'_>,
    container: &Container,
    output: Cow<'a, str>,
) -> Cow<'a, str> {
    let namespace = &container.namespace;
    let Some(pod) = log.get(&Key::new(Pod::RESOURCE, namespace, &container.pod)) else {
        return output;
    };
    let mut values = KnownCredentials::new();
    let mut is_quoted = false;
    for name in BTreeSet::from_iter(secrets(&log.decode(&pod))) {
        let secret = log.get(&Key::new(Secret::RESOURCE, namespace, name));
        let Some(secret) = secret.and_then(|secret| log.past.access.open(&secret)) else {
            continue;
        };
        let data = log.decode_at(&secret, &["data"]);
        let encoded = data.as_object().into_iter().flat_map(|data| data.values());
        for bytes in encoded.filter_map(|value| base64::decode(value.as_str()?)) {
            // The output has a time before each line of a value.
            for line in String::from_utf8_lossy(&bytes).lines().map(str::trim) {
                if is_private(log, namespace, line) && output.contains(line) {
                    values.add(line);
                    is_quoted = true;
                }
            }
        }
    }
    if is_quoted { values.redact(&output).into() } else { output }
}

/// Secrets also hold ports, switches and the addresses of Services, which explain an error.
fn is_private(log: LogReader<'_>, namespace: &str, value: &str) -> bool {
    let host = value.split(['.', ':']).next().unwrap_or_default();
    let is_address = !value.contains(['@', '/'])
        && log.get(&Key::new(Service::RESOURCE, namespace, host)).is_some();
    let is_setting = value.len() < DISTINCT_BYTES_MIN
        && (value.parse::<u16>().is_ok() || value.chars().all(char::is_alphabetic));
    !is_address && !is_setting
}
