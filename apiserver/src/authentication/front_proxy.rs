//! Tells an aggregated API server the user of a request (Kubernetes' request header
//! authentication). The server believes the headers because of the member's client certificate.
use crate::extension::client::ClientCertificate;
use api::status::Status;
use api::user::UserInfo;
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The common name of the client certificate.
pub const CLIENT_NAME: &str = "front-proxy-client";

const USER: &str = "X-Remote-User";
const UID: &str = "X-Remote-Uid";
const GROUP: &str = "X-Remote-Group";
const EXTRA_PREFIX: &str = "X-Remote-Extra-";
const EXTRA_KEY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The keys of the ConfigMap `extension-apiserver-authentication` that are lists, each with the
/// item that it must have.
pub(crate) const PUBLISHED: [(&str, &str); 5] = [
    ("requestheader-allowed-names", CLIENT_NAME),
    ("requestheader-username-headers", USER),
    ("requestheader-uid-headers", UID),
    ("requestheader-group-headers", GROUP),
    ("requestheader-extra-headers-prefix", EXTRA_PREFIX),
];

/// The client certificate for aggregated API servers.
#[derive(Clone)]
pub struct FrontProxy {
    pub client: ClientCertificate,
    /// A CA that signs nothing else.
    pub authority_pem: String,
}

/// Adds the user to `headers`, which have no `X-Remote-*` yet.
///
/// # Errors
/// 400 if the server would read another name than the user has.
pub(crate) fn add(headers: &mut HeaderMap, user: &UserInfo) -> Result<(), Status> {
    let mut append = |name: &str, text: &str| {
        let invalid =
            || Status::bad_request(format!("{text:?} cannot be sent in the header {name}"));
        // HTTP drops the white space around a value.
        if text.trim_ascii() != text {
            return Err(invalid());
        }
        let name = HeaderName::try_from(name).map_err(|_| invalid())?;
        let value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| invalid())?;
        headers.try_append(name, value).map(drop).map_err(|_| invalid())
    };

    append(USER, &user.name)?;
    if !user.uid.is_empty() {
        append(UID, &user.uid)?;
    }
    for group in &user.groups {
        append(GROUP, group)?;
    }
    for (key, values) in &user.extra {
        let name = format!("{EXTRA_PREFIX}{}", utf8_percent_encode(key, EXTRA_KEY));
        for value in values {
            append(&name, value)?;
        }
    }
    Ok(())
}
