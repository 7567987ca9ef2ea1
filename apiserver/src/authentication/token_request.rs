//! Issues service account tokens, for `serviceaccounts/NAME/token` and for the pods of a node.
use crate::authentication::claims::{Claims, NameAndUid};
use crate::authentication::signer::Signer;
use api::cluster_network::ClusterNetwork;
use api::kinds::core::service_account;
use api::status::{Cause, CauseReason, Reason, Status};
use model::object::{Object, Uid};
use model::revision::Millis;
use std::sync::Arc;
use store::view::View;

/// The allowed range of `expirationSeconds`, as in Kubernetes.
const SECONDS_MIN: i64 = 600;
const SECONDS_MAX: i64 = 1 << 32;
/// The token that pods get by default asks for this lifetime. It is valid for a year, for clients
/// that read it only once (`--service-account-extend-token-expiration`).
const DEFAULT_POD_SECONDS: u64 = 3_607;
const EXTENDED_SECONDS: u64 = 365 * 24 * 3_600;

/// The parameters of a TokenRequest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenSpec {
    pub namespace: String,
    pub account: String,
    /// Empty: the API server's audience.
    pub audiences: Vec<String>,
    pub seconds: i64,
    pub bound: Option<BoundObjectRef>,
}

/// The object whose deletion invalidates the token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BoundObjectRef {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    /// Empty matches any uid.
    pub uid: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedToken {
    pub token: String,
    /// The requested expiry, by which the token should be renewed. It may be valid for longer.
    pub expires: Millis,
    pub audiences: Vec<String>,
}

/// Signs a token with the JWT id `id`. The account and the bound object must exist in `view`.
///
/// # Errors
/// 404, 400, 409 or 422 with Kubernetes' message.
pub fn issue(
    view: &View,
    signer: &Signer,
    spec: TokenSpec,
    now: Millis,
    id: u128,
) -> Result<IssuedToken, Status> {
    let TokenSpec { namespace, account: name, audiences, seconds, bound } = spec;
    let found = view.get("serviceaccounts", &namespace, &name);
    let account = found.ok_or_else(|| Status::not_found("", "serviceaccounts", &name))?;
    let seconds = check_lifetime(seconds)?;
    let issuer = ClusterNetwork::read(view).issuer();
    let audiences = if audiences.is_empty() { vec![issuer.clone()] } else { audiences };
    let begins = now.0 / 1_000;
    let mut claims = Claims {
        issuer,
        audiences: audiences.clone(),
        issued: begins,
        not_before: begins,
        expires: Some(begins + seconds),
        id: Uid(id).to_string(),
        namespace,
        account: name_and_uid(account),
        ..Claims::default()
    };
    if let Some(reference) = &bound {
        bind(view, &mut claims, reference)?;
    }
    let mut payload = claims.to_value();
    let is_for_api = audiences.iter().all(|audience| payload["iss"] == *audience);
    if claims.pod.is_some() && seconds == DEFAULT_POD_SECONDS && is_for_api {
        payload["exp"] = (begins + EXTENDED_SECONDS).into();
        payload["kubernetes.io"]["warnafter"] = (begins + seconds).into();
    }
    Ok(IssuedToken {
        token: signer.sign(&payload),
        expires: Millis((begins + seconds) * 1_000),
        audiences,
    })
}

fn name_and_uid(object: &Object) -> NameAndUid {
    NameAndUid { name: object.key.name.to_string(), uid: object.uid.to_string() }
}

