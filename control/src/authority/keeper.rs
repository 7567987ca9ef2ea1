//! Each member's task that follows the log's record of the CA. It saves a new CA before it uses it,
//! and only then records that it has it. The leader also extends a CA that expires.
use super::record::{MemberRecord, Record};
use super::{AuthorityStore, CurrentAuthority, MemberKeys};
use crate::authentication;
use crate::authority::EXPIRATION;
use crate::error::{Cause, ControlError};
use crate::limits::{AUTHORITY_POLL, SETUP_RETRY_PAUSE};
use crate::submit::Actor;
use apiserver::server::ApiServer;
use consensus::{Leader, Member};
use link::sessions::Sessions;
use model::backoff::doubling;
use model::cluster::{self};
use model::revision::Revision;
use pki::authority::{Authority, CertificateSubject, Lineage, fingerprint};
use pki::sealing::SealingKey;
use reconciler::MEMBER_ACTOR;
use rt::monitor::{Metric, Report};
use std::sync::Arc;
use store::view::View;
use store::watch::WatchFilter;

const BY: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "authority" };
const ROTATING: Metric = Metric::gauge(
    "rutter_authority_rotating",
    "1 while the member trusts both an old and a new certificate authority.",
);
const PROBLEM: &str = "authority-behind";

#[derive(Clone)]
pub(crate) struct Keeper {
    pub(crate) member: Member,
    pub(crate) authority: CurrentAuthority,
    pub(crate) store: Arc<dyn AuthorityStore>,
    pub(crate) sessions: Arc<dyn Sessions>,
    pub(crate) api: ApiServer,
    /// Closes the sessions of the nodes, for a reason.
    pub(crate) close_sessions: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Keeper {
    /// Keeps this member's CA equal to the one that the log records, for ever.
    ///
    /// Each round first saves and uses what is new, and then writes this member's progress to the
    /// log. The order matters, because `rutter authority finish` relies on that progress when it
    /// ends the trust in the old CA.
    pub(crate) async fn run(self) {
        let authority = self.authority.clone();
        let _registration =
            self.member.monitor().register(move |report| describe(&authority.get(), report));
        // `follow` opens this member's own key pair once, and keeps it here. It returns the public
        // key, which `record` puts into the log.
        let mut keys = None;
        let mut failures = 0;
        loop {
            let view = self.member.view();
            let revision = view.revision();
            let monitor = self.member.monitor();
            let followed = self.follow(&view, &mut keys);
            drop(view);

            // A failed write to the log is only retried. A failure to follow, such as a full disk
            // or a missing key, needs an operator and is reported as a problem.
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

            // The next round begins when the record may have changed, or else after a pause.
            let pause = match result {
                Ok(()) => AUTHORITY_POLL,
                Err(_) => doubling(SETUP_RETRY_PAUSE, failures, AUTHORITY_POLL),
            };
            failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
            rt::timeout(pause, self.changed(revision)).await;
        }
    }

    /// Extends the CA and renews the tokens in Secrets during one term.
    pub(crate) async fn lead(&self, leader: Leader) {
        // The step for which the Secrets with tokens were renewed.
        let mut renewed = 0;
        while leader.is_current() {
            let revision = leader.view().revision();
            if let Err(error) = self.extend().await {
                tracing::warn!(%error, "cannot extend the certificate authority, will retry");
            }
            self.renew_token_secrets(&mut renewed).await;
            rt::timeout(AUTHORITY_POLL, self.changed(revision)).await;
        }
    }

    /// Records a certificate with a later end for the CA, if the present one expires soon.
    async fn extend(&self) -> Result<(), Cause> {
        let authority = self.authority.get();
        if !authority.needs_extension(rt::wall()) {
            return Ok(());
        }
        let view = self.member.linearizable().await?;
        let mut record = Record::read(&view);
        if record.lineage == *authority.lineage() {
            let extended = Some(authority.extend()?);
            record.describe(&authority, Lineage { extended, ..authority.lineage().clone() });
            record
                .write(&self.member, &view, BY, "extend the certificate of the authority")
                .await?;
        }
        Ok(())
    }

    /// Waits until an object of the reserved resource may have changed after `revision`.
    async fn changed(&self, revision: Revision) {
        let resource = Some(cluster::RESOURCE.into());
        let filter = WatchFilter { resource, ..WatchFilter::default() };
        if let Ok(mut watch) = self.member.watch(filter, revision) {
            // A watch that has fallen behind counts as a change, after the pause below.
            while let Ok(batch) = watch.next().await {
                if !batch.events.is_empty() {
                    return;
                }
            }
        }
        rt::sleep(SETUP_RETRY_PAUSE).await;
    }

    /// Saves and uses what is new in the record. Returns this member's public key.
    fn follow(&self, view: &View, keys: &mut Option<OwnKeys>) -> Result<String, Cause> {
        let own = match keys {
            Some(own) => own,
            None => keys.insert(self.open_keys()?),
        };
        let record = Record::read(view);

        // Only the first key that is seen for a member is kept. A rotation compares it with the
        // log, and so notices a machine that poses as that member.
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

    /// Reads the members' keys from the store, and generates this member's own at its first start.
    fn open_keys(&self) -> Result<OwnKeys, Cause> {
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

    /// Saves a new CA, and then makes link, the API server and the nodes' sessions use it.
    fn adopt(&self, authority: Arc<Authority>) -> Result<(), ControlError> {
        let subject = CertificateSubject::Member { name: self.member.status().name };
        let identity = authority.issue(&subject, rt::wall())?;
        let keys = authentication::cluster_keys(&authority)?;
        self.store.save_authority(&authority)?;

        self.sessions.renew(&identity)?;
        self.api.set_keys(keys);
        self.authority.set(authority.clone());
        // A node asks for the CA at the start of each session.
        (self.close_sessions)("the cluster's certificate authority has changed");
        tracing::info!(
            authority = fingerprint(&authority.pin()?),
            rotating = authority.previous().is_some(),
            "the certificate authority has changed"
        );
        Ok(())
    }

    /// Writes what this member has to add to the record. It looks at the local view first, so that
    /// a round without news needs no quorum.
    async fn record(&self, public: String) -> Result<(), Cause> {
        if self.updated(&self.member.view(), &public).is_none() {
            return Ok(());
        }
        let view = self.member.linearizable().await?;
        let Some(record) = self.updated(&view, &public) else { return Ok(()) };
        let note = "record a member's key and authority";
        // After a conflict, the other write starts the next round.
        let written = record.write(&self.member, &view, BY, note).await;
        written.map(drop).map_err(|status| status.into())
    }

    /// Returns the record with this member's key and step, or `None` if no write is needed.
    fn updated(&self, view: &View, public: &str) -> Option<Record> {
        let authority = self.authority.get();
        let mut record = Record::read(view);
        let lineage = authority.lineage();

        let own = MemberRecord { key: public.to_owned(), step: lineage.step };
        let is_new = record.members.insert(self.member.id(), own.clone()) != Some(own);
        let is_member = self.member.members().iter().any(|entry| entry.info.id == self.member.id());
        (is_new && is_member).then_some(record)
    }

    /// Signs the tokens in Secrets again, once after each rotation. They never expire, so nothing
    /// else replaces them.
    async fn renew_token_secrets(&self, renewed: &mut u64) {
        let authority = self.authority.get();
        let step = authority.lineage().step;
        if step == *renewed || authority.previous().is_some() {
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
    let ends = pki::renewal::expires(&authority.established().published_pem());
    report.count(&EXPIRATION, &[("certificate", "authority")], ends.map_or(0, |end| end.0 / 1_000));
    report.count(&ROTATING, &[], authority.previous().is_some().into());
    if authority.previous().is_some() {
        report.notice(
            "the certificate authority is being rotated, and the old one is still trusted: see \
             `rutter authority status`",
        );
    }
}
