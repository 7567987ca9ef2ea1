//! Compiles a parsed pattern to instructions (Thompson's construction).
//!
//! Jumps are relative, so the code of a part can be copied for each of its repetitions. Every copy
//! is charged before it is made, which bounds both time and memory.
use crate::error::Error;
use crate::meter::Meter;
use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look, Repetition};

#[derive(Clone, Copy, Debug)]
pub(super) enum Instruction {
    Character(char),
    /// Reads a character of the class with this index.
    Class(u32),
    Assert(Look),
    Jump(i32),
    /// Continues at both distances.
    Split {
        preferred: i32,
        other: i32,
    },
    Match,
}

#[derive(Debug)]
pub(super) struct Automaton {
    pub(super) instructions: Vec<Instruction>,
    /// Whether every match begins at the start of the text.
    pub(super) is_anchored: bool,
    classes: Vec<ClassUnicode>,
}

impl Automaton {
    pub(super) fn compile(tree: &Hir, meter: &mut Meter) -> Result<Self, Error> {
        let mut compiler = Compiler { classes: Vec::new(), meter };
        let mut instructions = compiler.compile(tree)?;
        instructions.push(Instruction::Match);
        instructions.shrink_to_fit();
        let is_anchored = tree.properties().look_set_prefix().contains(Look::Start);
        Ok(Self { instructions, is_anchored, classes: compiler.classes })
    }

    /// Returns whether `instruction` reads this character.
    pub(super) fn accepts(&self, instruction: Instruction, character: char) -> bool {
        match instruction {
            Instruction::Character(wanted) => wanted == character,
            Instruction::Class(index) => {
                let ranges = self.classes[index as usize].ranges();
                let candidate = ranges.partition_point(|range| range.end() < character);
                ranges.get(candidate).is_some_and(|range| range.start() <= character)
            }
            _ => false,
        }
    }
}

/// The instructions of a part of a pattern. A match of the part continues after the last one.
type Code = Vec<Instruction>;

struct Compiler<'m> {
    classes: Vec<ClassUnicode>,
    meter: &'m mut Meter,
}

impl Compiler<'_> {
    fn compile(&mut self, tree: &Hir) -> Result<Code, Error> {
        match tree.kind() {
            HirKind::Empty => Ok(Code::new()),
            // The parser refuses a pattern that could match invalid UTF-8.
            HirKind::Literal(literal) => Ok(String::from_utf8_lossy(&literal.0)
                .chars()
                .map(Instruction::Character)
                .collect()),
            HirKind::Class(class) => Ok(vec![self.class(class)]),
            HirKind::Look(look) => Ok(vec![Instruction::Assert(*look)]),
            HirKind::Capture(capture) => self.compile(&capture.sub),
            HirKind::Concat(parts) => self.sequence(parts),
            HirKind::Alternation(alternatives) => self.alternation(alternatives),
            HirKind::Repetition(repetition) => self.repetition(repetition),
        }
    }

    fn class(&mut self, class: &Class) -> Instruction {
        let index = u32::try_from(self.classes.len()).expect("the meter limits a pattern's length");
        self.classes.push(match class {
            Class::Unicode(class) => class.clone(),
            Class::Bytes(class) => class.to_unicode_class().expect("such a class has only ASCII"),
        });
        Instruction::Class(index)
    }

    fn sequence(&mut self, parts: &[Hir]) -> Result<Code, Error> {
        let mut code = Code::new();
        for part in parts {
            let part = self.compile(part)?;
            self.meter.charge(part.len() as u64)?;
            code.extend(part);
        }
        Ok(code)
    }

    /// Puts each alternative but the last between a split to the next one and a jump to the end.
    fn alternation(&mut self, alternatives: &[Hir]) -> Result<Code, Error> {
        let mut parts = Vec::new();
        for alternative in alternatives {
            parts.push(self.compile(alternative)?);
        }
        let last = parts.pop().expect("an alternation has alternatives");
        let end = parts.iter().map(|part| part.len() + 2).sum::<usize>() + last.len();
        self.meter.charge(end as u64)?;

        let mut code = Code::with_capacity(end);
        for part in parts {
            code.push(Instruction::Split { preferred: 1, other: distance(part.len() + 2) });
            code.extend(part);
            code.push(Instruction::Jump(distance(end - code.len())));
        }
        code.extend(last);
        Ok(code)
    }

    /// Compiles `x{2,4}` as `xx(x(x)?)?`, `x{2,}` as `xx+`, and `x*` as `(x+)?`. The last form
    /// gives Go's match also if `x` can match the empty text.
    fn repetition(&mut self, repetition: &Repetition) -> Result<Code, Error> {
        let mut body = self.compile(&repetition.sub)?;
        let required = repetition.min as usize;
        let copies = repetition.max.map_or(required.max(1), |max| max as usize);
        // A few bytes of a pattern can ask for much memory here, so a copy costs twice.
        self.meter.charge(2 * (body.len() as u64 + 1) * copies as u64)?;

        let mut code = body.repeat(required);
        if repetition.max.is_none() {
            let again = choice(repetition, -distance(body.len()), 1);
            if required == 0 {
                body.push(again);
            } else {
                code.push(again);
            }
        }
        for remaining in (1..=copies - required).rev() {
            code.push(choice(repetition, 1, distance(remaining * (body.len() + 1))));
            code.extend(&body);
        }
        Ok(code)
    }
}

/// Returns the split between one more copy and the end of a repetition.
fn choice(repetition: &Repetition, more: i32, end: i32) -> Instruction {
    if repetition.greedy {
        Instruction::Split { preferred: more, other: end }
    } else {
        Instruction::Split { preferred: end, other: more }
    }
}

fn distance(instructions: usize) -> i32 {
    i32::try_from(instructions).expect("the meter limits the size of a program")
}
