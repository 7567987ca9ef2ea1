//! Signs approved CertificateSigningRequests as Kubernetes' built-in signers do, and auto-approves
//! authorized requests for kubelet client certificates. Only members have the CA key; other
//! approvers use the API.
use crate::authority::CurrentAuthority;
use crate::limits::SETUP_RETRY_PAUSE;
use api::authorization::AuthorizationAttributes;
use api::typed::List;
use api::typed::certificates_v1::{CertificateSigningRequest, CertificateSigningRequestSpec};
use api::typed::rbac_v1::{ClusterRole, ClusterRoleBinding};
use api::user::UserInfo;
use apiserver::server::ApiServer;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use consensus::{Leader, Member};
use model::command::{Command, CommandId};
use model::object::Object;
use model::revision::Millis;
use pki::csr_signers::{CertificateRequest, Signer};
use serde_json::{Value, json};
use store::view::{ResourceSubset, View};

const REQUESTS: &str = CertificateSigningRequest::RESOURCE;
/// The resources on which the result depends: the requests, and the RBAC rules for auto-approval.
const INPUT_RESOURCES: [&str; 3] = [REQUESTS, ClusterRole::RESOURCE, ClusterRoleBinding::RESOURCE];
/// The actor of approvals and certificates in the log.
const ACTOR: &str = "system:controller:certificate-controller";

/// The leader's task that approves and signs requests.
pub(crate) struct CsrSigner {
    pub(crate) member: Member,
    pub(crate) api: ApiServer,
    pub(crate) authority: CurrentAuthority,
}

impl CsrSigner {
    /// Approves and signs requests during one term.
    pub(crate) async fn lead(&self, leader: Leader) {
        let mut settled = ResourceSubset::default();
        while leader.is_current() {
            let view = leader.view();
            // Do not read pending requests again while nothing changes.
            if !settled.is_current(&view) && self.reconcile(&leader, &view).await {
                settled = view.part(&INPUT_RESOURCES);
            }
            drop(view);
            rt::sleep(SETUP_RETRY_PAUSE).await;
        }
    }

    /// Advances each open request by one step. Returns true if there was nothing to do.
    async fn reconcile(&self, leader: &Leader, view: &View) -> bool {
        let mut settled = true;
        let now = self.member.now();
        for request in view.list(REQUESTS, None) {
            let Some((next, note)) = self.advance(view, request, now) else { continue };
            settled = false;
            let write = match api::writes::update(request, &next) {
                Ok(write) => write,
                Err(error) => {
                    tracing::warn!(
                        request = %request.key, %error,
                        "cannot update a CertificateSigningRequest, will retry"
                    );
                    continue;
                }
            };
            let command = Command {
                id: CommandId(rt::unique()),
                actor: ACTOR.into(),
                agent: "certificates".into(),
                cause: request.revision,
                read: view.revision(),
                read_index: view.index(),
                note: note.into(),
                writes: vec![write],
            };
            if let Err(error) = leader.submit(command).await {
                tracing::debug!(%error, "cannot update a CertificateSigningRequest, will retry");
            }
        }
        settled
    }

