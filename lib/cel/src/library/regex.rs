//! `matches`, and Kubernetes' `find` and `findAll` (upstream: `library.Regex`).
use super::strings::limit;
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::pattern::Pattern;
use crate::value::Value;

/// These compile their pattern at each call. The rewrite replaces calls with a literal pattern.
pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("matches", 2, |all, meter| Search::Matches.compile_and_run(all, meter)),
        Function::member("matches", 1, |all, meter| Search::Matches.compile_and_run(all, meter)),
        Function::member("find", 1, |all, meter| Search::Find.compile_and_run(all, meter)),
        Function::member("findAll", 1, |all, meter| Search::FindAll.compile_and_run(all, meter)),
        Function::member("findAll", 2, |all, meter| Search::FindAll.compile_and_run(all, meter)),
    ],
    methods: &[],
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Search {
    Matches,
    Find,
    FindAll,
}

impl Search {
    pub(crate) fn named(function: &str) -> Option<Self> {
        match function {
            "matches" => Some(Self::Matches),
            "find" => Some(Self::Find),
            "findAll" => Some(Self::FindAll),
            _ => None,
        }
    }

    /// `all` are the text, the source of `pattern`, and perhaps a limit.
    pub(crate) fn run<'a>(
        self,
        pattern: &Pattern,
        all: &[Value<'a>],
        meter: &mut Meter,
    ) -> Result<Value<'a>, Error> {
        let text = all[0].as_str()?;
        match self {
            Self::Matches => Ok(Value::Bool(pattern.find(text, 0, meter)?.is_some())),
            Self::Find => {
                let found = pattern.find(text, 0, meter)?.and_then(|found| text.get(found));
                Value::new_string(found.unwrap_or_default(), meter)
            }
            Self::FindAll => find_all(pattern, text, limit(all.get(2))?, meter),
        }
    }

    fn compile_and_run<'a>(self, all: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
        self.run(&Pattern::compile(all[1].as_str()?, meter)?, all, meter)
    }
}

/// As in Go, an empty match directly after another match does not count.
fn find_all<'a>(
    pattern: &Pattern,
    text: &str,
    limit: usize,
    meter: &mut Meter,
) -> Result<Value<'a>, Error> {
    let mut matches = Vec::new();
    let mut from = 0;
    let mut previous_end = None;
    while matches.len() < limit
        && let Some(found) = pattern.find(text, from, meter)?
    {
        from = found.end + usize::from(found.is_empty());
        if previous_end.replace(found.end) != Some(found.end) {
            meter.allocate(2)?;
            matches.push(Value::new_string(text.get(found).unwrap_or_default(), meter)?);
        }
    }
    Value::list(matches, meter)
}
