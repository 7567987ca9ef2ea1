//! Counts the cost of evaluations, and stops them at their limits.
use crate::error::Error;
use crate::limits::{ALLOCATION_COST_MAX, EXPRESSION_COST_MAX, INLINE_COST_MAX};
use std::cell::Cell;

/// How much work the calling thread may do, over all budgets.
///
/// An async task first runs its expressions with [`Effort::inline`]. If the effort is exhausted
/// afterwards, the task discards all results, and repeats the work on a blocking thread with
/// [`Effort::unlimited`]. So the effort never changes a result.
#[derive(Debug)]
pub struct Effort {
    left: Cell<u64>,
}

/// The cost that several evaluations share.
#[derive(Debug)]
pub struct Budget<'e> {
    limit: u64,
    spent: u64,
    effort: &'e Effort,
}

/// The counter of one evaluation. A function charges it before the work that it stands for.
#[derive(Debug)]
pub struct Meter {
    spent: u64,
    /// The cost at which the budget or the effort is spent.
    budget: u64,
    /// The cost at which the current expression exceeds its own limit.
    pub(crate) expression_end: u64,
    pub(crate) allocated: u64,
}

impl Effort {
    /// The effort for a thread that also runs other tasks.
    #[must_use]
    pub fn inline() -> Self {
        Self { left: Cell::new(INLINE_COST_MAX) }
    }

    /// The effort for a thread that may block. Only budgets limit it.
    #[must_use]
    pub fn unlimited() -> Self {
        Self { left: Cell::new(u64::MAX) }
    }

    /// Whether an evaluation may have been stopped early, so that all results are void.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.left.get() == 0
    }

    /// Counts work other than evaluation, such as compiling. Returns whether it may be done.
    #[must_use]
    pub fn allows(&self, cost: u64) -> bool {
        self.spend(cost);
        !self.is_exhausted()
    }

    fn spend(&self, cost: u64) {
        self.left.set(self.left.get().saturating_sub(cost));
    }
}

impl<'e> Budget<'e> {
    /// `limit` is one of [`crate::limits`].
    #[must_use]
    pub fn new(limit: u64, effort: &'e Effort) -> Self {
        Self { limit, spent: 0, effort }
    }

    /// The cost of all evaluations so far.
    #[must_use]
    pub fn spent(&self) -> u64 {
        self.spent
    }

    /// Runs `work` with a new meter, and charges its cost, also if it fails.
    ///
    /// # Errors
    /// Those of `work`.
    pub fn measure<T>(
        &mut self,
        work: impl FnOnce(&mut Meter) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let budget = self.limit.saturating_sub(self.spent).min(self.effort.left.get());
        let mut meter =
            Meter { spent: 0, budget, expression_end: EXPRESSION_COST_MAX, allocated: 0 };
        let result = work(&mut meter);

        self.spent = self.spent.saturating_add(meter.spent);
        self.effort.spend(meter.spent);
        result
    }
}

impl Meter {
    /// Adds `cost` to the cost of the evaluation.
    ///
    /// # Errors
    /// If a limit is exceeded. The caller must return the error.
    #[inline]
    pub fn charge(&mut self, cost: u64) -> Result<(), Error> {
        self.spent = self.spent.saturating_add(cost);
        if self.spent > self.expression_end.min(self.budget) {
            return Err(self.stop());
        }
        Ok(())
    }

    /// Charges for reading a string.
    ///
    /// # Errors
    /// As [`Meter::charge`].
    #[inline]
    pub fn charge_bytes(&mut self, bytes: usize) -> Result<(), Error> {
        self.charge(bytes as u64 / 10)
    }

    /// Charges for comparing or counting bytes, which is ten times as fast as other work on them.
    #[inline]
    pub(crate) fn charge_scan(&mut self, bytes: usize) -> Result<(), Error> {
        self.charge(bytes as u64 / 100)
    }

    /// Charges for a new string.
    ///
    /// # Errors
    /// As [`Meter::charge`].
    pub fn allocate_bytes(&mut self, bytes: usize) -> Result<(), Error> {
        self.allocate(bytes.div_ceil(10))
    }

    /// Charges for the items of a new list or map.
    pub(crate) fn allocate(&mut self, items: usize) -> Result<(), Error> {
        self.charge(items as u64)?;
        self.allocated += items as u64;
        if self.allocated > ALLOCATION_COST_MAX {
            return Err(Error::CostLimit);
        }
        Ok(())
    }

    pub(crate) fn spent(&self) -> u64 {
        self.spent
    }

    /// Work that was refused is not charged beyond the limit that refused it.
    #[cold]
    fn stop(&mut self) -> Error {
        self.spent = self.expression_end.min(self.budget) + 1;
        if self.expression_end <= self.budget { Error::CostLimit } else { Error::BudgetSpent }
    }
}
