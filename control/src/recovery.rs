//! Recovers a cluster that has lost its majority, as a cluster of one member: what is lost, and the
//! entry with which the log continues.
//!
//! That entry starts a new generation. It raises the revision to a floor, above every revision that
//! a client can have seen, and watches from below the floor expire. Generation and floor follow the
//! clock, so that they also grow if one backup is recovered twice.
pub mod corrections;
pub mod directory;
pub mod fork;
pub mod former_members;
pub mod moved_pods;
pub mod secret_keys;

use crate::limits::{
    CORRECTIONS_AN_ENTRY, FLOOR_REVISIONS_A_MILLISECOND, FORMER_MEMBERS_TOLD_FOR,
    UNKNOWN_MEMBER_IDS_MAX,
};
use crate::member_protocol::standing::Standing;
use api::typed::core_v1::Node;
pub use consensus::{Extent, Moment};
use consensus::{MemberInfo, Recovery};
use corrections::Corrections;
use model::cluster::{self, Cluster};
use model::command::{Change, Command, CommandId, Condition, Entry, Write};
use model::revision::{Millis, Revision};
use serde::{Deserialize, Serialize};
use store::view::View;

/// The name of the cluster's object that holds [`FormerMembers`].
const FORMER_MEMBERS: &str = "recovery";

/// The members before the last recovery.
#[derive(Default, Serialize, Deserialize)]
struct FormerMembers {
    /// When the cluster was recovered, in milliseconds since the epoch.
    time: u64,
    /// Their link addresses.
    links: Vec<String>,
    /// The ids of the members from whose directories the recent recoveries were made, oldest first.
    /// Empty after a recovery from a backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    survivors: Vec<u64>,
    /// The generation of the log that was recovered.
    #[serde(default)]
    source: u64,
    #[serde(default)]
    standing: Standing,
}

impl FormerMembers {
    /// Reads the record of `view`. Returns `None` if the cluster was never recovered.
    fn of(view: &View) -> Option<Self> {
        serde_json::from_slice(&view.cluster_object(FORMER_MEMBERS)?.bytes).ok()
    }

    /// Whether the members are still called at `time`. A copy never ceases to look for them.
    fn is_called_at(&self, time: Millis) -> bool {
        let since = match self.standing {
            Standing::Copy => return true,
            Standing::TookOver(since) => since,
            Standing::Replaces => Millis(self.time),
        };
        time.since(since) <= FORMER_MEMBERS_TOLD_FOR
    }

    /// Returns the record of another recovery at `time`. It also keeps the members from before the
    /// previous recovery, if those are still being called.
    fn followed_by(self, time: Millis, links: impl Iterator<Item = String>) -> Self {
        let is_recent = self.is_called_at(time);
        let mut next = Self { time: time.0, ..if is_recent { self } else { Self::default() } };
        for link in links {
            if !next.links.contains(&link) {
                next.links.push(link);
            }
        }
        next
    }
}

/// Whether the cluster's last recovery was from a backup.
pub(crate) fn is_from_backup(view: &View) -> bool {
    FormerMembers::of(view).is_some_and(|former| former.survivors.is_empty())
}

/// What a recovery writes.
pub struct Plan {
    /// The only member. Its id is the generation, so all former members have lower ids.
    pub founder: MemberInfo,
    pub floor: Revision,
    pub entries: Vec<Entry>,
}

impl Plan {
    /// Plans the entries with which a recovered log continues as a cluster of one member.
    ///
    /// The lost members may have used revisions and member ids that this log does not know. So both
    /// jump to values that are derived from the clock, and lie above all of those.
    ///
    /// The member `name` keeps the addresses of its predecessor, until it starts at others.
    /// `survivor` is the id of the member whose log was read, or `None` for a backup.
    #[must_use]
    pub fn new(
        recovery: &Recovery,
        name: &str,
        survivor: Option<u64>,
        standing: Standing,
        now: Millis,
    ) -> Self {
        // `view` is the state to recover. It is older than `newest` if a past moment was chosen.
        let view = recovery.view();
        let newest = recovery.newest();
        let members = recovery.members();

        // 1. Choose the generation and the floor of the revisions. This machine's clock may be
        //    behind, and the log's time must not go back.
        let time = now.max(newest.time());

        // The generation exceeds the clock only as far as the log forces it to. A larger step could
        // end above the values of the next recovery from an older backup.
        let used =
            recovery.highest_member().max(newest.revision().0 / FLOOR_REVISIONS_A_MILLISECOND);
        // Members may have been added after the end of this log, and their ids must be lower too.
        let generation = time.0.max(used + UNKNOWN_MEMBER_IDS_MAX);
        let floor = Revision(generation.saturating_mul(FLOOR_REVISIONS_A_MILLISECOND));
        assert!(floor > newest.revision(), "a recovery raises the revision");
        let predecessor = members.iter().find(|member| member.name == name).or(members.first());
        let predecessor = predecessor.cloned().unwrap_or_default();
        let founder = MemberInfo { id: generation, name: name.to_owned(), ..predecessor };

        // 2. Write the cluster's own objects, which never go back in time.
        let format = newest.cluster().format;
        let own = Cluster { format, generation, floor }.write(view.cluster_object(cluster::SELF));
        // Former members may return as a majority, so the new cluster calls them to stop them.
        let links = members.into_iter().map(|member| member.link);
        let mut former = FormerMembers::of(&newest).unwrap_or_default().followed_by(time, links);
        former.source = newest.cluster().generation;
        former.standing = standing;
        match survivor {
            Some(id) => former.survivors.push(id),
            None => former.survivors.clear(),
        }
        let former = serde_json::json!(former);
        let former = cluster::write(FORMER_MEMBERS, former, view.cluster_object(FORMER_MEMBERS));
        let mut writes = vec![own, former.expect("a few addresses are a valid object")];
        writes.extend(newest_cluster_state(&view, &newest));

        // 3. The first entry raises the revision. The others correct what a past moment must not
        //    bring back, such as a deleted node.
        let entry = |writes| Entry::new(time, 0, vec![command(&view, name, writes)]);
        let mut entries = vec![Entry { floor, ..entry(writes) }];
        // There may be more corrections than one command can hold.
        let corrections = Corrections::new(&view, &newest).writes;
        entries.extend(corrections.chunks(CORRECTIONS_AN_ENTRY).map(|part| entry(part.to_vec())));
        Self { founder, floor, entries }
    }
}

