//! The requests of one pull to one endpoint: retries, redirects and authentication (containerd:
//! `core/remotes/docker`, `resolver.go` and `authorizer.go`).
//!
//! What must stay true:
//!
//! - The password goes only to the endpoint, and to the token service that the endpoint itself
//!   names. The challenge of a server behind a redirect is answered anonymously.
//! - A token goes only to the server whose challenge it answers.
//! - No error has a password or a token that was sent, although a server may repeat them. Errors
//!   become Events, which tenants read.
//! - A tenant chooses the registry, so a registry cannot send the node to the services that only
//!   the node reaches.
//!
//! A request is repeated after 408, 429, 500, 502, 503, 504, a closed connection or silence. A
//! mirror that has served nothing yet gets retries only after 408 and 429, so that it does not
//! delay the next endpoint.
use super::challenge::{self, Challenge};
use super::url::{self, has_local_address, is_same_server, origin_of, without_query};
use crate::image::endpoint::{RegistryEndpoint, has_tls};
use crate::image::registries::PullSource;
use crate::limits::{
    MANIFEST_BYTES_MAX, REDIRECTS_MAX, REGISTRY_CHALLENGES_MAX, REGISTRY_RETRIES, REGISTRY_WAIT,
};
use api::format::shell;
use bytes::Bytes;
use http_body_util::Full;
use https::body::{Evicted, ReadError, Share, pieces};
use https::retry::{Retries, is_broken_connection, retry_after};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION, RANGE, WWW_AUTHENTICATE};
use hyper::{Method, Request, StatusCode, Uri};
use model::redaction::KnownCredentials;
use node::image::reference::Reference;
use node::runtime::{Credentials, RuntimeError};
use rt::fair::Charge;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) type Response = hyper::Response<hyper::body::Incoming>;

