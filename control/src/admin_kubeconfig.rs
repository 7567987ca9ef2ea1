//! Writes and renews the administrator's kubeconfig in a member's directory. A valid file is kept,
//! because each new certificate is one more credential that could leak.
use crate::directory::Directory;
use crate::error::ControlError;
use crate::kubeconfig::{certificate, kubeconfig};
use crate::limits::{ADMINISTRATORS_MAX, KUBECONFIG_LEFT_MIN, KUBECONFIG_POLL, SETUP_RETRY_PAUSE};
use crate::stop::Stop;
use api::user::ADMINISTRATORS;
use apiserver::bootstrap::has_administrators;
use consensus::{Member, MemberInfo};
use link::authority::{Authority, CertificateSubject, Identity};
use link::renewal::expires;
use model::revision::Millis;
use std::net::SocketAddr;
use std::sync::Arc;

const USER: &str = "kubernetes-admin";

pub(crate) struct AdminKubeconfig {
    directory: Directory,
    authority: Arc<Authority>,
    cluster: Arc<str>,
    /// Where clients reach the API: `https://host:port`.
    server: String,
}

impl AdminKubeconfig {
    /// `address` is the address to which the API server is bound.
    pub(crate) fn new(
        directory: &Directory,
        authority: &Arc<Authority>,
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
        Self {
            directory: directory.clone(),
            authority: authority.clone(),
            cluster: cluster.clone(),
            server,
        }
    }

    fn text(&self, identity: &Identity) -> String {
        kubeconfig(&self.cluster, &self.server, USER, identity)
    }

    /// Whether the file exists, matches this member and does not expire soon.
    fn is_valid(&self, now: Millis) -> Result<bool, ControlError> {
        let Some(old) = self.directory.kubeconfig()? else { return Ok(false) };
        let Some((certificate_pem, key_pem)) = certificate(&old) else { return Ok(false) };
        let left = expires(&certificate_pem).map_or(0, |end| end.0.saturating_sub(now.0));
        let authority_pem = self.authority.certificate_pem().to_owned();
        let same = self.text(&Identity { authority_pem, certificate_pem, key_pem }) == old;
        Ok(same && u128::from(left) > KUBECONFIG_LEFT_MIN.as_millis())
    }

    /// Writes the file unless it is still valid.
    fn ensure(&self, now: Millis) -> Result<(), ControlError> {
        if self.is_valid(now)? {
            return Ok(());
        }
        let holder =
            CertificateSubject::Client { user: USER.into(), groups: vec![ADMINISTRATORS.into()] };
        self.directory.save_kubeconfig(&self.text(&self.authority.issue(&holder, now)?))
    }

    /// Writes the file at startup. First waits, with a timeout, for the administrators' role
    /// binding, without which the file grants no access.
    pub(crate) async fn begin(&self, member: &Member, now: Millis) -> Result<(), ControlError> {
        let began = rt::now();
        while !self.is_valid(now)?
            && !has_administrators(&member.view())
            && rt::now().since(began) < ADMINISTRATORS_MAX
        {
            rt::sleep(SETUP_RETRY_PAUSE / 10).await;
        }
        self.ensure(now)
    }

    /// Renews the file before it expires, until `stop`.
    pub(crate) async fn run(self, stop: Stop) {
        while !stop.stopping() {
            if let Err(error) = self.ensure(rt::wall()) {
                tracing::warn!(%error, "cannot renew admin.kubeconfig, will retry");
            }
            stop.unless(rt::sleep(KUBECONFIG_POLL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_admin_certificate_is_not_reissued() {
        let (temporary, now) =
            (tempfile::tempdir().expect("a directory"), Millis(1_800_000_000_000));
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
            let own =
                AdminKubeconfig::new(&directory, &authority, &"c1".into(), &info(api), address);
            own.ensure(Millis(now.0 + days * 86_400_000)).expect("writes");
            directory.kubeconfig().expect("reads").expect("a file")
        };
        let first = keep("10.0.0.1:6443", 0);
        assert!(first.contains("server: https://10.0.0.1:6443"));
        assert_eq!(keep("10.0.0.1:6443", 19), first, "the second start writes no other");
        let renewed = keep("10.0.0.1:6443", 21);
        assert_ne!(renewed, first, "it ends soon");
        let moved = keep("10.0.0.2:0", 21);
        assert!(moved.contains("server: https://10.0.0.2:6443"), "the API is elsewhere");
        let (certificate, _) = certificate(&moved).expect("a certificate");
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
