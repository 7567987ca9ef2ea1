//! What is known about the value of an expression before it runs.
use super::types::{Declared, Type};
use crate::tree::Literal;
use std::num::Saturating;

/// A cost or a size. The largest value stands for "unbounded".
pub(super) type Amount = Saturating<u64>;
pub(super) const UNBOUNDED: Amount = Saturating(u64::MAX);

/// Kubernetes counts the keys of a map as empty.
static KEY: Declared = Declared::of(Type::STRING);

#[derive(Clone)]
pub(super) struct Estimate<'a> {
    pub r#type: Type,
    pub cost: Amount,
    /// The largest size, if it follows from the expression and not from `place`.
    pub computed_size: Option<Amount>,
    /// The largest key and value of a list or map that the expression builds.
    pub entry_sizes: Option<[Amount; 2]>,
    pub place: Place<'a>,
    pub literal: Option<&'a Literal>,
}

/// Where the schema describes a value.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    At(&'a Declared),
    /// Below a variable, but not in its schema.
    Undeclared,
    /// The value is computed. Kubernetes gives its parts the bounds of `self`, which this holds.
    Computed(&'a Declared),
}

impl<'a> Place<'a> {
    pub(super) fn step(self, part: impl FnOnce(&'a Declared) -> Option<&'a Declared>) -> Self {
        match self {
            Self::At(declared) => part(declared).map_or(Self::Undeclared, Self::At),
            Self::Undeclared => self,
            Self::Computed(root) => Self::At(root),
        }
    }

    pub(super) fn element(self) -> Self {
        self.step(|declared| declared.element.as_deref())
    }

    pub(super) fn key(self) -> Self {
        self.step(|declared| (declared.r#type.name() == "map").then_some(&KEY))
    }
}

impl Estimate<'_> {
    pub(super) fn size(&self) -> Amount {
        self.computed_size.unwrap_or(match self.place {
            Place::At(declared) => Saturating(declared.size_max),
            _ if self.r#type.has_fixed_size() => Saturating(1),
            _ => UNBOUNDED,
        })
    }

    /// The largest item of a list in the schema.
    pub(super) fn item_size(&self) -> Amount {
        match self.place {
            Place::At(Declared { element: Some(item), .. }) => Saturating(item.size_max),
            _ => UNBOUNDED,
        }
    }

    pub(super) fn integer(&self) -> Option<Amount> {
        let Literal::Int(number) = self.literal? else { return None };
        Some(Saturating(u64::try_from(*number).unwrap_or(0)))
    }

    /// The entries of a value that has those of both.
    pub(super) fn entries_with(&self, other: &Self) -> Option<[Amount; 2]> {
        let (left, right) = self.entry_sizes.zip(other.entry_sizes)?;
        Some([0, 1].map(|at| left[at].max(right[at])))
    }
}
