//! Operator requests to remove or replace a member, to transfer leadership and to raise the
//! cluster's format. Removal and replacement first check that a healthy quorum remains.
use crate::format;
use crate::join_tokens::{self, Replaces};
use crate::member_protocol::MemberHealth;
use crate::operator::Operator;
use crate::submit::{Actor, record_membership_change};
use api::status::{Reason, Status};
use consensus::{ChangeError, MemberInfo};
use futures::future::join_all;
use pki::token::Role;
use serde_json::{Value, json};

/// A voting member, and whether it is reachable and healthy.
#[derive(Clone, Copy)]
struct Voter {
    id: u64,
    healthy: bool,
}

/// How a member leaves the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// It votes until the change commits; afterwards there is one voter fewer.
    Removed,
    /// It may be stopped at once. The replacement gets its vote after catching up.
    Replaced,
}

/// Returns `None` if a quorum remains throughout the change, else the numbers of healthy, all and
/// needed voters.
fn missing_quorum(
    voters: &[Voter],
    leaving: u64,
    departure: Departure,
) -> Option<(usize, usize, usize)> {
    let healthy = |voter: &&Voter| voter.healthy;
    let rest: Vec<Voter> = voters.iter().copied().filter(|voter| voter.id != leaving).collect();
    let healthy_rest = rest.iter().filter(healthy).count();
    match departure {
        Departure::Replaced if rest.len() == voters.len() => shortfall(healthy_rest, rest.len()),
        Departure::Replaced => shortfall(healthy_rest, voters.len()),
        Departure::Removed => {
            // The old configuration must commit the change, and the new one must work afterwards.
            shortfall(voters.iter().filter(healthy).count(), voters.len())
                .or_else(|| shortfall(healthy_rest, rest.len()))
        }
    }
}

/// Returns the numbers of healthy, all and needed voters, unless the healthy ones are a majority.
fn shortfall(healthy: usize, voters: usize) -> Option<(usize, usize, usize)> {
    let needed = voters / 2 + 1;
    (healthy < needed).then_some((healthy, voters, needed))
}

impl Operator {
    /// Finds a member by name. During a replacement it prefers the voter.
    fn find_member(&self, name: &str) -> Result<MemberInfo, Status> {
        let named =
            self.link_server.member.members().into_iter().filter(|entry| entry.info.name == name);
        let found = named.max_by_key(|entry| entry.voter);
        found.map(|entry| entry.info).ok_or_else(|| self.unknown_member(name))
    }

    /// Returns the 404 for a wrong name, which lists the names that exist.
    fn unknown_member(&self, name: &str) -> Status {
        let names: Vec<String> =
            self.link_server.member.members().into_iter().map(|entry| entry.info.name).collect();
        Status::new(
            404,
            Reason::NotFound,
            format!("there is no member {name:?}; the members are {}", names.join(", ")),
        )
    }

    /// Queries the health of all voters.
    async fn voters(&self) -> Vec<Voter> {
        let membership = self.link_server.member.members();
        let voters = membership.iter().filter(|entry| entry.voter);
        let asked = voters.map(|entry| async {
            let healthy = self
                .status_of(entry)
                .await
                .is_ok_and(|status| status.health == MemberHealth::Healthy);
            Voter { id: entry.info.id, healthy }
        });
        join_all(asked).await
    }

    /// Removes the member `name`, if the others keep a healthy quorum.
    pub(crate) async fn remove(&self, by: Actor<'_>, name: &str) -> Result<Value, Status> {
        let leaving = self.find_member(name)?;
        require_quorum(&self.voters().await, &leaving, Departure::Removed)?;
        self.record_change(by, &format!("removing member {name} (id {})", leaving.id)).await?;
        join_tokens::withdraw(&self.link_server.member, by, name).await?;
        self.link_server.member.remove(leaving.id).await.map_err(change)?;
        Ok(json!({"removed": name, "id": leaving.id}))
    }