const ACCEPTED_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, \
    application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, */*";

/// Whether another endpoint is tried if this one fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fallback {
    Available,
    None,
}

pub(super) struct RegistryClient<'a> {
    pub(super) source: PullSource,
    pub(super) reference: &'a Reference,
    http: https::Client,
    fallback: Fallback,
    /// A request has succeeded, so the endpoint is reachable and has the image.
    has_served: AtomicBool,
    /// The `Authorization` header for each origin that has sent a challenge. It is locked while a
    /// token is fetched, so that the downloads of several layers share one.
    authorizations: tokio::sync::Mutex<BTreeMap<String, String>>,
    /// Each form of the password, and each token that this pull has got.
    sent: parking_lot::Mutex<KnownCredentials>,
    /// This pull's part of the memory for manifests and tokens.
    share: &'a Share<String>,
    /// The decoded documents count until the pull ends, because it keeps some of them that long.
    decoded: parking_lot::Mutex<Vec<Charge<String>>>,
}

/// What a request asks for, at whichever address.
#[derive(Clone, Copy)]
pub(super) enum RequestKind<'a> {
    Head,
    Get,
    /// A GET for the content from this offset.
    Resume(u64),
    /// A POST of this form.
    Post(&'a str),
}

impl<'a> RegistryClient<'a> {
    pub(super) fn new(
        source: PullSource,
        reference: &'a Reference,
        fallback: Fallback,
        share: &'a Share<String>,
    ) -> Self {
        let tls = source.tls.clone().unwrap_or_else(https::Tls::machine);
        let mut sent = KnownCredentials::new();
        if let Some(login) = &source.credentials {
            sent = login.sent_forms();
            // The form of OAuth 2 has it in this encoding.
            sent.add(&url::encode(&login.password));
        }
        Self {
            source,
            sent: sent.into(),
            reference,
            http: https::Client::new(tls).with_proxies_from_env(),
            fallback,
            has_served: AtomicBool::new(false),
            authorizations: tokio::sync::Mutex::default(),
            share,
            decoded: parking_lot::Mutex::default(),
        }
    }

    /// Sends a request, follows redirects and answers challenges. Returns the last response,
    /// whatever its status is.
    pub(super) async fn request(
        &self,
        kind: RequestKind<'_>,
        address: &str,
        retries: &mut Retries,
    ) -> Result<Response, RuntimeError> {
        let mut address = address.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send_authorized(kind, &address, retries).await?;
            if !response.status().is_redirection() {
                self.has_served.fetch_or(response.status().is_success(), Ordering::Relaxed);
                return Ok(response);
            }
            address = self.redirect_target(&address, &response)?;
        }
        Err(self.failure("too many redirects"))
    }

    /// Downloads a manifest or an index, again if its body breaks off.
    pub(super) async fn get_document(&self, address: &str) -> Result<Bytes, RuntimeError> {
        let mut retries = Retries::new(REGISTRY_RETRIES);
        loop {
            let response = self.request(RequestKind::Get, address, &mut retries).await?;
            if response.status() != StatusCode::OK {
                return Err(self.refusal(response).await);
            }
            match self.read_document(response).await {
                Err(Fault::Transient(_)) if retries.wait(None).await => {}
                result => return result.map_err(Fault::into_error),
            }
        }
    }

    /// Reserves the memory that decoding a JSON document needs, until the pull ends.
    pub(super) fn reserve_for(&self, document: &[u8]) -> Result<(), RuntimeError> {
        let charge = self.share.charge(model::json::memory::estimate(document));
        self.decoded.lock().push(charge.map_err(out_of_memory)?);
        Ok(())
    }

    /// The error for a response without success.
    pub(super) async fn refusal(&self, response: Response) -> RuntimeError {
        let status = response.status();
        let what = match status {
            StatusCode::NOT_FOUND => "not found",
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                "access denied, or it does not exist"
            }
            _ => "the registry returned an error",
        };
        let proxy = response.extensions().get::<https::Proxy>();
        let way = proxy.map(|proxy| format!(" through the proxy {proxy}")).unwrap_or_default();
        let pause = retry_after(response.headers())
            .map(|pause| format!("; it asks to wait {} s", pause.as_secs()))
            .unwrap_or_default();

        // The status is the error even if the body cannot be read.
        let body = self.read_document(response).await.unwrap_or_default();
        let message = error_message(&body, &self.sent.lock());
        self.failure(format_args!("{what} ({status}{message}){way}{pause}"))
    }

    /// Removes the sent credentials from any error of this pull, such as one that names a URL or a
    /// media type of the server's choice.
    pub(super) fn redact(&self, error: RuntimeError) -> RuntimeError {
        let text = error.to_string();
        let redacted = self.sent.lock().redact(&text);
        if redacted == text { error } else { RuntimeError::Pull(redacted) }
    }

    pub(super) fn failure(&self, reason: impl Display) -> RuntimeError {
        RuntimeError::Pull(format!("failed to pull {}: {reason}", self.reference))
    }

    fn redirect_target(&self, address: &str, response: &Response) -> Result<String, RuntimeError> {
        match response.headers().get(LOCATION).and_then(|value| value.to_str().ok()) {
            Some(location) => Ok(url::redirect_target(address, location)),
            None => Err(self.failure(format_args!(
                "{} sent a redirect without a Location header",
                without_query(address)
            ))),
        }
    }

    /// Sends a request with the token of its server, and gets a new one if that is refused.
    async fn send_authorized(
        &self,
        kind: RequestKind<'_>,
        address: &str,
        retries: &mut Retries,
    ) -> Result<Response, RuntimeError> {
        let origin = origin_of(address);
        let mut sent = self.authorizations.lock().await.get(&origin).cloned();
        let mut response = self.send(kind, address, sent.as_deref(), retries).await?;
        for _ in 0..REGISTRY_CHALLENGES_MAX {
            if response.status() != StatusCode::UNAUTHORIZED {
                break;
            }

            let mut known = self.authorizations.lock().await;
            // The download of another layer may have renewed the token meanwhile.
            if known.get(&origin) == sent.as_ref() {
                let headers = response.headers().get_all(WWW_AUTHENTICATE).iter();
                let mut texts = headers.map(|header| String::from_utf8_lossy(header.as_bytes()));
                let bearer = texts.find_map(|text| challenge::bearer(&text));
                let answer = self.answer_challenge(&origin, bearer).await?;
                if sent.as_ref() == Some(&answer) {
                    break;
                }
                self.sent.lock().add(&answer);
                known.insert(origin.clone(), answer);
            }
            sent = known.get(&origin).cloned();
            drop(known);
            response = self.send(kind, address, sent.as_deref(), retries).await?;
        }
        Ok(response)
    }

    /// Returns the `Authorization` header for the server at `origin`. Without a `bearer` challenge,
    /// that server wants the password itself.
    async fn answer_challenge(
        &self,
        origin: &str,
        bearer: Option<Challenge>,
    ) -> Result<String, RuntimeError> {
        let is_endpoint = is_same_server(&self.source.endpoint.origin, origin);
        let login = if is_endpoint { self.source.credentials.as_ref() } else { None };
        match (bearer, login) {
            (Some(challenge), _) => self.fetch_token(&challenge, login).await,
            (None, Some(login)) => Ok(login.basic_header()),
            (None, None) if is_endpoint && self.source.endpoint.is_mirror() => {
                Err(self.failure(format_args!(
                    "the mirror {origin} requires a user name and a password; in the file of \
                     --private-registry, add them below `configs`, or set forward_pull_secrets"
                )))
            }
            (None, None) if is_endpoint => Err(RuntimeError::Pull(format!(
                "{} requires a user name and a password; add an imagePullSecret",
                self.reference.registry
            ))),
            (None, None) => Err(self.failure(format_args!(
                "access denied: the registry redirects to {origin}, which requires a password; a \
                 password follows no redirect, so name that server in the image"
            ))),
        }
    }

    /// Gets a token (distribution: "Token Authentication Specification"), and returns its header.
    async fn fetch_token(
        &self,
        challenge: &Challenge,
        login: Option<&Credentials>,
    ) -> Result<String, RuntimeError> {
        let realm = challenge.realm.as_ref().ok_or_else(|| {
            RuntimeError::Pull("the registry's authentication challenge has no realm".into())
        })?;
        if login.is_some() && self.source.is_forwarded && !has_tls(realm) {
            return Err(self.failure(format_args!(
                "the mirror's token service {} does not use HTTPS, so it gets no pod's password",
                origin_of(realm)
            )));
        }

        let own = format!("repository:{}:pull", self.source.endpoint.repository(&self.source.path));
        let asked = challenge.scopes.split_whitespace();
        let scopes: BTreeSet<&str> = asked.chain([own.as_str()]).collect();
        let service = challenge.service.as_ref().map(|service| ("service", service.as_str()));

        let mut parameters: Vec<_> = scopes.iter().map(|scope| ("scope", *scope)).collect();
        parameters.extend(service);
        let separator = if realm.contains('?') { '&' } else { '?' };
        let address = format!("{realm}{separator}{}", url::query(&parameters));
        let mut response = self.call_token_service(&address, login).await?;

        // containerd tries OAuth 2 first, so a service may work with it although it has no GET.
        if let Some(login) = login
            && matches!(response.status(), StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED)
        {
            let scopes = Vec::from_iter(scopes).join(" ");
            let mut form = vec![
                ("grant_type", "password"),
                ("client_id", "rutter"),
                ("username", login.user.as_str()),
                ("password", login.password.as_str()),
                ("scope", scopes.as_str()),
            ];
            form.extend(service);
            let mut retries = Retries::new(REGISTRY_RETRIES);
            response =
                self.send(RequestKind::Post(&url::query(&form)), realm, None, &mut retries).await?;
        }

        let realm = without_query(realm);
        let status = response.status();
        if !status.is_success() {
            return Err(RuntimeError::Pull(format!("token request to {realm} failed ({status})")));
        }
        let text = self.read_document(response).await.map_err(Fault::into_error)?;
        // The parser's message could quote the token.
        let answer: TokenResponse = serde_json::from_slice(&text)
            .map_err(|_| RuntimeError::Pull(format!("invalid token response from {realm}")))?;
        let mut tokens = [answer.access_token, answer.token].into_iter().flatten();
        tokens
            .find(|token| !token.is_empty())
            .map(|token| format!("Bearer {token}"))
            .ok_or_else(|| RuntimeError::Pull(format!("{realm} sent no token")))
    }

    /// Follows the redirects of a token service. Only its own server gets the password.
    async fn call_token_service(
        &self,
        first_address: &str,
        login: Option<&Credentials>,
    ) -> Result<Response, RuntimeError> {
        let mut retries = Retries::new(REGISTRY_RETRIES);
        let mut authorization = login.map(Credentials::basic_header);
        let mut address = first_address.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            if !is_same_server(first_address, &address) {
                authorization = None;
            }
            let response = self
                .send(RequestKind::Get, &address, authorization.as_deref(), &mut retries)
                .await?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            address = self.redirect_target(&address, &response)?;
        }
        Err(self.failure("too many redirects of the token service"))
    }

    /// Sends a request to one address, and repeats it after a transient fault.
    async fn send(
        &self,
        kind: RequestKind<'_>,
        address: &str,
        authorization: Option<&str>,
        retries: &mut Retries,
    ) -> Result<Response, RuntimeError> {
        let uri: Uri = address.parse().map_err(|error| {
            RuntimeError::Pull(format!("invalid URL {:?}: {error}", without_query(address)))
        })?;
        self.check_destination(address, &uri).await?;

        // A mirror that is down must not delay the next endpoint.
        let is_patient = self.fallback == Fallback::None || self.has_served.load(Ordering::Relaxed);
        loop {
            let request = build(kind, uri.clone(), authorization)?;
            let result = self.send_once(request, without_query(address)).await;
            let pause = match &result {
                Ok(response) => match response.status().as_u16() {
                    408 | 429 => retries.next_pause(retry_after(response.headers())),
                    500 | 502..=504 if is_patient => {
                        retries.next_pause(retry_after(response.headers()))
                    }
                    _ => None,
                },
                Err(Fault::Transient(_)) if is_patient => retries.next_pause(None),
                Err(_) => None,
            };
            let Some(pause) = pause else { return result.map_err(Fault::into_error) };
            drop(result);
            rt::sleep(pause).await;
        }
    }

    async fn send_once(
        &self,
        request: Request<Full<Bytes>>,
        shown: &str,
    ) -> Result<Response, Fault> {
        let error = match rt::timeout(REGISTRY_WAIT, self.http.request(request)).await {
            Some(Ok(response)) => return Ok(response),
            Some(Err(error)) => error,
            None => {
                let failure = self.failure(format_args!("{shown} did not answer in time"));
                return Err(Fault::Transient(failure));
            }
        };
        if https::is_unknown_authority(&error) {
            return Err(Fault::Final(self.failure(format_args!(
                "{shown}: certificate signed by unknown authority; add the certificate or its CA \
                 to those of the machine, or as ca_file to the file of --private-registry, and \
                 restart the node"
            ))));
        }

        // Only the innermost cause names the problem, such as a refused client certificate.
        let causes =
            std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
        let cause: String = causes.map(|cause| format!(": {cause}")).collect();
        let failure = self.failure(format_args!("{shown}: {error}{cause}"));
        // At the start, a refused connection means a wrong name. Later it means a restart.
        if is_broken_connection(&error) || self.has_served.load(Ordering::Relaxed) {
            Err(Fault::Transient(failure))
        } else {
            Err(Fault::Final(failure))
        }
    }

    /// Refuses a realm or a redirect with plain HTTP or a local address, unless it stays at the
    /// registry or the operator has configured the registry. If a name changes its address after
    /// this check, the server there still needs a certificate for the name.
    async fn check_destination(&self, address: &str, uri: &Uri) -> Result<(), RuntimeError> {
        let RegistryEndpoint { registry, origin, is_configured, .. } = &self.source.endpoint;
        if *is_configured || origin_of(address) == origin_of(origin) {
            return Ok(());
        }

        let problem = if uri.scheme_str() == Some("https") {
            if !has_local_address(uri).await {
                return Ok(());
            }
            "is a loopback or link-local address"
        } else {
            "does not use HTTPS"
        };
        Err(self.failure(format_args!(
            "the registry refers to {}, which {problem}; to trust this registry, start the node \
             with --registry {}",
            origin_of(address),
            shell::word(&format!("{registry}={origin}"))
        )))
    }

    /// Reads a JSON document, and reserves the memory that decoding it needs.
    async fn read_document(&self, response: Response) -> Result<Bytes, Fault> {
        let reading = self.share.read(pieces(response.into_body()), MANIFEST_BYTES_MAX);
        let text = match rt::timeout(REGISTRY_WAIT, reading).await {
            Some(Ok(text)) => text,
            Some(Err(ReadError::Connection(error))) => {
                let reason = format!("the registry's response is incomplete: {error}");
                return Err(Fault::Transient(self.failure(reason)));
            }
            Some(Err(error)) => {
                let reason = format!("the registry's response is too large: {error}");
                return Err(Fault::Final(self.failure(reason)));
            }
            None => {
                let reason = "timed out reading the registry's response";
                return Err(Fault::Transient(self.failure(reason)));
            }
        };
        self.reserve_for(&text).map_err(Fault::Final)?;
        Ok(text)
    }
}

pub(super) fn out_of_memory(error: Evicted) -> RuntimeError {
    RuntimeError::Pull(format!("the registry's responses are too large: {error}"))
}

/// Why one attempt has failed.
enum Fault {
    /// Another attempt may succeed.
    Transient(RuntimeError),
    Final(RuntimeError),
}

impl Fault {
    fn into_error(self) -> RuntimeError {
        let (Self::Transient(error) | Self::Final(error)) = self;
        error
    }
}

#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

fn build(
    kind: RequestKind<'_>,
    uri: Uri,
    authorization: Option<&str>,
) -> Result<Request<Full<Bytes>>, RuntimeError> {
    let mut request = Request::get(uri)
        .header(ACCEPT, ACCEPTED_TYPES)
        .header("user-agent", concat!("rutter/", env!("CARGO_PKG_VERSION")));
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let built = match kind {
        RequestKind::Head => request.method(Method::HEAD).body(Full::default()),
        RequestKind::Get => request.body(Full::default()),
        RequestKind::Resume(offset) => {
            request.header(RANGE, format!("bytes={offset}-")).body(Full::default())
        }
        RequestKind::Post(form) => request
            .method(Method::POST)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::from(form.to_owned())),
    };
    built.map_err(|error| RuntimeError::Pull(error.to_string()))
}

/// The message in the registry's error response. It is shortened only after the `sent` credentials
/// are removed, because a part of one would not be found.
fn error_message(bytes: &[u8], sent: &KnownCredentials) -> String {
    #[derive(Deserialize)]
    struct Errors {
        errors: Vec<Message>,
    }
    #[derive(Deserialize)]
    struct Message {
        message: String,
    }

    let errors = serde_json::from_slice::<Errors>(bytes).ok();
    errors
        .and_then(|response| response.errors.into_iter().next())
        .map(|error| sent.redact(&error.message))
        .map(|text| format!(": {}", text.chars().take(200).collect::<String>()))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_an_error_response_is_found() {
        let mut sent = KnownCredentials::new();
        sent.add("hunter2");
        assert_eq!(error_message(br#"{"errors":[{"message":"no hunter2"}]}"#, &sent), ": no ***");
        assert_eq!(error_message(b"<html>", &sent), "");
        let long = format!(r#"{{"errors":[{{"message":"{} hunter2"}}]}}"#, "a".repeat(194));
        assert!(error_message(long.as_bytes(), &sent).ends_with("a ***"));
    }
}
