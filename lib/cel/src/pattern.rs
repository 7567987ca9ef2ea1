//! Regular expressions with the syntax of Go, for CEL and for the `pattern` of a schema.
//!
//! `syntax` rewrites a pattern for the parser of the crate `regex-syntax`, `program` compiles the
//! parsed tree, and this file runs the program in a Pike VM.
//!
//! The engines of the crate `regex` are not used, for two reasons. They cannot count their steps,
//! and the length of a pattern says little about its work. And their automata read bytes, so each
//! repetition of a class such as `\p{L}` takes tens of kilobytes. Here, as in Go, an instruction
//! reads a whole character, and all repetitions share their class.
mod program;
mod syntax;
#[cfg(test)]
mod tests;

use crate::error::Error;
use crate::meter::{Budget, Meter};
use program::{Automaton, Instruction};
use regex_syntax::hir::Look;
use std::ops::Range;

/// The steps of a search that cost 1.
const STEPS_PER_COST: u64 = 10;
/// Before a search, one mark for each instruction is cleared. So many marks cost 1.
const MARKS_PER_COST: u64 = 200;

/// A compiled regular expression.
///
/// ```
/// use cel::{Budget, Effort, pattern::Pattern};
///
/// let effort = Effort::unlimited();
/// let mut budget = Budget::new(10_000, &effort);
/// let name = Pattern::new(r"^\p{L}{1,63}$", &mut budget)?;
/// assert!(name.is_match("Größe", &mut budget)?);
/// # Ok::<(), cel::Error>(())
/// ```
#[derive(Debug)]
pub struct Pattern(Automaton);

impl Pattern {
    /// Compiles a pattern that is part of no expression, so that only `budget` limits it.
    ///
    /// # Errors
    /// If the pattern is invalid, or the budget is spent.
    pub fn new(source: &str, budget: &mut Budget<'_>) -> Result<Self, Error> {
        budget.measure(|meter| {
            meter.expression_end = u64::MAX;
            Self::compile(source, meter)
        })
    }

    /// Returns whether any part of `text` matches.
    ///
    /// # Errors
    /// If the budget is spent.
    pub fn is_match(&self, text: &str, budget: &mut Budget<'_>) -> Result<bool, Error> {
        budget.measure(|meter| {
            meter.expression_end = u64::MAX;
            Ok(self.find(text, 0, meter)?.is_some())
        })
    }

    pub(crate) fn compile(source: &str, meter: &mut Meter) -> Result<Self, Error> {
        Automaton::compile(&syntax::parse(source, meter)?, meter).map(Self)
    }

    /// Returns the leftmost match that starts at or after the byte `from`.
    pub(crate) fn find(
        &self,
        text: &str,
        from: usize,
        meter: &mut Meter,
    ) -> Result<Option<Range<usize>>, Error> {
        let program = &self.0;
        meter.charge(1 + program.instructions.len() as u64 / MARKS_PER_COST)?;
        let reached = vec![usize::MAX; program.instructions.len()];
        let mut search = Machine { program, text, reached, pending: Vec::new(), steps: 0 };
        let mut current = Vec::new();
        let mut next = Vec::new();

        let mut found = None;
        for at in (from..=text.len()).filter(|at| text.is_char_boundary(*at)) {
            // After a match, only the threads of higher priority go on, and may replace it.
            let may_start = found.is_none() && (at == 0 || !program.is_anchored);
            if may_start {
                search.add(&mut current, Thread { instruction: 0, start: at }, at);
            } else if current.is_empty() {
                break;
            }
            if let Some(start) = search.advance(&mut current, &mut next, at) {
                found = Some(start..at);
            }
            std::mem::swap(&mut current, &mut next);

            search.steps += 1;
            meter.charge(search.steps / STEPS_PER_COST)?;
            search.steps %= STEPS_PER_COST;
        }
        Ok(found)
    }
}

/// One attempt at a match. Lists of threads are in the order of their priority.
struct Thread {
    instruction: usize,
    /// The byte at which the attempt began.
    start: usize,
}

struct Machine<'s> {
    program: &'s Automaton,
    text: &'s str,
    /// For each instruction, the last position at which a thread has reached it. A second thread
    /// would have the same future, so each character costs at most one pass over the program.
    reached: Vec<usize>,
    pending: Vec<usize>,
    steps: u64,
}

impl Machine<'_> {
    /// Moves the threads of `current` over the character at `at`. Returns the start of a match that
    /// ends before that character, and then drops the threads of lower priority.
    fn advance(
        &mut self,
        current: &mut Vec<Thread>,
        next: &mut Vec<Thread>,
        at: usize,
    ) -> Option<usize> {
        let character = self.text.get(at..).and_then(|rest| rest.chars().next());
        for thread in current.drain(..) {
            let instruction = self.program.instructions[thread.instruction];
            if matches!(instruction, Instruction::Match) {
                return Some(thread.start);
            }
            if let Some(character) = character
                && self.program.accepts(instruction, character)
            {
                let moved = Thread { instruction: thread.instruction + 1, ..thread };
                self.add(next, moved, at + character.len_utf8());
            }
        }
        None
    }

    /// Adds the threads that `first` leads to without reading a character.
    fn add(&mut self, threads: &mut Vec<Thread>, first: Thread, at: usize) {
        self.pending.push(first.instruction);
        while let Some(instruction) = self.pending.pop() {
            self.steps += 1;
            if std::mem::replace(&mut self.reached[instruction], at) == at {
                continue;
            }
            let target = |distance: i32| instruction.wrapping_add_signed(distance as isize);
            match self.program.instructions[instruction] {
                Instruction::Jump(distance) => self.pending.push(target(distance)),
                Instruction::Split { preferred, other } => {
                    self.pending.extend([target(other), target(preferred)]);
                }
                Instruction::Assert(look) => {
                    if holds(look, self.text, at) {
                        self.pending.push(instruction + 1);
                    }
                }
                Instruction::Character(_) | Instruction::Class(_) | Instruction::Match => {
                    threads.push(Thread { instruction, start: first.start });
                }
            }
        }
    }
}

/// Returns whether an assertion such as `^` or `\b` is true before the byte `at`.
fn holds(look: Look, text: &str, at: usize) -> bool {
    let (before, after) = text.as_bytes().split_at(at);
    let is_word = |byte: Option<&u8>| byte.is_some_and(|byte| regex_syntax::is_word_byte(*byte));
    match look {
        Look::Start => before.is_empty(),
        Look::End => after.is_empty(),
        Look::StartLF | Look::StartCRLF => matches!(before.last(), None | Some(b'\n')),
        Look::EndLF | Look::EndCRLF => matches!(after.first(), None | Some(b'\n')),
        Look::WordAsciiNegate => is_word(before.last()) == is_word(after.first()),
        // `syntax` writes no other assertion than the ASCII form of `\b`.
        _ => is_word(before.last()) != is_word(after.first()),
    }
}