    /// Creates a token with which a new member replaces `name` in one step. The membership does not
    /// change until the token is used.
    pub(crate) async fn replace(
        &self,
        by: Actor<'_>,
        name: &str,
        force: bool,
    ) -> Result<Value, Status> {
        let leaving = self.find_member(name)?;
        let voters = self.voters().await;
        require_quorum(&voters, &leaving, Departure::Replaced)?;
        if !force && voters.iter().any(|voter| voter.id == leaving.id && voter.healthy) {
            return Err(conflict(format!(
                "member {name} is running and healthy: use --force to replace it anyway"
            )));
        }
        self.record_change(by, &format!("preparing to replace member {name} (id {})", leaving.id))
            .await?;
        let mut made = self.token(by, Role::Member, None, Replaces::Member(leaving.id)).await?;
        made["replaces"] = name.into();
        made["replacesId"] = leaving.id.into();
        Ok(made)
    }

    pub(crate) async fn transfer_leadership(
        &self,
        by: Actor<'_>,
        name: Option<&str>,
    ) -> Result<Value, Status> {
        let to = name.map(|name| self.find_member(name)).transpose()?.map(|member| member.id);
        let another = name.unwrap_or("another member");
        self.record_change(by, &format!("transferring leadership to {another}")).await?;
        self.link_server.member.transfer_leadership(to).await.map_err(change)?;
        Ok(json!({"asked": name}))
    }

    /// Raises the cluster's format to the highest that this member reads, if all voters and
    /// learners read it.
    pub(crate) async fn upgrade(&self, by: Actor<'_>) -> Result<Value, Status> {
        let member = &self.link_server.member;
        let view = member.linearizable().await.map_err(|error| Status::unavailable(error.0))?;
        let previous = view.cluster().format;
        let format = member.format_max();
        if previous < format {
            let membership = member.members();
            let statuses = join_all(membership.iter().map(|entry| self.status_of(entry))).await;
            let answers: Vec<_> = membership.iter().zip(&statuses).collect();
            let mut obstacles = format::obstacles(&answers, format);
            if member.members() != membership {
                obstacles.push("the membership is changing".into());
            }
            if !obstacles.is_empty() {
                return Err(conflict(format!(
                    "the cluster keeps format {previous}, because {}: run this version on every \
                     member, or remove those that are lost",
                    obstacles.join(", and ")
                )));
            }
            format::raise(member, by, &view).await?;
        }
        Ok(json!({"format": format, "previousFormat": previous}))
    }

    async fn record_change(&self, by: Actor<'_>, what: &str) -> Result<(), Status> {
        let recorded = record_membership_change(&self.link_server.member, by, what).await;
        recorded.map_err(|error| Status::unavailable(format!("nothing was changed: {error}")))
    }
}

fn require_quorum(
    voters: &[Voter],
    leaving: &MemberInfo,
    departure: Departure,
) -> Result<(), Status> {
    let Some((healthy, of, needed)) = missing_quorum(voters, leaving.id, departure) else {
        return Ok(());
    };
    Err(conflict(format!(
        "without {} only {healthy} of {of} voting members would answer, and {needed} are needed: \
         nothing was changed; start or add others first; if they are lost for good, see `rutter \
         help recover`",
        leaving.name
    )))
}

fn conflict(error: String) -> Status {
    Status::new(409, Reason::Conflict, error)
}

fn change(error: ChangeError) -> Status {
    match error {
        ChangeError::Refused(why) => Status::bad_request(why),
        other => Status::unavailable(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_may_leave_only_if_a_healthy_quorum_remains() {
        let voters = |health: &[bool]| -> Vec<Voter> {
            (1..).zip(health).map(|(id, healthy)| Voter { id, healthy: *healthy }).collect()
        };
        let cases: &[(&[bool], Departure, bool)] = &[
            (&[true, true, true], Departure::Removed, true),
            (&[false, true, true], Departure::Removed, true),
            (&[true, false, true], Departure::Removed, false),
            (&[true, true], Departure::Removed, true),
            (&[false, true], Departure::Removed, false),
            (&[true], Departure::Removed, false),
            (&[true, true, true], Departure::Replaced, true),
            (&[false, true, true], Departure::Replaced, true),
            (&[true, false, true], Departure::Replaced, false),
            (&[true, true], Departure::Replaced, false),
            (&[true], Departure::Replaced, false),
            (&[false, true, true, true, false], Departure::Replaced, true),
        ];
        for (health, departure, good) in cases {
            assert_eq!(
                missing_quorum(&voters(health), 1, *departure).is_none(),
                *good,
                "{health:?}"
            );
        }
        // A learner can always be replaced.
        assert_eq!(missing_quorum(&voters(&[true, true]), 9, Departure::Replaced), None);
    }
}
