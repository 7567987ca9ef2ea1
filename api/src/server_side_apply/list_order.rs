//! Computes the order of a merged list, interleaving both sides as `structured-merge-diff` does.
use std::collections::{BTreeMap, BTreeSet};

/// Where an item of the merged list comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Left(usize),
    Right(usize),
    Both(usize, usize),
}

/// Merges two lists of unique keys. The order of `right` wins. An item only in `left` keeps its
/// position between the shared items, before any new items of `right` at that position.
#[must_use]
pub fn merge_order<T: Ord>(left: &[T], right: &[T]) -> Vec<Origin> {
    let of_left: BTreeMap<&T, usize> =
        left.iter().enumerate().map(|(at, name)| (name, at)).collect();
    let in_right: BTreeSet<&T> = right.iter().collect();
    // The shared items in the order of `right`. The left cursor stops at the next one.
    let mut shared = right.iter().filter(|name| of_left.contains_key(name)).peekable();
    let mut order = Vec::with_capacity(left.len() + right.len());
    let mut l = 0;
    let mut r = 0;
    while l < left.len() || r < right.len() {
        match left.get(l) {
            Some(name) if !in_right.contains(name) => {
                order.push(Origin::Left(l));
                l += 1;
                continue;
            }
            // This shared item is emitted at its position in `right`.
            Some(name) if r == right.len() || shared.peek().is_some_and(|next| *next != name) => {
                l += 1;
                continue;
            }
            _ => {}
        }
        let Some(name) = right.get(r) else { break };
        match of_left.get(name) {
            Some(position) => order.push(Origin::Both(*position, r)),
            None => order.push(Origin::Right(r)),
        }
        if shared.next_if(|next| *next == name).is_some() && left.get(l) == Some(name) {
            l += 1;
        }
        r += 1;
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_keeps_the_live_and_the_applied_order() {
        let names = |left: &[&str], right: &[&str]| -> Vec<String> {
            merge_order(left, right)
                .into_iter()
                .map(|from| match from {
                    Origin::Left(at) => left[at].to_owned(),
                    Origin::Right(at) | Origin::Both(_, at) => right[at].to_owned(),
                })
                .collect()
        };
        assert_eq!(names(&["a", "b"], &["b", "c"]), ["a", "b", "c"]);
        assert_eq!(names(&["a", "b", "c"], &["c", "a"]), ["b", "c", "a"]);
        assert_eq!(names(&["x"], &["y"]), ["x", "y"]);
        assert_eq!(names(&["a", "s", "b"], &["n", "s"]), ["a", "n", "s", "b"]);
        assert_eq!(names(&["a", "s", "t"], &["t", "n", "s", "m"]), ["a", "t", "n", "s", "m"]);
        assert_eq!(names(&[], &["x"]), ["x"]);
        assert_eq!(names(&["x"], &[]), ["x"]);
    }
}
