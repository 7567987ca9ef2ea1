//! Keeps a recovered cluster and the members from before its recovery from both serving.
//!
//! Each member of the recovered cluster calls the former members' addresses in rounds. It first
//! asks all whether they object, which changes nothing. If one does, the original cluster runs, and
//! the recovered member stops itself. Otherwise it tells them to stop, because they could form a
//! majority later. `member_protocol::standing` has the rules.
//!
//! The first question comes before the member serves any node, because a node that has followed a
//! recovery never returns to the original.
use super::{FORMER_MEMBERS, FormerMembers};
use crate::error::ControlError;
use crate::limits::{
    FORMER_MEMBER_ANSWER_WAIT, FORMER_MEMBER_PAUSES, PEER_ANSWER_WAIT, REQUEST_TIMEOUT,
};
use crate::member_protocol::standing::{Absence, RecoveryClaim, Standing};
use crate::member_protocol::{MemberRequest, MemberResponse, NodeSession};
use crate::peers::Peers;
use crate::submit::{Actor, command};
use api::typed::core_v1::Node;
use consensus::Member;
use futures::future::join_all;
use model::backoff::doubling;
use model::cluster;
use model::command::Outcome;
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use parking_lot::Mutex;
use reconciler::MEMBER_ACTOR;
use rt::monitor::Metric;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use store::view::View;
use tokio::sync::Notify;

const GENERATION: Metric = Metric::gauge(
    "rutter_cluster_generation",
    "The time of the cluster's last recovery, in seconds since 1970; 0 if there was none.",
);

/// A member's dealings with the members of other generations. Clones share their state.
#[derive(Clone)]
pub struct Succession(Arc<SuccessionState>);

struct SuccessionState {
    member: Member,
    peers: Peers,
    own_link: String,
    absence: Absence,
    /// The link addresses at which a former member may still run.
    links: Mutex<BTreeSet<String>>,
    /// A former member has expected another one at `own_link`, which an old log may not know.
    is_taken_for_former: AtomicBool,
    /// Starts the next round at once.
    changed: Notify,
    /// Names the former member that has objected.
    objector: OnceLock<String>,
}

/// What a question has found at the address of a former member.
enum FormerMemberAnswer {
    Silence,
    /// The address belongs to a member of this generation, or of a later one.
    Successor,
    NoObjection,
    Objection {
        name: String,
        revision: u64,
    },
}

impl Succession {
    /// Call this before the member accepts sessions, so that its view is still that of its disk.
    pub(crate) fn new(member: &Member, peers: &Peers, own_link: &str) -> Self {
        Self(Arc::new(SuccessionState {
            member: member.clone(),
            peers: peers.clone(),
            own_link: own_link.to_owned(),
            absence: Absence { last_write: member.view().time(), started: rt::wall() },
            links: Mutex::default(),
            is_taken_for_former: AtomicBool::new(false),
            changed: Notify::new(),
            objector: OnceLock::new(),
        }))
    }

    /// Returns why this member must stop, if the cluster from which it was recovered still runs.
    #[must_use]
    pub fn refusal(&self) -> Option<ControlError> {
        self.0.objector.get().map(|member| ControlError::OriginalRuns { member: member.clone() })
    }

    /// The time of the last entry that this member had at its start.
    pub(crate) fn last_write(&self) -> Millis {
        self.0.absence.last_write
    }

    /// Asks the former members once, if this cluster may be a drill.
    pub(crate) async fn check_at_start(&self) -> Result<(), ControlError> {
        if let Some(claim) = self.claim().filter(|claim| claim.standing == Standing::Copy) {
            self.add_recorded_links();
            self.ask_all(&claim).await;
        }
        self.refusal().map_or(Ok(()), Err)
    }

    /// Runs until a former member has objected, or the recovery is too long ago. `sessions` returns
    /// the sessions that nodes have with this member.
    pub(crate) async fn run(self, sessions: impl Fn() -> Vec<NodeSession> + Sync) {
        self.add_recorded_links();
        futures::future::join(self.call_in_rounds(), self.take_over(&sessions)).await;
    }

    /// Notes where a former member listens. It may have moved, or joined after the backup's end.
    pub(crate) fn note_caller(&self, id: u64, link: &str) {
        if id < self.0.member.view().cluster().generation && link != self.0.own_link {
            self.0.links.lock().insert(link.to_owned());
            self.0.changed.notify_one();
        }
    }

    /// Notes that the removed member `id` has sent Raft's message for another member here. Returns
    /// whether the answer may tell it to stop, which leaves it no objection.
    pub(crate) fn note_stray_message(&self, id: u64) -> bool {
        if id >= self.0.member.view().cluster().generation {
            return true;
        }
        self.0.is_taken_for_former.store(true, Relaxed);
        self.claim().is_none_or(|claim| claim.standing == Standing::Replaces)
    }