/// Returns a command whose note tells a reader of the log what was recovered, and as which member.
fn command(view: &View, name: &str, writes: Vec<Write>) -> Command {
    Command {
        id: CommandId(rt::unique()),
        actor: "system:rutter:recover".into(),
        agent: "rutter recover".into(),
        note: format!("recovered at revision {} as member {name}", view.revision()).into(),
        writes,
        ..Command::default()
    }
}

/// Returns the writes that give the cluster's own objects their newest versions. Keys, authorities
/// and the lists of who is shut out do not go back in time, because the key files and the nodes'
/// certificates do not either.
fn newest_cluster_state(view: &View, newest: &View) -> Vec<Write> {
    let objects = newest.list(cluster::RESOURCE, None);
    let others =
        objects.filter(|object| ![cluster::SELF, FORMER_MEMBERS].contains(&&*object.key.name));
    let mut writes = Vec::new();
    for object in others.filter(|object| view.get_key(&object.key) != Some(object)) {
        let exists = view.get_key(&object.key).is_some();
        let condition = if exists { Condition::Exists } else { Condition::Absent };
        writes.push(Write {
            key: object.key.clone(),
            condition,
            change: Change::Put(object.body()),
        });
    }
    writes
}

/// What a recovery keeps and loses.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub cluster: String,
    pub member: String,
    /// The last revision that is kept, with its time (RFC 3339) and its state hash.
    pub revision: u64,
    pub time: String,
    pub hash: String,
    pub objects: u64,
    /// The names of the members that can never come back.
    pub former_members: Vec<String>,
    /// Set if the log has later changes, which are left out.
    pub left_out: Option<LeftOut>,
    pub damage: Option<DamageReport>,
    /// The revision that a backup once had, if its log now ends earlier.
    pub truncated_from: Option<u64>,
    /// This machine's clock is behind the log, so the generation may have been used before.
    pub clock_behind: bool,
}

/// The changes after the moment that was asked for.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LeftOut {
    /// The log's last revision, and its time.
    pub revision: u64,
    pub time: String,
    /// The numbers of objects that were created, changed and deleted since the moment.
    pub created: u64,
    pub changed: u64,
    pub deleted: u64,
    /// The nodes that joined since then. They need a new token.
    pub nodes: Vec<String>,
    pub moved_pods: Vec<moved_pods::MovedPod>,
    #[serde(flatten)]
    pub corrections: Corrections,
}

/// Damage in the log.
#[derive(Clone, Debug, Serialize)]
pub struct DamageReport {
    pub error: String,
    /// At least this many log entries are lost, which were written until that time.
    pub entries: u64,
    pub until: String,
}

impl Report {
    #[must_use]
    pub fn new(recovery: &Recovery, cluster: &str, name: &str) -> Self {
        let view = recovery.view();
        let newest = recovery.newest();
        let names = recovery.members().into_iter().map(|member| member.name);
        Self {
            cluster: cluster.to_owned(),
            member: name.to_owned(),
            revision: view.revision().0,
            time: view.time().rfc3339(),
            hash: view.hash().to_string(),
            objects: view.resources().map(|resource| view.count(resource, None) as u64).sum(),
            former_members: names.filter(|former| former != name).collect(),
            left_out: (newest.revision() > view.revision()).then(|| LeftOut::new(&view, &newest)),
            damage: recovery.damage().map(|damage| DamageReport {
                error: damage.error.clone(),
                entries: damage.entries,
                until: damage.until.rfc3339(),
            }),
            truncated_from: None,
            clock_behind: rt::wall() < newest.time(),
        }
    }
}

impl LeftOut {
    fn new(view: &View, newest: &View) -> Self {
        let nodes = newest
            .list(Node::RESOURCE, None)
            .filter(|node| view.get_key(&node.key).is_none_or(|old| old.uid != node.uid));
        let mut left_out = Self {
            corrections: Corrections::new(view, newest),
            moved_pods: moved_pods::find(view, newest),
            revision: newest.revision().0,
            time: newest.time().rfc3339(),
            nodes: nodes.map(|node| node.key.name.to_string()).collect(),
            ..Self::default()
        };
        for difference in view.diff(newest) {
            match difference {
                (None, _) => left_out.created += 1,
                (_, None) => left_out.deleted += 1,
                _ => left_out.changed += 1,
            }
        }
        left_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_recovery_keeps_recent_former_members() {
        let links = |names: [&str; 2]| names.map(str::to_owned).into_iter();
        let copy = || FormerMembers::default().followed_by(Millis(1), links(["a", "b"]));
        let first = || FormerMembers { standing: Standing::TookOver(Millis(1)), ..copy() };
        assert_eq!(first().followed_by(Millis(2), links(["a", "c"])).links, ["a", "b", "c"]);
        let late = Millis(2) + FORMER_MEMBERS_TOLD_FOR;
        assert_eq!(first().followed_by(late, links(["a", "c"])).links, ["a", "c"]);
        assert_eq!(copy().followed_by(late, links(["a", "c"])).links, ["a", "b", "c"]);
    }
}
