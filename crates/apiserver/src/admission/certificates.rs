//! CertificateApproval, CertificateSigning and CertificateSubjectRestriction: who approves or signs a request for a certificate must be
//! allowed to do that for its signer, and nobody gets the names of its administrators or of the cluster's own members by way of the API.
use crate::identity::{ADMINISTRATORS, MASTERS};
use api::admission::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin, text};
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use serde_json::Value;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::FromDer;

pub const APPROVAL: Plugin = Plugin { name: "CertificateApproval", admit: None, validate: Some(approval) };
pub const SIGNING: Plugin = Plugin { name: "CertificateSigning", admit: None, validate: Some(signing) };
pub const SUBJECT: Plugin = Plugin { name: "CertificateSubjectRestriction", admit: None, validate: Some(subject) };

const REQUESTS: &str = "certificatesigningrequests.certificates.k8s.io";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// The signer that the request is for, if it is changed through this subresource. It is that of the object as it was.
fn signer<'a>(request: &AdmissionRequest<'a>, subresource: &str) -> Option<&'a str> {
    let concerns = &*request.kind.resource == REQUESTS && request.subresource == subresource;
    let old = request.old.filter(|_| concerns && request.operation == Operation::Update)?;
    Some(text(&old["spec"], "signerName"))
}

/// Whether the asker may do this for a signer, or for all of its domain.
fn may(request: &AdmissionRequest<'_>, verb: &str, signer: &str) -> bool {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    let also = AuthorizationAttributes {
        verb,
        group: "certificates.k8s.io",
        resource: "signers",
        ..AuthorizationAttributes::default()
    };
    [signer, domain.as_str()].into_iter().any(|name| (request.may)(&AuthorizationAttributes { name, ..also }))
}

fn approval(request: &AdmissionRequest<'_>, object: &Value, _: &mut AdmissionResponse) -> Result<(), Status> {
    match signer(request, "approval") {
        Some(signer) if !may(request, "approve", signer) => {
            let why = format!("user not permitted to approve requests with signerName {signer:?}");
            Err(request.forbidden(object, &why))
        }
        _ => Ok(()),
    }
}

fn signing(request: &AdmissionRequest<'_>, object: &Value, _: &mut AdmissionResponse) -> Result<(), Status> {
    let same = request.old.is_some_and(|old| old["status"]["certificate"] == object["status"]["certificate"]);
    match signer(request, "status") {
        Some(signer) if !same && !may(request, "sign", signer) => {
            let why = format!("user not permitted to sign requests with signerName {signer:?}");
            Err(request.forbidden(object, &why))
        }
        _ => Ok(()),
    }
}

fn subject(request: &AdmissionRequest<'_>, object: &Value, _: &mut AdmissionResponse) -> Result<(), Status> {
    if !request.is(Operation::Create, REQUESTS) {
        return Ok(());
    }
    let client = text(&object["spec"], "signerName") == CLIENT_SIGNER;
    match wanted(text(&object["spec"], "request")) {
        None if client => {
            Err(request.forbidden(object, "failed to parse CSR: PEM block type must be CERTIFICATE REQUEST"))
        }
        Some(wanted) if wanted.reserved => {
            let why = "names that begin with system:rutter: are reserved for members of the cluster";
            Err(request.forbidden(object, why))
        }
        Some(wanted) if client => {
            let Some(all) = wanted.groups.iter().find(|group| [MASTERS, ADMINISTRATORS].contains(&group.as_str()))
            else {
                return Ok(());
            };
            let why = format!("use of {CLIENT_SIGNER} signer with {all} group is not allowed");
            Err(request.forbidden(object, &why))
        }
        _ => Ok(()),
    }
}

/// What the subject of a request names.
struct Wanted {
    /// Its organizations.
    groups: Vec<String>,
    /// It holds a name that only Rutter gives.
    reserved: bool,
}