    /// Whether this member is a former one whose cluster runs, and need not give way to `claim`.
    /// The ids of a generation begin at its number, so a member with a lower id is a former one.
    /// A later recovery of the same original may object too.
    pub(crate) async fn objects_to(&self, claim: &RecoveryClaim) -> bool {
        let SuccessionState { member, absence, .. } = &*self.0;
        let is_overruled = claim.standing.overrules(*absence) && !self.is_by_removed_member(claim);
        let has_precedence = if member.id() >= claim.generation {
            self.has_outdated(claim)
        } else {
            !is_overruled && !self.is_other_copy(claim)
        };
        if !has_precedence {
            return false;
        }
        // The read outlasts an election, so a cluster that has just started or woken up objects.
        member.linearizable().await.is_ok()
    }

    /// Handles `MemberRequest::Recovered`, to which this member does not object.
    pub(crate) fn give_way(&self, from: &str, claim: &RecoveryClaim) {
        let generation = claim.generation;
        // A member without a majority may be about to regain it, so a drill must not stop it.
        if self.0.member.id() >= generation || claim.standing == Standing::Copy {
            return;
        }
        if self.is_by_removed_member(claim) {
            tracing::warn!(by = from, generation, "a removed member was recovered; ignoring it");
            return;
        }
        tracing::error!(by = from, generation, "the cluster was recovered without this member");
        self.0.member.mark_superseded(generation);
    }

    /// Whether this cluster is a later recovery of the caller's original, and the one to keep. One
    /// that was recovered from the caller itself calls it as a former member instead.
    fn has_outdated(&self, claim: &RecoveryClaim) -> bool {
        let view = self.0.member.view();
        view.cluster().generation > claim.generation
            && FormerMembers::of(&view)
                .is_some_and(|own| own.source != claim.generation && claim.yields_to(own.standing))
    }

    /// Whether this member is another copy of the original, such as a trial before the recovery.
    fn is_other_copy(&self, claim: &RecoveryClaim) -> bool {
        let view = self.0.member.view();
        view.cluster().generation != claim.source
            && FormerMembers::of(&view).is_some_and(|own| own.standing == Standing::Copy)
    }

    fn is_by_removed_member(&self, claim: &RecoveryClaim) -> bool {
        let member = &self.0.member;
        let view = member.view();
        let generation = view.cluster().generation;
        // `--replace-running` has stopped the original's members, but the operator may go back.
        let replaces =
            FormerMembers::of(&view).is_some_and(|own| own.standing == Standing::Replaces);
        let survivor = claim.survivor_of(generation).filter(|id| !replaces || *id >= generation);
        claim.standing != Standing::Replaces && survivor.is_some_and(|id| member.was_removed(id))
    }

    /// Returns `None` if the cluster was never recovered, or if that is too long ago.
    fn claim(&self) -> Option<RecoveryClaim> {
        let view = self.0.member.view();
        let former = FormerMembers::of(&view).filter(|former| former.is_called_at(rt::wall()))?;
        let standing =
            if injected(Bug::LiveClusterYields) { Standing::Replaces } else { former.standing };
        let generation = view.cluster().generation;
        Some(RecoveryClaim {
            generation,
            survivors: former.survivors,
            source: former.source,
            standing,
            absence: self.0.absence,
        })
    }

    async fn call_in_rounds(&self) {
        let member = &self.0.member;
        member.monitor().series(&GENERATION, &[]).set(member.view().cluster().generation / 1_000);

        for round in 0.. {
            let Some(claim) = self.claim() else { return };
            let answering = self.ask_all(&claim).await;
            if self.0.objector.get().is_none() && claim.standing != Standing::Copy {
                join_all(answering.iter().map(|link| self.tell(link, &claim))).await;
            }
            if self.0.objector.get().is_some() {
                return;
            }

            let changed = self.0.changed.notified();
            if self.0.links.lock().is_empty() {
                changed.await;
            } else {
                let pause = doubling(FORMER_MEMBER_PAUSES.0, round, FORMER_MEMBER_PAUSES.1);
                rt::timeout(pause, changed).await;
            }
        }
    }

    /// Returns the addresses of the former members that have answered without an objection.
    async fn ask_all(&self, claim: &RecoveryClaim) -> Vec<String> {
        let links = self.0.links.lock().clone();
        let answers = join_all(links.iter().map(|link| self.ask(link, claim))).await;
        let mut answering = Vec::new();
        // This cluster has taken over meanwhile, so the answers are those to a mere copy.
        if self.claim().is_some_and(|now| now.standing != claim.standing) {
            return answering;
        }
        for (link, answer) in links.into_iter().zip(answers) {
            match answer {
                FormerMemberAnswer::Silence => {}
                FormerMemberAnswer::Successor => self.forget(&link),
                FormerMemberAnswer::NoObjection => answering.push(link),
                FormerMemberAnswer::Objection { name, revision } => {
                    self.note_objection(&name, &link, revision);
                }
            }
        }
        answering
    }