    /// Takes one step for a request: approves it, or signs it if it is approved already. Returns
    /// the updated request and a note for the log, or `None` if there is nothing to do.
    fn advance(&self, view: &View, object: &Object, now: Millis) -> Option<(Value, String)> {
        // Requests that are finished, incomplete or for another program's signer stay as they are.
        let mut value = object.value();
        let request = CertificateSigningRequest::new(&value);
        let spec = request.spec();
        let signer = Signer::named(spec.signer_name())?;
        let is_signed = !request.status().certificate().is_empty();
        if is_signed || has_condition(request, "Denied") || has_condition(request, "Failed") {
            return None;
        }
        if spec.request().is_empty() || !spec.usages().json().is_array() {
            return None;
        }

        let pem = STANDARD.decode(spec.request()).ok()?;
        let usages: Vec<&str> = spec.usages().iter().collect();
        let csr = CertificateRequest::read(&pem);

        // The approval is a write of its own, and the next round signs. A request that cannot be
        // approved here is not denied, because an administrator may still approve it.
        if !has_condition(request, "Approved") {
            let csr = csr.ok()?;
            let how = self.auto_approval(view, spec, signer, &csr, &usages)?;
            let message = format!("Auto approving {how} after SubjectAccessReview.");
            add_condition(&mut value, ("Approved", "AutoApproved", &message), now);
            return Some((value, message));
        }

        // An approval does not override the signer's rules for names and usages.
        let objection = match &csr {
            Ok(csr) => signer.rejection(csr, &usages),
            Err(error) => Some(error.to_string()),
        };
        let seconds = spec.expiration_seconds().and_then(|seconds| u64::try_from(seconds).ok());
        let signed = match objection {
            Some(error) => Err(error),
            None => self
                .authority
                .get()
                .grant(
                    &pem,
                    &usages,
                    seconds,
                    now,
                    https::PROVIDER.signature_verification_algorithms.all,
                )
                .map_err(|error| error.to_string()),
        };

        // A failure becomes a condition, so the client sees the reason and no round tries again.
        let note = match signed {
            Ok(certificate) => {
                let field = CertificateSigningRequest::FIELD.status().certificate();
                field.set(&mut value, STANDARD.encode(certificate));
                format!("signed for {}", csr.map(|csr| csr.name).unwrap_or_default())
            }
            Err(error) => {
                add_condition(&mut value, ("Failed", "SignerValidationFailure", &error), now);
                error
            }
        };
        Some((value, note))
    }

    /// Describes the certificate if it can be auto-approved: a kubelet client certificate whose
    /// requester is authorized for it.
    fn auto_approval(
        &self,
        view: &View,
        spec: CertificateSigningRequestSpec<'_>,
        signer: Signer,
        csr: &CertificateRequest,
        usages: &[&str],
    ) -> Option<&'static str> {
        if signer != Signer::KubeletClient || signer.rejection(csr, usages).is_some() {
            return None;
        }
        let user = requester(spec);
        let may = |subresource| self.may_create(view, &user, subresource);
        if *user.name == *csr.name && may("selfnodeclient") {
            return Some("self kubelet client certificate");
        }
        may("nodeclient").then_some("kubelet client certificate")
    }

    /// Whether `user` may create this subresource of CertificateSigningRequests, which is how RBAC
    /// grants the automatic approval.
    fn may_create(&self, view: &View, user: &UserInfo, subresource: &str) -> bool {
        let group = "certificates.k8s.io";
        let resource = "certificatesigningrequests";
        let attempt = AuthorizationAttributes {
            verb: "create",
            group,
            resource,
            subresource,
            ..AuthorizationAttributes::default()
        };
        self.api.is_authorized(view, user, &attempt)
    }
}

/// The requesting user, as the API server recorded it.
fn requester(spec: CertificateSigningRequestSpec<'_>) -> UserInfo {
    fn owned<'a>(list: List<'a, &'a str>) -> Vec<Box<str>> {
        list.iter().map(Into::into).collect()
    }
    UserInfo {
        name: spec.username().into(),
        uid: spec.uid().into(),
        groups: owned(spec.groups()),
        extra: spec.extra().iter().map(|(name, values)| (name.into(), owned(values))).collect(),
    }
}

