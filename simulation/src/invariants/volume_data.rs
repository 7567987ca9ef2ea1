//! A pod finds exactly the files that earlier pods of its claim have written: none are lost in a
//! restart, a reboot or a rescheduling, and none are left from another claim. Only a reinstalled
//! machine has lost its data. A recovery may bind a claim anew, so a pod must then only find the
//! files that its claim had on that machine. A claim that an undo or a restore has given the volume
//! of an earlier one counts as that claim.
use crate::adapters::volumes::VolumeUse;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::core::persistent_volume::RESTORED;
use api::unstructured::text;
use api::volume_binding::objects::VOLUMES;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut all_uses = Vec::new();
    for (node, uses) in &evidence.volume_uses {
        all_uses.extend(uses.iter().filter(|used| used.local).map(|used| (node, used)));
    }
    all_uses.sort_by_key(|(_, used)| used.time);

    let originals = original_claims(evidence);
    let mut homes = BTreeMap::new();
    let mut written: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (node, VolumeUse { time, installs, claim, pod, found, .. }) in all_uses {
        let claim = originals.get(claim).unwrap_or(claim);
        if let Some(other) = homes.insert(claim, node).filter(|other| *other != node)
            && evidence.recovery.is_none()
        {
            return Err(format!("the volume of claim {claim} was used on {other} and {node}"))
                .at_time(*time);
        }
        let expected = written.entry((node, claim, installs)).or_default();
        let is_kept =
            evidence.recovery.is_some() && expected.iter().all(|file| found.contains(file));
        if found != expected && !is_kept {
            return Err(format!(
                "pod {pod} found {found:?} for claim {claim} on {node}, expected {expected:?}"
            ))
            .at_time(*time);
        }
        expected.push(pod.clone());
    }
    Ok(())
}

/// Maps the uid of each claim with a restored volume to that of the volume's first claim.
fn original_claims(evidence: &Evidence) -> BTreeMap<String, String> {
    let events = evidence.members.reference.events.iter();
    let mut first_claims = BTreeMap::new();
    let mut originals = BTreeMap::new();
    for event in events.filter(|event| &*event.object.key.resource == VOLUMES) {
        let volume = event.object.value();
        let claim = text(&volume, "/spec/claimRef/uid").to_owned();
        if claim.is_empty() {
            continue;
        }
        let first = first_claims.entry(&event.object.key).or_insert_with(|| claim.clone());
        if volume["metadata"]["annotations"].get(RESTORED).is_some() {
            originals.insert(claim, first.clone());
        }
    }
    originals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_found() {
        let used = |claim: &str, files: usize| VolumeUse {
            time: 5 + files as u64,
            installs: 0,
            claim: claim.into(),
            pod: "p".into(),
            found: vec!["p".into(); files],
            local: true,
        };
        let run = |second, elsewhere| {
            let volume_uses =
                vec![("n1".into(), vec![used("c", 0), second]), ("n2".into(), elsewhere)];
            check(&Evidence { volume_uses, ..Evidence::default() })
        };
        assert_eq!(run(used("c", 1), vec![used("other", 0)]), Ok(()));
        assert!(
            run(used("c", 0), Vec::new())
                .is_err_and(|found| found.text_at_time(5).contains("found []"))
        );
        assert!(
            run(used("other", 1), Vec::new())
                .is_err_and(|found| found.text_at_time(6).contains("expected []"))
        );
        assert!(
            run(used("c", 1), vec![used("c", 0)])
                .is_err_and(|found| found.text_at_time(5).contains("on n1 and n2"))
        );
    }
}
