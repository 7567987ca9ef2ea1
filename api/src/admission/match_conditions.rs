//! The `matchConditions` of a webhook or a policy (KEP-3716).
use crate::typed::List;
use crate::typed::admissionregistration_v1::MatchCondition;

#[derive(Debug)]
pub struct MatchConditions {
    expressions: Vec<String>,
}

impl MatchConditions {
    #[must_use]
    pub fn new<'a>(conditions: List<'a, MatchCondition<'a>>) -> Self {
        Self { expressions: conditions.iter().map(|one| one.expression().to_owned()).collect() }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.expressions.is_empty()
    }
}
