//! Issues service account tokens for a node's pods. Each token is for the pod's account and is
//! bound to the pod. Pure.
use crate::nodes::report_error::ReportError;
use api::typed::core_v1::Pod;
use apiserver::admission::node_restriction;
use apiserver::authentication::signer::Signer;
use apiserver::authentication::token_request::{BoundObjectRef, IssuedToken, TokenSpec, issue};
use feed::rejection::Rejection;
use model::object::key::Key;
use model::revision::Millis;
use store::view::View;

/// A node's request for a token.
pub(crate) struct TokenRequest<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) pod: &'a str,
    pub(crate) uid: &'a str,
    pub(crate) audience: &'a str,
    pub(crate) seconds: u64,
}

/// Issues the token with `id` as its identifier.
pub(crate) fn for_pod(
    view: &View,
    signer: &Signer,
    node: &str,
    request: &TokenRequest<'_>,
    now: Millis,
    id: u128,
) -> Result<IssuedToken, ReportError> {
    let key = Key::new(Pod::RESOURCE, request.namespace, request.pod);
    let pod = view.get_key(&key).ok_or(Rejection::NotFound(key))?;
    let bound = BoundObjectRef {
        api_version: Pod::API_VERSION.into(),
        kind: Pod::KIND.into(),
        name: request.pod.to_owned(),
        uid: request.uid.to_owned(),
    };
    let wanted = TokenSpec {
        namespace: request.namespace.to_owned(),
        account: pod
            .facet
            .field("spec.serviceAccountName")
            .unwrap_or(api::kinds::core::service_account::DEFAULT)
            .to_owned(),
        audiences: Some(request.audience.to_owned())
            .filter(|audience| !audience.is_empty())
            .into_iter()
            .collect(),
        seconds: i64::try_from(request.seconds).unwrap_or(i64::MAX),
        bound: Some(bound),
    };
    // An agent needs no token beyond those of its pods' volumes, so RBAC grants none over link.
    node_restriction::tokens::check(view, node, &wanted, &|_| false).map_err(ReportError::Token)?;
    issue(view, signer, wanted, now, id).map_err(ReportError::Token)
}
