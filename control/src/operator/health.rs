//! Decides from the members' answers who leads, and whether the cluster is degraded.
use crate::error::Cause;
use crate::member_protocol::{MemberHealth, MemberStatus, ProblemLine};
use consensus::MembershipEntry;
use std::collections::{BTreeMap, BTreeSet};

/// Members may differ in this flag on purpose, because each can have a host name of its own.
const OWN_NAMES: &str = "tls-san";

/// A member's status, or the reason why it sent none.
pub(super) type Answer<'a> = (&'a MembershipEntry, &'a Result<MemberStatus, Cause>);

/// Returns the member that answered as the leader, if a majority of the voters follows it. A member
/// remembers a leader that has died, and a leader that is cut off still calls itself one.
pub(super) fn leader<'a>(answers: &[Answer<'a>]) -> Option<&'a MemberStatus> {
    let voters = answers.iter().filter(|(entry, _)| entry.voter);
    let healthy = || voters.clone().filter_map(healthy);
    healthy().filter(|status| status.role == "leader").find(|leader| {
        let follows =
            |status: &&MemberStatus| (status.term, status.leader) == (leader.term, Some(leader.id));
        healthy().filter(follows).count() > voters.clone().count() / 2
    })
}

/// Returns the cluster's problems, causes before their effects: first those of the quorum, then the
/// members that are down, and then what the members report about themselves.
///
/// `answers` has each member's entry in the membership, with its status or the error of asking for
/// it.
pub(super) fn problems(answers: &[Answer<'_>]) -> Vec<ProblemLine> {
    let voters = answers.iter().filter(|(entry, _)| entry.voter);
    let up = voters.clone().filter_map(healthy).count();
    let all = voters.count();
    let mut problems = Vec::new();

    // Without a quorum there can be no leader, so only the first of the two is reported.
    if up <= all / 2 {
        problems.push(ProblemLine::new(
            "no-quorum",
            format!(
                "the member that was asked reaches only {up} healthy voters of {all}, so it \
                 accepts no writes"
            ),
            "start the other members, or mend the network to them; if their disks are lost, run \
             `rutter recover` on a member that is left",
        ));
    } else if leader(answers).is_none() {
        problems.push(ProblemLine::new(
            "no-leader",
            "the members have no leader, so writes wait",
            "if this lasts, look for slow disks and lost packets in the members' logs",
        ));
    }
    let is_unavailable = !problems.is_empty();
    problems.extend(answers.iter().filter_map(member_problem));
    for (_, text) in differences(answers).into_iter().filter(|(flag, _)| *flag != OWN_NAMES) {
        let remedy = "give all members the same flag and the same file, and restart those that \
            you have changed";
        problems.push(ProblemLine::new("members-differ", text, remedy));
    }

    // A symptom is left out if its cause is listed above. For example, each member reports
    // `peer-down` while one of them is down.
    let is_any_down = answers.iter().any(|answer| healthy(answer).is_none());
    let is_explained = |problem: &ProblemLine| match problem.name.as_str() {
        "peer-down" => is_any_down,
        "reads-fail" => is_unavailable,
        _ => false,
    };

    // A problem that several members report becomes one line with all their names. `member_problem`
    // has reported the members that do not answer.
    for status in answers.iter().filter_map(|(_, status)| status.as_ref().ok()) {
        for problem in status.problems.iter().filter(|problem| !is_explained(problem)) {
            let known = problems.iter().position(|known| known.text == problem.text);
            let index = known.unwrap_or_else(|| {
                problems.push(problem.clone());
                problems.len() - 1
            });
            problems[index].members.push(status.name.clone());
        }
    }
    problems
}

/// A notice if there are too few voters, followed by the members' notices, each one once.
pub(super) fn notices(answers: &[Answer<'_>]) -> Vec<String> {
    let mut notices = Vec::new();
    // The majority of two voters is both of them.
    if answers.iter().filter(|(entry, _)| entry.voter).count() < 3 {
        notices.push(
            "the cluster has fewer than three voters, so it accepts no writes if one of them \
             fails; add members with `rutter member add`"
                .to_owned(),
        );
    }
    let names = differences(answers).into_iter().filter(|(flag, _)| *flag == OWN_NAMES);
    notices.extend(names.map(|(_, text)| format!("{text}; a shared name must be on all of them")));
    for notice in answers.iter().filter_map(healthy).flat_map(|status| &status.notices) {
        if !notices.contains(notice) {
            notices.push(notice.clone());
        }
    }
    notices
}

/// Returns each flag in which the members differ, with a text that says who has what.
fn differences<'a>(answers: &[Answer<'a>]) -> Vec<(&'a str, String)> {
    let members = answers.iter().filter_map(healthy);
    let members =
        Vec::from_iter(members.filter_map(|one| Some((&*one.name, one.settings.as_ref()?))));
    let flags = BTreeSet::from_iter(members.iter().flat_map(|(_, settings)| settings.keys()));
    let describe = |flag: &'a String| {
        let mut holders: BTreeMap<Option<&String>, Vec<&str>> = BTreeMap::new();
        for (name, settings) in &members {
            holders.entry(settings.get(flag)).or_default().push(name);
        }
        let groups = holders.iter().rev().map(|(value, names)| {
            format!("{} on {}", value.map_or("not set", String::as_str), names.join(" and "))
        });
        let text = format!("the members differ in --{flag}: {}", Vec::from_iter(groups).join(", "));
        (holders.len() > 1).then_some((flag.as_str(), text))
    };
    flags.into_iter().filter_map(describe).collect()
}

