//! Evaluates the macros that iterate, such as `all` and `map`. Each item costs 1, and its body.
use super::{Evaluated, Evaluation};
use crate::error::Error;
use crate::library::lists;
use crate::tree::{Comprehension, Fold};
use crate::value::{Map, Value};
use std::ops::ControlFlow;

/// What a comprehension has gathered so far.
#[derive(Default)]
struct Results<'a> {
    /// The number of results that were true, or for `all` false.
    decisive: usize,
    /// The first error, which a later decisive result hides.
    error: Option<Error>,
    items: Vec<Value<'a>>,
    entries: Vec<(Value<'a>, Value<'a>)>,
}

impl<'a> Evaluation<'_, 'a> {
    pub(super) fn comprehension(&mut self, comprehension: &Comprehension) -> Evaluated<'a> {
        let range = self.evaluate(&comprehension.range)?;
        let mut results = Results::default();
        let outer = self.locals.len();
        let iterated = self.iterate(comprehension, &range, &mut results);
        self.locals.truncate(outer);
        iterated?;

        match (comprehension.fold, results.decisive, results.error) {
            (_, 0, Some(error)) => Err(error),
            (Fold::All, decisive, _) => Ok(Value::Bool(decisive == 0)),
            (Fold::Exists | Fold::ExistsOne, decisive, _) => Ok(Value::Bool(decisive == 1)),
            (Fold::List, ..) => Value::list(results.items, self.meter),
            (Fold::Map | Fold::MapEntries, ..) => Map::build(results.entries, None, self.meter),
            (Fold::SortBy, ..) => lists::sort_by_keys(results.entries, self.meter),
        }
    }

    fn iterate(
        &mut self,
        comprehension: &Comprehension,
        range: &Value<'a>,
        results: &mut Results<'a>,
    ) -> Result<(), Error> {
        let outer = self.locals.len();
        let has_two = comprehension.variables == 2;
        if let Value::Map(map) = range {
            for (key, value) in map.entries() {
                self.locals.truncate(outer);
                self.locals.push(key);
                if has_two {
                    self.locals.push(value.read(self.meter)?);
                }
                if self.step(comprehension, results)?.is_break() {
                    break;
                }
            }
            return Ok(());
        }

        let list = range.as_list()?;
        for at in 0..list.len() {
            self.locals.truncate(outer);
            if has_two {
                self.locals.push(Value::Int(at as i64));
            }
            self.locals.push(list.get(at, self.meter)?);
            if self.step(comprehension, results)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn step(
        &mut self,
        comprehension: &Comprehension,
        results: &mut Results<'a>,
    ) -> Result<ControlFlow<()>, Error> {
        self.meter.charge(1)?;
        if let Some(filter) = &comprehension.filter
            && !self.condition(filter)?
        {
            return Ok(ControlFlow::Continue(()));
        }

        let result = self.evaluate(&comprehension.body);
        match comprehension.fold {
            Fold::All | Fold::Exists => match result.and_then(|result| result.as_bool()) {
                Ok(result) if result == (comprehension.fold == Fold::Exists) => {
                    results.decisive = 1;
                    return Ok(ControlFlow::Break(()));
                }
                Ok(_) => {}
                Err(error) if error.is_cost() => return Err(error),
                Err(error) => results.error = results.error.take().or(Some(error)),
            },
            Fold::ExistsOne => results.decisive += usize::from(result?.as_bool()?),
            Fold::List => {
                results.items.push(result?);
                self.meter.allocate(1)?;
            }
            Fold::Map | Fold::SortBy => {
                let first = self.locals[self.locals.len() - comprehension.variables].clone();
                results.entries.push((first, result?));
                self.meter.allocate(2)?;
            }
            Fold::MapEntries => {
                let Value::Map(map) = result? else { return Err(Error::NoSuchOverload) };
                self.meter.allocate(2 * map.len())?;
                for (key, value) in map.entries() {
                    results.entries.push((key, value.read(self.meter)?));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