    async fn ask(&self, link: &str, claim: &RecoveryClaim) -> FormerMemberAnswer {
        let peers = &self.0.peers;
        if !matches!(rt::timeout(PEER_ANSWER_WAIT, peers.session(link)).await, Some(Ok(_))) {
            return FormerMemberAnswer::Silence;
        }
        let Ok(MemberResponse::Status(status)) =
            peers.ask(link, &MemberRequest::Status, REQUEST_TIMEOUT).await
        else {
            return FormerMemberAnswer::Silence;
        };
        let is_former = status.id < claim.generation;
        let is_own = self.0.member.members().iter().any(|entry| entry.info.id == status.id);
        let may_yield = status.can_object && !matches!(claim.standing, Standing::TookOver(_));
        if !is_former && (is_own || !may_yield) {
            return FormerMemberAnswer::Successor;
        }

        let objects = if status.can_object {
            let request = MemberRequest::Objection(claim.clone());
            match peers.ask(link, &request, FORMER_MEMBER_ANSWER_WAIT).await {
                Ok(MemberResponse::Objection(objects)) => objects,
                _ => return FormerMemberAnswer::Silence,
            }
        } else {
            // An earlier version obeys any claim, so this member objects in its place.
            claim.standing != Standing::Replaces && status.leader.is_some()
        };
        if objects {
            FormerMemberAnswer::Objection { name: status.name, revision: status.revision }
        } else if is_former {
            FormerMemberAnswer::NoObjection
        } else {
            // A later recovery may still take over, or regain its majority.
            FormerMemberAnswer::Silence
        }
    }

    /// Tells a former member to stop. After any failure, the next round asks it again.
    async fn tell(&self, link: &str, claim: &RecoveryClaim) {
        let request = MemberRequest::Recovered(claim.clone());
        let answer = self.0.peers.ask(link, &request, FORMER_MEMBER_ANSWER_WAIT).await;
        if matches!(answer, Ok(MemberResponse::Status(_))) {
            self.forget(link);
        }
    }

    fn add_recorded_links(&self) {
        let recorded = FormerMembers::of(&self.0.member.view()).unwrap_or_default().links;
        self.0.links.lock().extend(recorded.into_iter().filter(|link| *link != self.0.own_link));
    }

    fn forget(&self, link: &str) {
        self.0.links.lock().remove(link);
    }

    fn note_objection(&self, name: &str, link: &str, revision: u64) {
        self.0.objector.get_or_init(|| {
            tracing::error!(member = name, link, "the original cluster runs; stopping this copy");
            format!("{name} at {link}, with revision {revision}")
        });
    }

    /// Records in the log that this cluster has taken the original's place, as soon as it has.
    async fn take_over(&self, sessions: &(dyn Fn() -> Vec<NodeSession> + Sync)) {
        let member = &self.0.member;
        while self.0.objector.get().is_none() {
            let view = member.view();
            let Some(former) = FormerMembers::of(&view) else { return };
            if former.standing != Standing::Copy {
                self.0.changed.notify_one();
                return;
            }
            if let Some(sign) = self.sign_of_takeover(&former, &view, sessions()) {
                let standing = Standing::TookOver(member.now());
                let record = serde_json::json!(FormerMembers { standing, ..former });
                let current = view.cluster_object(FORMER_MEMBERS);
                let write = cluster::write(FORMER_MEMBERS, record, current);
                let writes = vec![write.expect("a few addresses are a valid object")];
                let by = Actor { actor: MEMBER_ACTOR, agent: "members" };
                let note = format!("the recovered cluster has taken over {sign}");
                // After a failure, the next round shows whether the write is still needed.
                let outcome = command(member, by, view.revision(), &note, writes).await;
                if matches!(outcome, Ok(Outcome::Done { .. })) {
                    continue;
                }
            }
            rt::sleep(FORMER_MEMBER_PAUSES.0).await;
        }
    }

    /// Names what this member has of the original cluster. A drill gets neither by itself: it needs
    /// an address of its own, which the original's nodes do not know.
    fn sign_of_takeover(
        &self,
        former: &FormerMembers,
        view: &View,
        sessions: Vec<NodeSession>,
    ) -> Option<String> {
        if former.links.contains(&self.0.own_link) || self.0.is_taken_for_former.load(Relaxed) {
            return Some(format!("the address {}", self.0.own_link));
        }
        let is_from_original = |name: &String| {
            let node = view.get(Node::RESOURCE, "", name);
            node.is_some_and(|node| node.created <= Millis(former.time))
        };
        let mut names = sessions.into_iter().map(|session| session.node);
        names.find(is_from_original).map(|name| format!("the node {name}"))
    }
}
