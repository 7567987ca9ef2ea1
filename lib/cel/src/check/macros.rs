//! The types and costs of macros. A cost includes the steps into which cel-go expands the macro.
use super::cost::{NEW_LIST, NEW_MAP, ONE, TWO, ZERO};
use super::estimate::{Amount, Estimate, Place};
use super::types::Type;
use super::{Checker, Estimated};
use crate::error::CompileError;
use crate::tree::{Comprehension, Fold, Node, OptionalStep};
use std::num::Saturating;

impl<'a> Checker<'a> {
    pub(super) fn comprehension(&mut self, comprehension: &'a Comprehension) -> Estimated<'a> {
        let Comprehension { fold, variables, filter, body, .. } = comprehension;
        let range = self.check(&comprehension.range)?;
        let [key, value] = self.entry_of(&range)?;
        let key_type = key.r#type.clone();
        let outer = self.locals.len();
        match (variables, range.r#type.name()) {
            (2, _) => self.locals.extend([key, value]),
            (_, "list") => self.locals.push(value),
            _ => self.locals.push(key),
        }
        let filter = filter.as_ref().map_or(Ok(ZERO), |filter| self.condition(filter))?;
        let body = self.check(body)?;
        self.locals.truncate(outer);

        let (r#type, start, step) = match fold {
            Fold::All => (Type::BOOL, ZERO, 3),
            Fold::Exists => (Type::BOOL, ZERO, 4),
            Fold::ExistsOne => (Type::BOOL, ONE, 2),
            Fold::List | Fold::SortBy => (Type::list(body.r#type.clone()), NEW_LIST, 12),
            Fold::Map => (Type::map(key_type, body.r#type.clone()), NEW_MAP, 3),
            Fold::MapEntries => (Type::map(Type::Free, Type::Free), NEW_MAP, 2),
        };
        let cost =
            range.cost + start + ONE + range.size() * (filter + body.cost + Saturating(step));
        let mut result = self.computed(r#type, cost);
        if !matches!(fold, Fold::List | Fold::SortBy | Fold::Map) {
            let joined = result.r#type.join(&body.r#type);
            let joined = joined.ok_or_else(|| self.mismatch(&result.r#type, &body.r#type))?;
            if *fold != Fold::MapEntries {
                return Ok(result);
            }
            result.r#type = joined;
        }

        result.computed_size = Some(range.size());
        if *fold == Fold::SortBy {
            return self.apply(".sortBy", &[Estimate { cost: NEW_LIST + TWO, ..range }, result]);
        }
        result.entry_sizes = (*fold == Fold::List).then(|| [ONE, body.size()]);
        Ok(result)
    }

    /// The variables for the index or key, and for the value.
    fn entry_of(&self, range: &Estimate<'a>) -> Result<[Estimate<'a>; 2], CompileError> {
        let (key, value) = match range.r#type.split() {
            ("list", [item]) => (Type::INT, item.clone()),
            ("map", [key, value]) => (key.clone(), value.clone()),
            ("dyn", _) => (Type::Dyn, Type::Dyn),
            _ => {
                return Err(self.error(&format!(
                    "expression of type '{}' cannot be range of a comprehension (must be list, \
                     map, or dynamic)",
                    range.r#type
                )));
            }
        };
        let variable = |r#type, place, size: Option<Amount>| {
            let computed_size = if matches!(place, Place::At(_)) { None } else { size };
            Estimate { place, computed_size, ..self.computed(r#type, ONE) }
        };
        Ok([
            variable(key, range.place.key(), range.entry_sizes.map(|[key, _]| key)),
            variable(value, range.place.element(), range.entry_sizes.map(|[_, value]| value)),
        ])
    }

    pub(super) fn optional(
        &mut self,
        step: OptionalStep,
        operands: &'a [Node; 2],
    ) -> Estimated<'a> {
        if matches!(step, OptionalStep::Or | OptionalStep::OrValue) {
            let operands = self.check_all(operands)?;
            return self
                .apply(if step == OptionalStep::Or { ".or" } else { ".orValue" }, &operands);
        }
        let optional = self.check(&operands[0])?;
        let value = self.apply(".value", &[optional])?;
        self.locals.push(self.computed(value.r#type, ONE));
        let mut body = self.check(&operands[1])?;
        self.locals.pop();

        if step == OptionalStep::Map {
            body = self.apply("optional.of", &[body])?;
        }
        let any = Type::optional(Type::Free);
        let r#type = any.join(&body.r#type).ok_or_else(|| self.mismatch(&any, &body.r#type))?;
        Ok(self.computed(r#type, value.cost * TWO + NEW_LIST + body.cost))
    }
}
