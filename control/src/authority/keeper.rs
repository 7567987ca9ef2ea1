//! Each member's task that follows the log's record of the CA. It saves a new CA before it uses it,
//! and only then records that it has it. The leader also extends a CA that expires.
use super::record::{MemberRecord, Record};
use super::{AuthorityStore, CurrentAuthority, MemberKeys};
use crate::authentication;
use crate::authority::serving::EXPIRATION;
use crate::controller_manager::MEMBER_ACTOR;
use crate::error::ControlError;
use crate::limits::{AUTHORITY_POLL, SETUP_RETRY_PAUSE};
use crate::nodes::Nodes;
use crate::stop::Stop;
use crate::submit::Actor;
use apiserver::server::ApiServer;
use consensus::Member;
use link::authority::{Authority, CertificateSubject, Lineage, fingerprint};
use link::sealing::SealingKey;
use link::sessions::Sessions;
use model::backoff::doubling;
use model::cluster::{self, Format};
use model::revision::Revision;
use rt::monitor::{Metric, Report};
use std::error::Error;
use std::sync::Arc;
use store::view::View;
use store::watch::WatchFilter;

const BY: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "authority" };
const ROTATING: Metric = Metric::gauge(
    "rutter_authority_rotating",
    "1 while the member trusts both an old and a new certificate authority.",
);
const PROBLEM: &str = "authority-behind";

type Failure = Box<dyn Error + Send + Sync>;

pub(crate) struct Keeper {
    pub(crate) member: Member,
    pub(crate) authority: CurrentAuthority,
    pub(crate) store: Arc<dyn AuthorityStore>,
    pub(crate) sessions: Arc<dyn Sessions>,
    pub(crate) api: ApiServer,
    pub(crate) nodes: Nodes,
}

impl Keeper {
    /// Runs until `stop`.
    pub(crate) async fn run(self, stop: Stop) {
        let authority = self.authority.clone();
        let _registration =
            self.member.monitor().register(move |report| describe(&authority.get(), report));
        stop.unless(self.keep()).await;
    }

    async fn keep(&self) {
        let (mut keys, mut failures) = (None, 0);
        // The step for which the Secrets with tokens were renewed.
        let mut renewed = 0;
        loop {
            let view = self.member.view();
            let revision = view.revision();
            let monitor = self.member.monitor();
            let followed = self.follow(&view, &mut keys);
            drop(view);
            let result = match followed {
                Ok(public) => {
                    monitor.clear_problem(PROBLEM);
                    self.record(public).await.inspect_err(|error| {
                        tracing::debug!(%error, "cannot record the authority, will retry");
                    })
                }
                Err(error) => {
                    let remedy = "check its directory and disk; if it lacks a key, replace it with \
                                  `rutter member replace`, or run `rutter authority rotate` if it \
                                  is the only member";
                    let text = format!("cannot follow the certificate authority: {error}");
                    tracing::warn!(%error, "cannot follow the certificate authority, will retry");
                    monitor.set_problem(PROBLEM, text, remedy);

                    // After a recovery, only a new rotation helps, and it needs this member's key.
                    let public = keys.as_ref().map(|own| own.public.clone());
                    if let Some(public) = public
                        && let Err(error) = self.record(public).await
                    {
                        tracing::debug!(%error, "cannot record the member's key, will retry");
                    }
                    Err(error)
                }
            };
            self.renew_token_secrets(&mut renewed).await;

            let pause = match result {
                Ok(()) => AUTHORITY_POLL,
                Err(_) => doubling(SETUP_RETRY_PAUSE, failures, AUTHORITY_POLL),
            };
            failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
            rt::timeout(pause, self.changed(revision)).await;
        }
    }

    /// Waits until an object of the reserved resource may have changed after `revision`.
    async fn changed(&self, revision: Revision) {
        let resource = Some(cluster::RESOURCE.into());
        let filter = WatchFilter { resource, ..WatchFilter::default() };
        if let Ok(mut watch) = self.member.watch(filter, revision) {
            while let Ok(batch) = watch.next().await {
                if !batch.events.is_empty() {
                    return;
                }
            }
        }
        rt::sleep(SETUP_RETRY_PAUSE).await;
    }