fn check_lifetime(seconds: i64) -> Result<u64, Status> {
    let reason = match seconds {
        ..SECONDS_MIN => "may not specify a duration less than 10 minutes",
        SECONDS_MIN..=SECONDS_MAX => return Ok(seconds.unsigned_abs()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    let message = format!("Invalid value: {seconds}: {reason}");
    let field = "spec.expirationSeconds";
    let text = format!("TokenRequest.authentication.k8s.io \"\" is invalid: {field}: {message}");
    let mut status = Status::new(422, Reason::Invalid, text);
    status.causes =
        vec![Cause { reason: CauseReason::FieldValueInvalid, message, field: field.into() }];
    Err(status.about("authentication.k8s.io", "TokenRequest", ""))
}

/// Adds the bound object to the claims.
fn bind(view: &View, claims: &mut Claims, reference: &BoundObjectRef) -> Result<(), Status> {
    let BoundObjectRef { api_version, kind, name, uid } = reference;
    let find = |resource: &str, namespace: &str| -> Result<Arc<Object>, Status> {
        view.get(resource, namespace, name)
            .cloned()
            .ok_or_else(|| Status::not_found("", resource, name))
    };
    let object = match (api_version.contains('/'), kind.as_str()) {
        (false, "Pod") => {
            let pod = find("pods", &claims.namespace)?;
            let has_account = match pod.facet.field("spec.serviceAccountName") {
                Some(account) => account == claims.account.name,
                None => service_account::of_pod(&pod.value()) == claims.account.name,
            };
            if !has_account {
                return Err(Status::bad_request(format!(
                    "cannot bind token for serviceaccount {:?} to pod running with different \
                     serviceaccount name.",
                    claims.account.name
                )));
            }
            claims.pod = Some(name_and_uid(&pod));
            claims.node = pod.facet.field("spec.nodeName").map(|node| {
                let uid = view.get("nodes", "", node).map(|found| found.uid.to_string());
                NameAndUid { name: node.to_owned(), uid: uid.unwrap_or_default() }
            });
            pod
        }
        (false, "Secret") => {
            let secret = find("secrets", &claims.namespace)?;
            claims.secret = Some(name_and_uid(&secret));
            secret
        }
        (false, "Node") => {
            let node = find("nodes", "")?;
            claims.node = Some(name_and_uid(&node));
            node
        }
        _ => {
            let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
            let what = format!("{group}/{version}, Kind={kind}");
            return Err(Status::bad_request(format!("cannot bind token to object of type {what}")));
        }
    };
    if !uid.is_empty() && *uid != object.uid.to_string() {
        let reason = format!(
            "the UID in the bound object reference ({uid}) does not match the UID in record. \
             The object might have been deleted and then recreated"
        );
        return Err(Status::conflict("", kind, name, &reason));
    }
    Ok(())
}

/// 422 for a TokenRequest whose metadata does not match its path.
#[must_use]
pub(crate) fn metadata_mismatch(account: &str, key: &str, actual: &str, what: &str) -> Status {
    let field = format!("metadata.{key}");
    let message =
        format!("Invalid value: {actual:?}: must match the service account {what} if specified");
    let text =
        format!("TokenRequest.authentication.k8s.io {account:?} is invalid: {field}: {message}");
    let mut status = Status::new(422, Reason::Invalid, text);
    status.causes = vec![Cause { reason: CauseReason::FieldValueInvalid, message, field }];
    status.about("authentication.k8s.io", "TokenRequest", account)
}

/// Parses a TokenRequest.
///
/// # Errors
/// 422 if its metadata names another account.
pub(crate) fn parse_spec(
    request: &serde_json::Value,
    namespace: &str,
    account: &str,
) -> Result<TokenSpec, Status> {
    for (field, own, what) in [("name", account, "name"), ("namespace", namespace, "namespace")] {
        let actual = api::unstructured::text(&request["metadata"], field);
        if !actual.is_empty() && actual != own {
            return Err(metadata_mismatch(account, field, actual, what));
        }
    }
    let spec = &request["spec"];
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let reference = &spec["boundObjectRef"];
    let bound = reference.is_object().then(|| BoundObjectRef {
        api_version: text(&reference["apiVersion"]),
        kind: text(&reference["kind"]),
        name: text(&reference["name"]),
        uid: text(&reference["uid"]),
    });
    Ok(TokenSpec {
        namespace: namespace.to_owned(),
        account: account.to_owned(),
        audiences: spec["audiences"].as_array().into_iter().flatten().map(text).collect(),
        seconds: spec["expirationSeconds"].as_i64().unwrap_or(crate::limits::TOKEN_SECONDS),
        bound,
    })
}