fn has_condition(request: CertificateSigningRequest<'_>, kind: &str) -> bool {
    let mut conditions = request.status().conditions().iter();
    conditions.any(|condition| condition.r#type() == kind && condition.status().is_true())
}

fn add_condition(request: &mut Value, (kind, reason, message): (&str, &str, &str), now: Millis) {
    let now = now.rfc3339();
    let condition = json!({"type": kind, "status": "True", "reason": reason, "message": message,
        "lastUpdateTime": now, "lastTransitionTime": now});
    CertificateSigningRequest::FIELD.status().conditions().push(request, condition);
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Change, Condition, Write};

    /// A request for `CN=system:node:n9, O=system:nodes` over a P-256 key.
    const NODE: &str = include_str!("../../tests/node.csr");

    fn object(
        signer: &str,
        user: &str,
        groups: &[&str],
        usages: &[&str],
        conditions: Value,
    ) -> Value {
        json!({
            "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
            "metadata": {"name": "r"},
            "spec": {
                "signerName": signer, "request": STANDARD.encode(NODE), "usages": usages,
                "username": user, "groups": groups, "expirationSeconds": 3_600,
            },
            "status": {"conditions": conditions},
        })
    }

    async fn after(value: &Value) -> Value {
        let member = Member::standalone();
        let authority = pki::authority::Authority::generate("c", rt::wall()).expect("founded");
        let authority = CurrentAuthority::new(authority.into());
        let api = ApiServer::new(apiserver::state::ServerConfig::new(member.clone()));
        apiserver::bootstrap::bootstrap(&api, 6443).await.expect("founded");
        let body = api::kinds::body(REQUESTS, value).expect("a body");
        let key = model::object::key::Key::new(REQUESTS, "", "r");
        let writes = vec![Write {
            key: key.clone(),
            condition: Condition::Absent,
            change: Change::Put(body),
        }];
        member.submit(store::testing::command(rt::unique(), writes)).await.expect("it is written");
        let certificates = CsrSigner { member: member.clone(), api, authority };
        for _ in 0..3 {
            certificates.reconcile(&member.as_leader().expect("it leads"), &member.view()).await;
        }
        member.view().get_key(&key).expect("it is there").value()["status"].clone()
    }

    const KUBELET: &str = "kubernetes.io/kube-apiserver-client-kubelet";
    const CLIENT: [&str; 2] = ["digital signature", "client auth"];

    #[tokio::test]
    async fn a_node_that_bootstraps_gets_its_certificate() {
        let groups = [
            "system:bootstrappers",
            "system:bootstrappers:kubeadm:default-node-token",
            "system:authenticated",
        ];
        let unauthorized =
            after(&object(KUBELET, "bob", &["system:authenticated"], &CLIENT, json!([]))).await;
        assert_eq!(unauthorized["certificate"], Value::Null, "the request is not approved");
        let own = after(&object(
            KUBELET,
            "system:node:n9",
            &["system:nodes", "system:authenticated"],
            &CLIENT,
            json!([]),
        ))
        .await;
        assert_eq!(own["certificate"], Value::Null, "renewal needs a binding that allows it");
        let approved = json!([{"type": "Approved", "status": "True"}]);
        let signed =
            after(&object(KUBELET, "system:bootstrap:x", &groups, &CLIENT, approved.clone())).await;
        let pem = STANDARD
            .decode(signed["certificate"].as_str().expect("a certificate"))
            .expect("base64");
        assert!(pem.starts_with(b"-----BEGIN CERTIFICATE-----"), "{signed}");
        let denied = json!([{"type": "Denied", "status": "True"}]);
        assert_eq!(
            after(&object(KUBELET, "b", &groups, &CLIENT, denied)).await["certificate"],
            Value::Null
        );
        let serving = "kubernetes.io/kubelet-serving";
        let failed = after(&object(
            serving,
            "b",
            &groups,
            &["digital signature", "server auth"],
            approved.clone(),
        ))
        .await;
        assert_eq!(
            (&failed["certificate"], &failed["conditions"][1]["type"]),
            (&Value::Null, &json!("Failed"))
        );
        let foreign = after(&object("example.com/mine", "b", &groups, &CLIENT, approved)).await;
        assert_eq!(
            (&foreign["certificate"], foreign["conditions"].as_array().map(Vec::len)),
            (&Value::Null, Some(1))
        );
    }
}