fn healthy<'a>((_, status): &Answer<'a>) -> Option<&'a MemberStatus> {
    status.as_ref().ok().filter(|status| status.health == MemberHealth::Healthy)
}

fn member_problem((entry, status): &Answer<'_>) -> Option<ProblemLine> {
    let name = &entry.info.name;
    let link = &entry.info.link;
    let replace = format!("if its disk is lost, run `rutter member replace {name}`");
    Some(match status.as_ref().map(|status| &status.health) {
        Err(_) => ProblemLine::new(
            "member-down",
            format!("member {name} does not answer"),
            format!("start it, and check that UDP reaches {link}; {replace}"),
        ),
        Ok(MemberHealth::Unhealthy(reason)) => ProblemLine::new(
            "member-failed",
            format!("member {name} serves no requests: {reason}"),
            format!("mend the cause and start it again; {replace}"),
        ),
        Ok(MemberHealth::Healthy) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::MemberInfo;
    use serde_json::json;

    /// Each member is given by its term and its leader, or does not answer.
    fn judge(members: [Option<(u64, u64)>; 3]) -> (Option<u64>, Vec<String>) {
        let member = |(id, state): (u64, Option<(u64, u64)>)| {
            let name = format!("m{id}");
            let status = state.map(|(term, leader)| {
                let role = if leader == id { "leader" } else { "follower" };
                let status = json!({
                    "id": id, "name": name, "role": role, "term": term, "leader": leader,
                    "lastIndex": 1, "appliedIndex": 1, "revision": 1, "health": "healthy",
                    "version": "", "formatMax": 2, "pid": 1, "nodes": 0,
                });
                serde_json::from_value(status).expect("a status")
            });
            let info = MemberInfo { id, name, link: String::new(), api: String::new() };
            (MembershipEntry { info, voter: true }, status.ok_or_else(|| Cause::from("no answer")))
        };
        let members: Vec<_> = (1..).zip(members).map(member).collect();
        let answers: Vec<_> = members.iter().map(|(entry, status)| (entry, status)).collect();
        let names = problems(&answers).into_iter().map(|problem| problem.name);
        (leader(&answers).map(|status| status.id), names.collect())
    }

    #[test]
    fn members_differ_only_in_settings_that_they_report() {
        let member = |(id, settings): (u64, serde_json::Value)| {
            let status = json!({
                "id": id, "name": format!("m{id}"), "role": "follower", "term": 1, "leader": 1,
                "lastIndex": 1, "appliedIndex": 1, "revision": 1, "health": "healthy",
                "version": "", "formatMax": 2, "pid": 1, "nodes": 0, "settings": settings,
            });
            let info = MemberInfo { id, name: String::new(), link: String::new(), api: "".into() };
            let status = serde_json::from_value(status).expect("a status");
            (MembershipEntry { info, voter: true }, Ok(status))
        };
        let settings = [json!({"same": "a", "other": "b"}), json!({"same": "a"}), json!(null)];
        let members: Vec<_> = (1..).zip(settings).map(member).collect();
        let answers: Vec<_> = members.iter().map(|(entry, status)| (entry, status)).collect();
        let text = "the members differ in --other: b on m1, not set on m2";
        assert_eq!(differences(&answers), [("other", text.to_owned())]);
    }

    #[test]
    fn a_leader_is_named_only_if_it_answers_and_a_majority_follows_it() {
        let down = "member-down";
        for (members, leader, problems) in [
            ([Some((1, 1)); 3], Some(1), &[][..]),
            ([Some((1, 1)), Some((1, 1)), None], Some(1), &[down]),
            ([None, Some((1, 1)), Some((1, 1))], None, &["no-leader", down]),
            ([Some((1, 1)), None, None], None, &["no-quorum", down, down]),
            ([None, Some((1, 1)), None], None, &["no-quorum", down, down]),
            ([Some((1, 1)), Some((2, 2)), Some((2, 2))], Some(2), &[]),
        ] {
            let found = judge(members);
            assert_eq!(found.0, leader, "{members:?}");
            assert_eq!(found.1, problems, "{members:?}");
        }
    }
}
