//! Regular expressions with the RE2 syntax that Kubernetes uses. The search is a Pike VM that
//! charges each step, because the length of a pattern says little about its work.
use crate::error::Error;
use crate::limits::PATTERN_BYTES_MAX;
use crate::meter::Meter;
use regex_automata::nfa::thompson::{BuildError, NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use std::ops::Range;

/// The steps of a search that cost 1.
const STEPS_PER_COST: u64 = 10;
/// Ignoring case in a range of up to a million characters.
const FOLDING_COST: u64 = 50_000;
/// Looking up a Unicode class such as `\p{L}`, which has hundreds of ranges.
const UNICODE_CLASS_COST: u64 = 1_000;

/// Rewrites `pattern` for the crate `regex`: in RE2, `\d`, `\w`, `\s` and `\b` are ASCII-only, and
/// character classes have no set operators.
#[must_use]
pub fn translate_re2(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len() + 16);
    let mut rest = pattern.chars().peekable();
    // Inside a character class: the number of its characters read so far.
    let mut class: Option<usize> = None;
    let mut in_range = false;
    while let Some(one) = rest.next() {
        let ends_range = std::mem::take(&mut in_range);
        let first = class == Some(0);
        if let Some(seen) = &mut class {
            *seen += 1;
        }
        match (one, class) {
            ('\\', _) => match rest.next() {
                Some('d') => out.push_str("[0-9]"),
                Some('D') => out.push_str("[^0-9]"),
                Some('w') => out.push_str("[0-9A-Za-z_]"),
                Some('W') => out.push_str("[^0-9A-Za-z_]"),
                Some('s') => out.push_str("[\\t\\n\\x0C\\r ]"),
                Some('S') => out.push_str("[^\\t\\n\\x0C\\r ]"),
                Some(boundary @ ('b' | 'B')) if class.is_none() => {
                    out.extend(["(?-u:\\", if boundary == 'b' { "b" } else { "B" }, ")"])
                }
                Some(bracket @ ('<' | '>')) => out.push(bracket),
                Some('Q') if class.is_none() => {
                    while let Some(quoted) = rest.next()
                        && (quoted != '\\' || rest.next_if_eq(&'E').is_none())
                    {
                        out.extend(quoted.escape_unicode());
                    }
                }
                Some(digit @ '0'..='7') if digit == '0' || rest.peek().is_some_and(is_octal) => {
                    let digits = [Some(digit), rest.next_if(is_octal), rest.next_if(is_octal)];
                    let code =
                        digits.iter().flatten().fold(0, |sum, one| sum * 8 + *one as u32 % 8);
                    out.push_str(&format!("\\u{{{code:x}}}"));
                }
                Some(name @ ('p' | 'P' | 'x')) if rest.next_if_eq(&'{').is_some() => {
                    out.extend(['\\', name, '{']);
                }
                Some(other) => out.extend(['\\', other]),
                None => out.push('\\'),
            },
            ('[', None) => {
                class = Some(0);
                out.push('[');
                if rest.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
            }
            ('[', Some(_)) if rest.peek() == Some(&':') => {
                out.push('[');
                // Copy a named class such as `[:alpha:]` unchanged.
                let mut before = ' ';
                for inner in rest.by_ref() {
                    out.push(inner);
                    if before == ':' && inner == ']' {
                        break;
                    }
                    before = inner;
                }
            }
            (']', Some(_)) if !first => {
                class = None;
                out.push(']');
            }
            ('{', None) if !is_repetition(rest.clone()) => out.push_str("\\{"),
            ('-', Some(_)) => {
                in_range = !first && !ends_range;
                out.push_str(if in_range { "-" } else { "\\-" });
            }
            ('[' | ']' | '&' | '~', Some(_)) => out.extend(['\\', one]),
            _ => out.push(one),
        }
    }
    out
}

fn is_octal(digit: &char) -> bool {
    digit.is_digit(8)
}

/// Whether the text after a brace is `n}`, `n,}` or `n,m}`. Any other brace is a literal in RE2.
fn is_repetition(mut rest: impl Iterator<Item = char>) -> bool {
    let has_minimum = rest.next().is_some_and(|one| one.is_ascii_digit());
    let mut marks = rest.filter(|one| !one.is_ascii_digit());
    has_minimum && matches!((marks.next(), marks.next()), (Some('}'), _) | (Some(','), Some('}')))
}

#[derive(Debug)]
pub(crate) struct Pattern(NFA);

/// The states that a search has reached at one position, by priority, each with its match's start.
type Threads = Vec<(StateID, usize)>;

struct Machine<'s> {
    automaton: &'s NFA,
    text: &'s [u8],
    /// For each state, the last position at which it was reached.
    reached: Vec<usize>,
    pending: Vec<StateID>,
    steps: u64,
}