/// `None` if it is no request.
fn wanted(request: &str) -> Option<Wanted> {
    let pem = api::format::base64::decode(request)?;
    let (_, pem) = parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    let groups = subject.iter_organization().filter_map(|name| name.as_str().ok()).map(str::to_owned).collect();
    Some(Wanted { groups, reserved: api::reserved_names::in_subject(subject.as_raw()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::admission::request::UserInfo;
    use serde_json::json;

    /// What the three plug-ins say, for somebody who may do `verb` for `name` and nothing else.
    fn ask(may: (&str, &str), subresource: &str, old: Option<&Value>, new: &Value) -> Result<(), String> {
        let view = store::view::View::default();
        let kind = api::kinds::builtin().iter().find(|kind| &*kind.resource == REQUESTS).expect("the kind");
        let request = AdmissionRequest {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            kind,
            subresource,
            namespace: "",
            name: "r",
            user: UserInfo { name: "bob", groups: &[] },
            dry_run: false,
            old,
            cluster: &view,
            may: &|also| (also.verb, also.name) == may && also.resource == "signers",
        };
        let all = [&APPROVAL, &SIGNING, &SUBJECT];
        api::admission::validate(&all, &request, new).map(|_| ()).map_err(|status| status.message.clone())
    }

    #[test]
    fn who_approves_or_signs_must_be_allowed_to_for_the_signer() {
        let old = json!({"spec": {"signerName": "a.io/b"}, "status": {}});
        let signed = json!({"spec": {"signerName": "c.io/d"}, "status": {"certificate": "x"}});
        let refused = |what: &str| {
            let told = format!("user not permitted to {what} requests with signerName \"a.io/b\"");
            Err(format!("certificatesigningrequests.certificates.k8s.io \"r\" is forbidden: {told}"))
        };
        let table = [
            (("approve", "a.io/b"), "approval", &old, Ok(())),
            (("approve", "a.io/*"), "approval", &old, Ok(())),
            (("approve", "c.io/d"), "approval", &signed, refused("approve")),
            (("sign", "a.io/b"), "status", &signed, Ok(())),
            (("approve", "a.io/b"), "status", &signed, refused("sign")),
            (("", ""), "status", &old, Ok(())),
            (("", ""), "", &signed, Ok(())),
        ];
        for (may, subresource, new, want) in table {
            assert_eq!(ask(may, subresource, Some(&old), new), want, "{may:?} {subresource}");
        }
    }

    #[test]
    fn nobody_asks_to_be_a_master() {
        let request = |organization: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::OrganizationName, organization);
            let key = rcgen::KeyPair::generate().expect("a key");
            params.serialize_request(&key).expect("a request").pem().expect("PEM")
        };
        let object = |signer: &str, pem: &str| json!({"spec": {"signerName": signer, "request": api::format::base64::encode(pem.as_bytes())}});
        let masters = request(MASTERS);
        for group in [MASTERS, ADMINISTRATORS] {
            let told = ask(("", ""), "", None, &object(CLIENT_SIGNER, &request(group))).expect_err("refused");
            let want = format!("use of kubernetes.io/kube-apiserver-client signer with {group} group is not allowed");
            assert!(told.ends_with(&want), "{told}");
        }
        assert_eq!(ask(("", ""), "", None, &object("a.io/b", &masters)), Ok(()));
        assert_eq!(ask(("", ""), "", None, &object(CLIENT_SIGNER, &request("crew"))), Ok(()));
        assert!(ask(("", ""), "", None, &object(CLIENT_SIGNER, "nonsense")).is_err());
        assert_eq!(ask(("", ""), "", None, &object("a.io/b", "nonsense")), Ok(()));
        for signer in [CLIENT_SIGNER, "kubernetes.io/kubelet-serving", "a.io/b"] {
            let told = ask(("", ""), "", None, &object(signer, &request("system:rutter:member:m1")));
            assert!(told.expect_err("refused").ends_with("are reserved for members of the cluster"), "{signer}");
        }
    }
}