    /// Saves and uses what is new in the record. Returns this member's public key.
    fn follow(&self, view: &View, keys: &mut Option<OwnKeys>) -> Result<String, Failure> {
        let own = match keys {
            Some(own) => own,
            None => keys.insert(self.open_keys()?),
        };
        let record = Record::read(view);
        let mut keys = own.keys.clone();
        for (id, recorded) in record.members.iter().filter(|(id, _)| **id != self.member.id()) {
            keys.known.entry(*id).or_insert_with(|| recorded.key.clone());
        }
        if keys.known != own.keys.known {
            self.store.save_member_keys(&keys)?;
            own.keys = keys;
        }
        let mut known = own.keys.known.clone();
        known.insert(self.member.id(), own.public.clone());
        self.authority.held().known = known;

        let next = record.successor_of(&self.authority.get(), self.member.id(), &own.keys.own)?;
        if let Some(next) = next {
            self.adopt(Arc::new(next))?;
        }
        Ok(own.public.clone())
    }

    fn open_keys(&self) -> Result<OwnKeys, Failure> {
        let authority = self.authority.get();
        if *authority.lineage() != Lineage::default() {
            // An earlier process may have ended between the files of one CA.
            self.store.save_authority(&authority)?;
        }
        let keys = match self.store.member_keys()? {
            Some(keys) => keys,
            None => {
                let keys = MemberKeys { own: SealingKey::generate(), known: Default::default() };
                self.store.save_member_keys(&keys)?;
                keys
            }
        };
        let public = keys.own.public().ok_or("the member's own key is damaged")?;
        Ok(OwnKeys { keys, public })
    }

    fn adopt(&self, authority: Arc<Authority>) -> Result<(), ControlError> {
        let subject = CertificateSubject::Member { name: self.member.status().name };
        let identity = authority.issue(&subject, rt::wall())?;
        let keys = authentication::cluster_keys(&authority)?;
        self.store.save_authority(&authority)?;

        self.sessions.renew(&identity)?;
        self.api.set_keys(keys);
        self.authority.set(authority.clone());
        // A node asks for the CA at the start of each session.
        self.nodes.close_sessions("the cluster's certificate authority has changed");
        tracing::info!(
            authority = fingerprint(&authority.pin()?),
            rotating = authority.previous().is_some(),
            "the certificate authority has changed"
        );
        Ok(())
    }

    /// Writes what this member has to add to the record.
    async fn record(&self, public: String) -> Result<(), Failure> {
        if self.updated(&self.member.view(), &public)?.is_none() {
            return Ok(());
        }
        let view = self.member.linearizable().await.map_err(|error| error.0)?;
        let Some((record, note)) = self.updated(&view, &public)? else { return Ok(()) };
        // After a conflict, the other write starts the next round.
        let written = record.write(&self.member, &view, BY, note).await;
        written.map(drop).map_err(|status| status.message.clone().into())
    }

    fn updated(&self, view: &View, public: &str) -> Result<Option<(Record, &str)>, Failure> {
        let (authority, mut record) = (self.authority.get(), Record::read(view));
        let lineage = authority.lineage();
        if self.member.leading().is_some()
            && record.lineage == *lineage
            && authority.needs_extension(rt::wall())
        {
            let extended = Some(authority.extend()?);
            record.describe(&authority, Lineage { extended, ..lineage.clone() });
            return Ok(Some((record, "extend the certificate of the authority")));
        }

        let own = MemberRecord { key: public.to_owned(), step: lineage.step };
        let is_new = record.members.insert(self.member.id(), own.clone()) != Some(own);
        let is_member = self.member.members().iter().any(|entry| entry.info.id == self.member.id());
        Ok((is_new && is_member).then_some((record, "record a member's key and authority")))
    }

    /// The tokens in Secrets never expire, so nothing else replaces them after a rotation.
    async fn renew_token_secrets(&self, renewed: &mut u64) {
        let authority = self.authority.get();
        let step = authority.lineage().step;
        if step == *renewed || authority.previous().is_some() || self.member.leading().is_none() {
            return;
        }
        match apiserver::bootstrap::renew_token_secrets(&self.api).await {
            Ok(()) => *renewed = step,
            Err(error) => tracing::warn!(%error, "cannot renew the token of a Secret, will retry"),
        }
    }
}

struct OwnKeys {
    keys: MemberKeys,
    public: String,
}

fn describe(authority: &Authority, report: &mut Report) {
    let ends = link::renewal::expires(&authority.established().published_pem());
    report.count(&EXPIRATION, &[("certificate", "authority")], ends.map_or(0, |end| end.0 / 1_000));
    report.count(&ROTATING, &[], authority.previous().is_some().into());
    if authority.previous().is_some() {
        report.notice(
            "the certificate authority is being rotated, and the old one is still trusted: see \
             `rutter authority status`",
        );
    }
}