impl Pattern {
    pub(crate) fn compile(pattern: &str, meter: &mut Meter) -> Result<Self, Error> {
        meter.charge(100 + 10 * pattern.len() as u64 + FOLDING_COST * folded_ranges(pattern))?;
        let classes = pattern.matches("\\p").chain(pattern.matches("\\P")).count();
        meter.charge(UNICODE_CLASS_COST * classes as u64)?;
        let config = NFA::config()
            .nfa_size_limit(Some(PATTERN_BYTES_MAX))
            .which_captures(WhichCaptures::None);
        let built = NFA::compiler().configure(config).build(&translate_re2(pattern));

        let states = match &built {
            Ok(automaton) => automaton.states().iter().map(transitions).sum(),
            Err(error) => error.size_limit().unwrap_or_default() / 8,
        };
        meter.charge(2 * states as u64)?;
        built.map(Self).map_err(|error| syntax_error(pattern, &error))
    }

    /// The leftmost match that starts at or after the byte `from`.
    pub(crate) fn find(
        &self,
        text: &str,
        from: usize,
        meter: &mut Meter,
    ) -> Result<Option<Range<usize>>, Error> {
        let automaton = &self.0;
        meter.charge(1 + automaton.states().len() as u64 / 200)?;
        let reached = vec![usize::MAX; automaton.states().len()];
        let mut search =
            Machine { automaton, text: text.as_bytes(), reached, pending: Vec::new(), steps: 0 };
        let mut current = Threads::new();
        let mut next = Threads::new();

        let mut found = None;
        for at in from..=text.len() {
            let may_start = found.is_none() && (at == 0 || !automaton.is_always_start_anchored());
            if may_start && text.is_char_boundary(at) {
                search.add(&mut current, (automaton.start_anchored(), at), at);
            } else if !may_start && current.is_empty() {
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

impl Machine<'_> {
    /// Moves the threads of `current` over the byte `at`. Returns the start of a match that ends
    /// before that byte, and then drops the threads of lower priority.
    fn advance(&mut self, current: &mut Threads, next: &mut Threads, at: usize) -> Option<usize> {
        for (state, start) in current.drain(..) {
            let target = match self.automaton.state(state) {
                State::Match { .. } => return Some(start),
                State::ByteRange { trans } => trans.matches(self.text, at).then_some(trans.next),
                State::Sparse(ranges) => ranges.matches(self.text, at),
                State::Dense(table) => table.matches(self.text, at),
                _ => None,
            };
            if let Some(target) = target {
                self.add(next, (target, start), at + 1);
            }
        }
        None
    }

    /// Adds the states that `first` leads to without reading a byte.
    fn add(&mut self, threads: &mut Threads, (first, start): (StateID, usize), at: usize) {
        self.pending.push(first);
        while let Some(state) = self.pending.pop() {
            self.steps += 1;
            if std::mem::replace(&mut self.reached[state.as_usize()], at) == at {
                continue;
            }
            match self.automaton.state(state) {
                State::Union { alternates } => self.pending.extend(alternates.iter().rev()),
                State::BinaryUnion { alt1, alt2 } => self.pending.extend([*alt2, *alt1]),
                State::Capture { next, .. } => self.pending.push(*next),
                State::Look { look, next } => {
                    if self.automaton.look_matcher().matches(*look, self.text, at) {
                        self.pending.push(*next);
                    }
                }
                _ => threads.push((state, start)),
            }
        }
    }
}

/// The size of a state. Unlike its bytes, this does not depend on the machine.
fn transitions(state: &State) -> usize {
    match state {
        State::Sparse(ranges) => 1 + ranges.transitions.len(),
        State::Union { alternates } => 1 + alternates.len(),
        _ => 1,
    }
}

/// At least the number of large ranges in which the flag `i` must ignore case.
fn folded_ranges(pattern: &str) -> u64 {
    let mut groups = pattern.split("(?").skip(1);
    if !groups.any(|group| group.chars().take_while(char::is_ascii_alphabetic).any(|c| c == 'i')) {
        return 0;
    }

    let is_large = |rest: &[u8]| match rest {
        [b'\\', b'D' | b'W' | b'S' | b'p' | b'P', ..] | [b'[', b':', b'^', ..] => true,
        [b'\\', b'x', b'{', ..] | [b'\\', b'u' | b'U', ..] => true,
        // The first byte of a character above the basic plane, or the end of a range.
        [0xf0..=0xff, ..] | [b'-', 0x80..=0xff, ..] => true,
        _ => false,
    };
    (0..pattern.len()).filter(|at| is_large(&pattern.as_bytes()[*at..])).count() as u64
}

fn syntax_error(pattern: &str, error: &BuildError) -> Error {
    let cause = std::error::Error::source(error).map_or(error.to_string(), ToString::to_string);
    let reason = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
    Error::failed(format!("error parsing regexp: {reason}: `{pattern}`"))
}
