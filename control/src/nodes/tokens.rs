//! Issues service account tokens for a node's pods. Each token is for the pod's account and is
//! bound to the pod. Pure.
use crate::nodes::report::Rejection;
use api::typed::core_v1::Pod;
use apiserver::authentication::signer::Signer;
use apiserver::authentication::token_request::{BoundObjectRef, IssuedToken, TokenSpec, issue};
use model::object::Uid;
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
) -> Result<IssuedToken, Rejection> {
    let key = Key::new(Pod::RESOURCE, request.namespace, request.pod);
    let pod = view.get_key(&key).ok_or_else(|| format!("{key} not found"))?;
    if pod.facet.field("spec.nodeName") != Some(node) {
        return Err(format!("{key} is not on node {node}"));
    }
    if Uid::parse(request.uid) != Some(pod.uid) {
        return Err(format!("{key} was recreated with uid {}", pod.uid));
    }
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
    let failed = |error: api::status::Status| format!("failed to fetch token: {}", error.message);
    issue(view, signer, wanted, now, id).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Member;
    use model::command::{Change, Condition, Write};
    use serde_json::{Value, json};

    async fn write(member: &Member, resource: &str, value: Value) -> String {
        let name = value["metadata"]["name"].as_str().expect("a name").to_owned();
        let key = Key::new(resource, "d", &name);
        let change = Change::Put(api::kinds::body(resource, &value).expect("a body"));
        let writes = vec![Write { key: key.clone(), condition: Condition::Absent, change }];
        member.submit(store::testing::command(rt::unique(), writes)).await.expect("it is written");
        member.view().get_key(&key).expect("written").uid.to_string()
    }

    #[tokio::test]
    async fn a_node_gets_tokens_for_its_own_pods_only() {
        let member = Member::standalone();
        let account = json!({
            "apiVersion": "v1", "kind": "ServiceAccount",
            "metadata": {"namespace": "d", "name": "default"},
        });
        write(&member, "serviceaccounts", account).await;
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "d", "name": "p"},
            "spec": {"nodeName": "n1"},
        });
        let uid = write(&member, "pods", pod).await;
        let (view, signer) = (member.view(), Signer::from_seed(&[1; 32]));
        let ask = |node: &str, pod: &str, uid: &str, seconds: u64| {
            let request = TokenRequest { namespace: "d", pod, uid, audience: "", seconds };
            for_pod(&view, &signer, node, &request, Millis(1_000), 7)
        };
        assert_eq!(ask("n1", "p", &uid, 600).expect("issued").expires, Millis(601_000));
        let table = [
            (ask("n2", "p", &uid, 600), "is not on node n2"),
            (ask("n1", "q", &uid, 600), "not found"),
            (ask("n1", "p", "00000000-0000-0000-0000-000000000001", 600), "was recreated"),
            (ask("n1", "p", &uid, 60), "may not specify a duration less than 10 minutes"),
        ];
        for (refused, expected) in table {
            assert!(refused.expect_err(expected).contains(expected), "{expected}");
        }
    }
}
