//! Orders a pod's runtime listings and the results of its actions, which run concurrently. Pure.
//!
//! A listing that began before an action finished may not show the action's effect. With that
//! listing and that result, the plan would start the same container again. So an action counts as
//! running until a listing that began after it has arrived.
use super::actions::ActionResult;

/// The listings of one pod. At most one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Results that wait for a listing, oldest first.
    results: Vec<ActionResult>,
    /// While a listing runs: how many of `results` arrived before it began.
    running: Option<usize>,
    requested: bool,
    succeeded: bool,
}

impl Listing {
    /// Returns true if the caller must start a listing. Otherwise one is running, and another must
    /// follow it.
    pub(crate) fn request(&mut self) -> bool {
        self.requested = self.running.is_some();
        self.running.get_or_insert(self.results.len());
        !self.requested
    }

    /// Keeps a result until a listing shows its effect.
    pub(crate) fn defer(&mut self, result: ActionResult) {
        self.results.push(result);
    }

    /// Ends the running listing. Returns the results whose effects it shows.
    pub(crate) fn finish(&mut self, succeeded: bool) -> Vec<ActionResult> {
        self.succeeded |= succeeded;
        let earlier_results = self.running.take().unwrap_or(0);
        let shown = if succeeded { earlier_results } else { 0 };
        self.results.drain(..shown).collect()
    }

    /// Returns whether a listing was requested after the last one began.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested
    }

    /// Returns whether the pod has been listed at least once.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.succeeded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_waits_for_a_successful_listing_that_began_after_it() {
        let mut listing = Listing::default();
        assert!(listing.request() && !listing.has_succeeded());
        listing.defer(ActionResult::Started("c".into(), Ok(())));
        assert!(!listing.request(), "one listing at a time");
        assert!(listing.finish(true).is_empty(), "the listing is older than the result");
        assert!(listing.is_requested() && listing.request());
        assert!(listing.finish(false).is_empty(), "a failed listing shows nothing");
        assert!(!listing.is_requested() && listing.has_succeeded() && listing.request());
        assert_eq!(listing.finish(true).len(), 1);
    }
}
