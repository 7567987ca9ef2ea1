//! Divides a container's output into records. A record is one line, or a message with its stack.
pub use crate::formats::Level;
use crate::{formats, words};
use model::revision::Millis;

/// The start of a line has its level and its status, so the rest need not be searched.
const LINE_BYTES_MAX: usize = 2_048;

/// One thing that a program has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputRecord<'t> {
    /// By the node's clock. A client may send lines without times.
    pub time: Option<Millis>,
    /// The line that says what has happened. In a traceback of Python, that is the last one.
    pub text: &'t str,
    /// A later line that says more, such as the last `Caused by:`.
    pub cause: Option<&'t str>,
    /// `None` if its format has none, or is unknown.
    pub level: Option<Level>,
    /// The status with which the program has answered a request.
    pub status: Option<u16>,
    /// Whether it reports that something has failed.
    pub is_failure: bool,
}

/// The kind of stack in which a line may be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stack {
    None,
    /// It ends with its message, which is not indented.
    Python,
    /// Every second line is a function, which is not indented.
    Go,
}

/// Reads lines as `kubectl logs --timestamps` prints them. The rest of a record whose beginning
/// is missing is left out.
pub fn read<'t>(lines: impl IntoIterator<Item = &'t str>) -> Vec<OutputRecord<'t>> {
    let mut records: Vec<OutputRecord<'t>> = Vec::new();
    let mut stack = Stack::None;
    let mut is_chained = false;
    for line in lines {
        let (time, text) = split_time(&line[..line.floor_char_boundary(LINE_BYTES_MAX)]);
        if text.starts_with("Traceback (most recent call last)") {
            stack = Stack::Python;
            // A logger prints its own message first, and an exception may follow from another.
            let continues = |last: &OutputRecord<'_>| {
                is_chained || (last.is_failure && last.level.is_some() && last.cause.is_none())
            };
            if !records.last().is_some_and(continues) {
                records.push(OutputRecord::of_line(time, text));
            }
            is_chained = false;
        } else if text.starts_with("During handling of the above")
            || text.starts_with("The above exception was")
        {
            is_chained = true;
        } else if text.starts_with("goroutine ") && text.ends_with("]:") {
            stack = Stack::Go;
        } else if is_continuation(text, stack) {
            if let Some(last) = records.last_mut().filter(|_| stack == Stack::None) {
                last.continue_with(text);
            }
        } else if let (Stack::Python, Some(last)) = (stack, records.last_mut()) {
            stack = Stack::None;
            if last.level.is_some() { last.cause = Some(text) } else { last.text = text }
        } else {
            stack = Stack::None;
            records.push(OutputRecord::of_line(time, text));
        }
    }
    records
}

fn split_time(line: &str) -> (Option<Millis>, &str) {
    let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
    let time = Millis::parse(first);
    (time, if time.is_some() { rest } else { line })
}

fn is_continuation(text: &str, stack: Stack) -> bool {
    let is_function =
        text.starts_with("created by ") || (text.ends_with(')') && text.contains('.'));
    text.starts_with("  ")
        || text.starts_with('\t')
        || text.starts_with("Caused by:")
        || !text.contains(char::is_alphanumeric)
        || (stack == Stack::Go && is_function)
}

impl<'t> OutputRecord<'t> {
    /// Whether it is only for debugging. The number of those says nothing about the work, and one
    /// setting multiplies it.
    #[must_use]
    pub fn is_detail(&self) -> bool {
        self.level == Some(Level::Debug) && self.status.is_none()
    }

    fn of_line(time: Option<Millis>, text: &'t str) -> Self {
        let formats::LineFields { level, status } = formats::read(text);
        let is_failure = match (level, status) {
            (_, Some(500..)) => true,
            (Some(Level::Error), _) => !words::is_fault_of_client(text),
            // Many clients only warn while they retry a connection.
            (Some(Level::Warning), None) => words::is_connection_failure(text),
            (None, None) => {
                words::report_failure(&text.replace("\": ", "\":"))
                    && !words::is_fault_of_client(text)
            }
            _ => false,
        };
        Self { time, text, cause: None, level, status, is_failure }
    }

    fn continue_with(&mut self, line: &'t str) {
        let line = line.trim_start();
        if line.starts_with("at ") {
            // A stack shows a failure in any language, unless the program has judged it otherwise.
            self.is_failure |= self.level.is_none() && self.status.is_none();
        } else if line.starts_with("Caused by:") {
            self.cause = Some(line);
        } else if self.cause.is_none() && self.level.is_some() && self.text.ends_with(']') {
            // .NET has only the level and the logger in the first line.
            self.cause = Some(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_is_one_record_with_its_message() {
        let python = "Traceback (most recent call last):\n  File \"a.py\", line 1\n    f()\n";
        let chain = "\nDuring handling of the above exception, another exception occurred:\n\n";
        for (output, message) in [
            (format!("----\n{python}KeyError: 'A'\n----"), "KeyError: 'A'"),
            (format!("{python}Fehler: kein Konto"), "Fehler: kein Konto"),
            (format!("{python}KeyError: 'A'\n{chain}{python}OSError: B"), "OSError: B"),
            (format!("ERROR:shop:no order\n{python}KeyError: 'A'"), "KeyError: 'A'"),
            ("Shop$Leer: x\n\tat a.B(B.java:1)\nCaused by: C\n\tat d.E".into(), "Caused by: C"),
            ("panic: nil\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:3".into(), "panic: nil"),
            ("fail: Shop.Orders[0]\n      no order".into(), "no order"),
        ] {
            let output = format!("  cut off\n{output}\nGET / 200");
            let [record, next] = read(output.lines())[..] else { panic!("{output}") };
            assert_eq!((record.is_failure, record.cause.unwrap_or(record.text)), (true, message));
            assert_eq!((next.is_failure, next.status), (false, Some(200)));
        }
    }
}
