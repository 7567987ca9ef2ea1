//! The administrator's kubeconfig in a member's directory. The file stays as long as its certificate is good, and is renewed in time: each
//! new certificate is one more that somebody may have copied.
use crate::directory::Directory;
use crate::error::ControlError;
use crate::kubeconfig::{certificate, kubeconfig};
use crate::limits::{ADMINISTRATORS_MAX, ENTER_PAUSE, KUBECONFIG_LEFT_MIN, KUBECONFIG_POLL};
use crate::stop::Stop;
use api::revision::Millis;
use api::user::ADMINISTRATORS;
use apiserver::bootstrap::has_administrators;
use consensus::{Member, MemberInfo};
use link::authority::{Authority, CertificateSubject, Identity};
use link::renewal::expires;
use std::net::SocketAddr;
use std::sync::Arc;

const USER: &str = "kubernetes-admin";

pub(crate) struct Administrator {
    directory: Directory,
    authority: Arc<Authority>,
    cluster: Arc<str>,
    /// Where clients reach the API: `https://host:port`.
    server: String,
}

impl Administrator {
    /// `address`: where the API is served in fact.
    pub(crate) fn new(
        directory: &Directory,
        authority: &Arc<Authority>,
        cluster: &Arc<str>,
        info: &MemberInfo,
        address: SocketAddr,
    ) -> Self {
        let server = match info.api.rsplit_once(':') {
            // Port 0 was asked for, or all addresses: say where it is in fact.
            Some((host, "0")) => format!("https://{host}:{}", address.port()),
            Some((host, port)) if host == "0.0.0.0" || host == "[::]" => format!("https://127.0.0.1:{port}"),
            _ => format!("https://{}", info.api),
        };
        Self { directory: directory.clone(), authority: authority.clone(), cluster: cluster.clone(), server }
    }

    fn text(&self, identity: &Identity) -> String {
        kubeconfig(&self.cluster, &self.server, USER, identity)
    }

    /// Whether the file is there and good for a while.
    fn good(&self, now: Millis) -> Result<bool, ControlError> {
        let Some(old) = self.directory.kubeconfig()? else { return Ok(false) };
        let Some((certificate_pem, key_pem)) = certificate(&old) else { return Ok(false) };
        let left = expires(&certificate_pem).map_or(0, |end| end.0.saturating_sub(now.0));
        let authority_pem = self.authority.certificate_pem().to_owned();
        let same = self.text(&Identity { authority_pem, certificate_pem, key_pem }) == old;
        Ok(same && u128::from(left) > KUBECONFIG_LEFT_MIN.as_millis())
    }

    /// Writes the file if it is not good.
    fn keep(&self, now: Millis) -> Result<(), ControlError> {
        if self.good(now)? {
            return Ok(());
        }
        let holder = CertificateSubject::Client { user: USER.into(), groups: vec![ADMINISTRATORS.into()] };
        self.directory.keep_kubeconfig(&self.text(&self.authority.issue(&holder, now)?))
    }

    /// Writes the file at a start, once it opens something: the cluster must know its administrators. A member without a leader does not
    /// wait for ever.
    pub(crate) async fn begin(&self, member: &Member, now: Millis) -> Result<(), ControlError> {
        let began = rt::now();
        while !self.good(now)? && !has_administrators(&member.view()) && rt::now().since(began) < ADMINISTRATORS_MAX {
            rt::sleep(ENTER_PAUSE / 10).await;
        }
        self.keep(now)
    }

    /// Renews the file in time, until `stop`.
    pub(crate) async fn run(self, stop: Stop) {
        while !stop.stopping() {
            if let Err(why) = self.keep(Millis(rt::wall())) {
                tracing::warn!(%why, "the administrator's kubeconfig could not be renewed; it is tried again");
            }
            stop.unless(rt::sleep(KUBECONFIG_POLL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_good_certificate_is_kept() {
        let (place, now) = (tempfile::tempdir().expect("a directory"), Millis(1_800_000_000_000));
        let directory = Directory::open(place.path()).expect("opens");
        let authority = Arc::new(Authority::generate("c1", now).expect("founds"));
        let info = |api: &str| MemberInfo { id: 1, name: "m1".into(), link: String::new(), api: api.into() };
        let address = "10.0.0.1:6443".parse().expect("an address");
        let keep = |api: &str, days: u64| {
            let own = Administrator::new(&directory, &authority, &"c1".into(), &info(api), address);
            own.keep(Millis(now.0 + days * 86_400_000)).expect("writes");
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
        // A file of an earlier version, which holds for years, stays too.
        let mut old = authority.issue(&CertificateSubject::Member { name: "m1".into() }, now).expect("issues");
        old.authority_pem = authority.certificate_pem().into();
        directory.keep_kubeconfig(&kubeconfig("c1", "https://10.0.0.1:6443", USER, &old)).expect("writes");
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
