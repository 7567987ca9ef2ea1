//! The signatures of the functions that observe evidence.
use crate::why::answer::Weight;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::observation::Observation;

/// The name, the weight and the function of each kind.
pub(super) type Kinds<Function> = &'static [(&'static str, Weight, Function)];

pub(super) type AboutChange = fn(&Case<'_>, &Candidate) -> Option<Observation>;
pub(super) type AboutOutside = fn(&Case<'_>) -> Option<Observation>;
/// Takes the case of a client, and then that of its dependency.
pub(super) type AboutOutage = fn(&Case<'_>, &Case<'_>) -> Option<Observation>;
