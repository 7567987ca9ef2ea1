//! Uses the order of an object's changes to tell apart requests that came in quick succession.
//!
//! Each change was made by a request of its own, and later changes by later requests. But a request
//! may have changed nothing. So the earliest and the latest pairing that keep the order bound the
//! requests that each change can have.
use super::event::WriteRequest;

/// Takes the sorted indices of the `requests` that fit each change, oldest change first. Returns
/// those that remain possible, or `None` for a change whose request may be missing from the log.
pub(super) fn narrow(
    requests: &[WriteRequest],
    candidates: Vec<Vec<usize>>,
) -> Vec<Option<Vec<usize>>> {
    let mut possible = Vec::from_iter(candidates.iter().map(|_| Some(Vec::new())));
    let paired = Vec::from_iter((0..candidates.len()).filter(|at| !candidates[*at].is_empty()));
    let competes =
        |earlier: &usize, later: &usize| candidates[*earlier].last() >= candidates[*later].first();
    for run in paired.chunk_by(competes) {
        let lists = Vec::from_iter(run.iter().map(|at| &candidates[*at][..]));
        let bounds = bounds(&lists);
        let is_ordered = is_sequential(requests, &lists);
        for (position, at) in run.iter().enumerate() {
            possible[*at] = bounds.as_ref().map(|bounds| {
                let (first, last) = bounds[position];
                let fitting = candidates[*at].iter().copied();
                fitting.filter(|index| !is_ordered || (first..=last).contains(index)).collect()
            });
        }
    }
    possible
}

/// Returns the earliest and the latest request of each change, or `None` if there are too few.
fn bounds(lists: &[&[usize]]) -> Option<Vec<(usize, usize)>> {
    let mut earliest: Vec<usize> = Vec::new();
    for list in lists {
        earliest.push(*list.iter().find(|index| Some(*index) > earliest.last())?);
    }
    let mut latest: Vec<usize> = Vec::new();
    for list in lists.iter().rev() {
        latest.push(*list.iter().rfind(|index| latest.last().is_none_or(|next| *index < next))?);
    }
    Some(earliest.into_iter().zip(latest.into_iter().rev()).collect())
}

/// Whether no request began before that of another user had ended. Only then is the order of their
/// ends that of their changes.
fn is_sequential(requests: &[WriteRequest], lists: &[&[usize]]) -> bool {
    let mut indices = lists.concat();
    indices.sort_unstable();
    indices.dedup();
    indices.iter().enumerate().all(|(position, index)| {
        let request = &requests[*index];
        let earlier = indices[..position].iter().rev().map(|index| &requests[*index]);
        earlier.take_while(|one| one.ended > request.began).all(|one| one.has_user_of(request))
    })
}
