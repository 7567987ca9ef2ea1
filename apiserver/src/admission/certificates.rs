//! The admission plug-ins CertificateApproval, CertificateSigning and
//! CertificateSubjectRestriction. Approving or signing a CertificateSigningRequest needs a
//! permission for its signer. A request may not ask for an administrator group or a member's name.
use api::admission::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::unstructured::text;
use api::user::{ADMINISTRATORS, MASTERS};
use serde_json::Value;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::FromDer;

pub const APPROVAL: Plugin =
    Plugin { name: "CertificateApproval", admit: None, validate: Some(approval) };
pub const SIGNING: Plugin =
    Plugin { name: "CertificateSigning", admit: None, validate: Some(signing) };
pub const SUBJECT: Plugin =
    Plugin { name: "CertificateSubjectRestriction", admit: None, validate: Some(subject) };

const REQUESTS: &str = "certificatesigningrequests.certificates.k8s.io";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// The signer of the stored CertificateSigningRequest, if this is an update through `subresource`.
fn signer<'a>(request: &AdmissionRequest<'a>, subresource: &str) -> Option<&'a str> {
    let concerns = &*request.kind.resource == REQUESTS && request.subresource == subresource;
    if !concerns || request.operation != Operation::Update {
        return None;
    }
    Some(text(&request.old?["spec"], "signerName"))
}

/// Whether the user is authorized for `verb` on this signer, or on all signers of its domain.
fn is_authorized(request: &AdmissionRequest<'_>, verb: &str, signer: &str) -> bool {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    let also = AuthorizationAttributes {
        verb,
        group: "certificates.k8s.io",
        resource: "signers",
        ..AuthorizationAttributes::default()
    };
    [signer, domain.as_str()]
        .into_iter()
        .any(|name| (request.may)(&AuthorizationAttributes { name, ..also }))
}

/// Lets a user write `/approval` only with the verb `approve` on the signer.
fn approval(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    match signer(request, "approval") {
        Some(signer) if !is_authorized(request, "approve", signer) => {
            let reason =
                format!("user not permitted to approve requests with signerName {signer:?}");
            Err(request.forbidden(object, &reason))
        }
        _ => Ok(()),
    }
}

/// Lets a user change the issued certificate only with the verb `sign` on the signer.
fn signing(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let same = request
        .old
        .is_some_and(|old| old["status"]["certificate"] == object["status"]["certificate"]);
    match signer(request, "status") {
        Some(signer) if !same && !is_authorized(request, "sign", signer) => {
            let reason = format!("user not permitted to sign requests with signerName {signer:?}");
            Err(request.forbidden(object, &reason))
        }
        _ => Ok(()),
    }
}

/// Refuses a new request for a name that is reserved for members, and one for a client certificate
/// in a group of administrators.
fn subject(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    if !request.is(Operation::Create, REQUESTS) {
        return Ok(());
    }
    let client = text(&object["spec"], "signerName") == CLIENT_SIGNER;
    match parse_subject(text(&object["spec"], "request")) {
        None if client => Err(request
            .forbidden(object, "failed to parse CSR: PEM block type must be CERTIFICATE REQUEST")),
        Some(subject) if subject.reserved => {
            let reason =
                "names that begin with system:rutter: are reserved for members of the cluster";
            Err(request.forbidden(object, reason))
        }
        Some(subject) if client => {
            let Some(group) = subject
                .groups
                .iter()
                .find(|group| [MASTERS, ADMINISTRATORS].contains(&group.as_str()))
            else {
                return Ok(());
            };
            let reason = format!("use of {CLIENT_SIGNER} signer with {group} group is not allowed");
            Err(request.forbidden(object, &reason))
        }
        _ => Ok(()),
    }
}

/// The subject of a PKCS #10 certificate request.
struct RequestSubject {
    /// The organizations.
    groups: Vec<String>,
    /// Whether it contains a name that is reserved for Rutter's components.
    reserved: bool,
}

