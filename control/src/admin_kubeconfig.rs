//! Writes and renews the administrator's kubeconfig in a member's directory. A valid file is kept,
//! because each new certificate is one more credential that could leak.
use crate::backup::source::api_address;
use crate::directory::Directory;
use crate::error::ControlError;
use crate::kubeconfig::{certificate, kubeconfig, with_members};
use crate::limits::{ADMINISTRATORS_MAX, KUBECONFIG_LEFT_MIN, SETUP_RETRY_PAUSE};
use crate::submit::{Actor, command};
use api::status::{Reason, Status};
use api::user::ADMINISTRATORS;
use apiserver::bootstrap::has_administrators;
use consensus::{Member, MemberInfo, MembershipEntry};
use model::revision::Millis;
use pki::authority::{Authority, CertificateSubject, Identity};
use pki::renewal::{Validity, is_signed_by, validity};
use std::net::SocketAddr;
use std::sync::Arc;

const USER: &str = "kubernetes-admin";

fn administrator() -> CertificateSubject {
    CertificateSubject::Client { user: USER.into(), groups: vec![ADMINISTRATORS.into()] }
}

/// Signs a new key (PEM) for a backup's copy of the file, and records that in the log. No
/// CertificateSigningRequest may name the administrators' group.
pub(crate) async fn renew_copy(
    member: &Member,
    authority: &Authority,
    by: Actor<'_>,
    public_key: &str,
) -> Result<String, Status> {
    if by.actor != USER {
        let message = "only the certificate of admin.kubeconfig is renewed";
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    let signed = authority.sign(&administrator(), public_key, member.now());
    let certificate = signed.map_err(|error| Status::bad_request(error.to_string()))?;

    let note = "renew the administrator's certificate of a backup";
    let recorded = command(member, by, member.view().revision(), note, Vec::new()).await;
    recorded.map(|_| certificate).map_err(|error| Status::unavailable(error.to_string()))
}

/// The writer of the file `admin.kubeconfig`.
pub(crate) struct AdminKubeconfig {
    directory: Directory,
    cluster: Arc<str>,
    /// Where clients reach the API: `https://host:port`.
    server: String,
}

impl AdminKubeconfig {
    /// Chooses the server address that the file will name. `address` is the address to which the
    /// API server is bound.
    pub(crate) fn new(
        directory: &Directory,
        cluster: &Arc<str>,
        info: &MemberInfo,
        address: SocketAddr,
    ) -> Self {
        let server = match info.api.rsplit_once(':') {
            // Replace port 0 and wildcard addresses with values that a client can use.
            Some((host, "0")) => format!("https://{host}:{}", address.port()),
            Some((host, port)) if host == "0.0.0.0" || host == "[::]" => {
                format!("https://127.0.0.1:{port}")
            }
            _ => format!("https://{}", info.api),
        };
        Self { directory: directory.clone(), cluster: cluster.clone(), server }
    }

    /// The file's certificate and key; `None` unless they are of this CA, are valid at `now` and do
    /// not expire soon.
    fn usable(&self, authority: &Authority, now: Millis) -> Result<Option<Identity>, ControlError> {
        let Some(old) = self.directory.kubeconfig()? else { return Ok(None) };
        let Some((certificate_pem, key_pem)) = certificate(&old) else { return Ok(None) };
        let fits = validity(&certificate_pem)
            .is_some_and(|valid| valid.lasts(now, KUBECONFIG_LEFT_MIN))
            && is_signed_by(&certificate_pem, authority.certificate_pem());
        Ok(fits.then(|| Identity {
            authority_pem: authority.published_pem(),
            certificate_pem,
            key_pem,
        }))
    }

    /// Writes the file unless it is up to date. Returns the validity of its certificate.
    pub(crate) fn ensure(
        &self,
        authority: &Authority,
        members: &[MembershipEntry],
        now: Millis,
    ) -> Result<Validity, ControlError> {
        let own = match self.usable(authority, now)? {
            Some(own) => own,
            None => Identity {
                authority_pem: authority.published_pem(),
                ..authority.issue(&administrator(), now)?
            },
        };

        let mut addresses = vec![self.server.trim_start_matches("https://").to_owned()];
        for address in members.iter().map(|entry| api_address(&entry.info)) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let text = with_members(&kubeconfig(&self.cluster, &self.server, USER, &own), &addresses);
        if self.directory.kubeconfig()?.as_ref() != Some(&text) {
            self.directory.save_kubeconfig(&text)?;
        }
        Ok(validity(&own.certificate_pem).expect("a usable or issued certificate can be read"))
    }

    /// Writes the file at startup. First waits, with a timeout, for the administrators' role
    /// binding, without which the file grants no access.
    pub(crate) async fn begin(
        &self,
        member: &Member,
        authority: &Authority,
    ) -> Result<(), ControlError> {
        let began = rt::now();
        while self.usable(authority, member.now())?.is_none()
            && !has_administrators(&member.view())
            && rt::now().since(began) < ADMINISTRATORS_MAX
        {
            rt::sleep(SETUP_RETRY_PAUSE / 10).await;
        }
        self.ensure(authority, &member.members(), member.now()).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_admin_certificate_is_not_reissued() {
        let temporary = tempfile::tempdir().expect("a directory");
        let now = Millis(1_800_000_000_000);
        let directory = Directory::open(temporary.path()).expect("opens");
        let authority = Arc::new(Authority::generate("c1", now).expect("founds"));
        let info = |api: &str| MemberInfo {
            id: 1,
            name: "m1".into(),
            link: String::new(),
            api: api.into(),
        };
        let address = "10.0.0.1:6443".parse().expect("an address");
        let keep = |api: &str, days: u64| {
            let own = AdminKubeconfig::new(&directory, &"c1".into(), &info(api), address);
            own.ensure(&authority, &[], Millis(now.0 + days * 86_400_000)).expect("writes");
            directory.kubeconfig().expect("reads").expect("a file")
        };
        let first = keep("10.0.0.1:6443", 0);
        assert!(first.contains("server: https://10.0.0.1:6443"));
        assert_eq!(keep("10.0.0.1:6443", 19), first, "the second start writes no other");
        let renewed = keep("10.0.0.1:6443", 21);
        assert_ne!(renewed, first, "it ends soon");
        assert_ne!(keep("10.0.0.1:6443", 0), renewed, "it is not valid yet");
        let moved = keep("10.0.0.2:0", 21);
        assert!(moved.contains("server: https://10.0.0.2:6443"), "the API is elsewhere");
        let (certificate, key) = certificate(&moved).expect("a certificate");
        assert!(key.starts_with("-----BEGIN EC PRIVATE KEY-----"), "fabric8 reads only this form");
        let user = apiserver::authentication::x509::user(&pem(&certificate)).expect("a user");
        assert!(user.in_group(ADMINISTRATORS) && !user.in_group("system:masters"));
        // A file from an earlier version, valid for years, is kept too.
        let mut old = authority
            .issue(&CertificateSubject::Member { name: "m1".into() }, now)
            .expect("issues");
        old.authority_pem = authority.certificate_pem().into();
        directory
            .save_kubeconfig(&kubeconfig("c1", "https://10.0.0.1:6443", USER, &old))
            .expect("writes");
        assert_eq!(certificate_of(&keep("10.0.0.1:6443", 800)), old.certificate_pem);
    }

    fn certificate_of(text: &str) -> String {
        certificate(text).expect("a certificate").0
    }

    fn pem(text: &str) -> Vec<u8> {
        let lines = text.lines().filter(|line| !line.starts_with("-----")).collect::<String>();
        api::format::base64::decode(&lines).expect("base64")
    }
}