/// Parses base64-encoded PEM; `None` if it is not a certificate request.
fn parse_subject(request: &str) -> Option<RequestSubject> {
    let pem = api::format::base64::decode(request)?;
    let (_, pem) = parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    // Servers in Go that trust the CA also read a BMPString, which has two bytes for each
    // character.
    let groups = subject
        .iter_organization()
        .map(|name| String::from_utf8_lossy(name.as_slice()).replace('\0', ""))
        .collect();
    Some(RequestSubject { groups, reserved: model::reserved_names::in_subject(subject.as_raw()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::user::UserInfo;
    use model::revision::Millis;
    use serde_json::json;

    /// Runs the three plug-ins for a user whose only permission is `may`: a verb and a signer name.
    fn validate(
        may: (&str, &str),
        subresource: &str,
        old: Option<&Value>,
        new: &Value,
    ) -> Result<(), String> {
        let view = store::view::View::default();
        let kind = api::kinds::builtin()
            .iter()
            .find(|kind| &*kind.resource == REQUESTS)
            .expect("the kind");
        let request = AdmissionRequest {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            kind,
            subresource,
            namespace: "",
            name: "r",
            user: &UserInfo::new("bob", &[]),
            from_loopback: false,
            now: Millis(0),
            dry_run: false,
            old,
            cluster: &view,
            may: &|also| (also.verb, also.name) == may && also.resource == "signers",
        };
        let all = [&APPROVAL, &SIGNING, &SUBJECT];
        api::admission::validate(&all, &request, new)
            .map(|_| ())
            .map_err(|status| status.message.clone())
    }

    #[test]
    fn approving_and_signing_need_permission_for_the_signer() {
        let old = json!({"spec": {"signerName": "a.io/b"}, "status": {}});
        let signed = json!({"spec": {"signerName": "c.io/d"}, "status": {"certificate": "x"}});
        let refused = |what: &str| {
            let detail =
                format!("user not permitted to {what} requests with signerName \"a.io/b\"");
            Err(format!(
                "certificatesigningrequests.certificates.k8s.io \"r\" is forbidden: {detail}"
            ))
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
            assert_eq!(validate(may, subresource, Some(&old), new), want, "{may:?} {subresource}");
        }
    }

    #[test]
    fn a_request_for_system_masters_is_forbidden() {
        let request = |organization: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::OrganizationName, organization);
            let key = rcgen::KeyPair::generate().expect("a key");
            params.serialize_request(&key).expect("a request").pem().expect("PEM")
        };
        let object = |signer: &str, pem: &str| {
            json!({
                "spec": {
                    "signerName": signer, "request": api::format::base64::encode(pem.as_bytes()),
                }
            })
        };
        let masters = request(MASTERS);
        for group in [MASTERS, ADMINISTRATORS] {
            let detail = validate(("", ""), "", None, &object(CLIENT_SIGNER, &request(group)))
                .expect_err("refused");
            let want = format!(
                "use of kubernetes.io/kube-apiserver-client signer with {group} group is not \
                 allowed"
            );
            assert!(detail.ends_with(&want), "{detail}");
        }
        assert_eq!(validate(("", ""), "", None, &object("a.io/b", &masters)), Ok(()));
        assert_eq!(validate(("", ""), "", None, &object(CLIENT_SIGNER, &request("crew"))), Ok(()));
        assert!(validate(("", ""), "", None, &object(CLIENT_SIGNER, "nonsense")).is_err());
        assert_eq!(validate(("", ""), "", None, &object("a.io/b", "nonsense")), Ok(()));
        for signer in [CLIENT_SIGNER, "kubernetes.io/kubelet-serving", "a.io/b"] {
            let detail =
                validate(("", ""), "", None, &object(signer, &request("system:rutter:member:m1")));
            assert!(
                detail.expect_err("refused").ends_with("are reserved for members of the cluster"),
                "{signer}"
            );
        }
    }

    #[test]
    fn the_group_of_masters_is_refused_in_a_legacy_encoding() {
        let mut params = rcgen::CertificateParams::default();
        let group = rcgen::DnValue::BmpString(MASTERS.try_into().expect("it is ASCII"));
        params.distinguished_name.push(rcgen::DnType::OrganizationName, group);
        let key = rcgen::KeyPair::generate().expect("a key");
        let pem = params.serialize_request(&key).and_then(|csr| csr.pem()).expect("a request");

        let request = api::format::base64::encode(pem.as_bytes());
        let new = json!({"spec": {"signerName": CLIENT_SIGNER, "request": request}});
        let refusal = validate(("", ""), "", None, &new).expect_err("it is refused");
        assert!(refusal.ends_with("group is not allowed"), "{refusal}");
    }
}
