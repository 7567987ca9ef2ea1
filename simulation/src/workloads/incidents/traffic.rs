//! The requests of the shop's customers, and the lines that a program prints for each.
use crate::world::random::RandomStream;

/// What a program without a format prints. The lines have words that errors have too.
const CHATTER: [&str; 6] = [
    "no jobs in queue",
    "10.244.0.1 \"GET /greeting HTTP/1.1\" 304 Not Modified",
    "batch done: 12 sent, 0 failed",
    "level=info msg=\"request served\" path=/cart status=200 error=nil timeout=30s",
    "cache entry not found, loading it",
    "level=info msg=\"health check\" errors=0 upstream=api",
];

#[derive(Clone, Copy, Debug)]
enum LogFormat {
    Chatter,
    Pino,
    Logfmt,
    Klog,
    Access,
    Python,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    format: LogFormat,
    /// The time between two requests to one container.
    pub(super) interval_millis: u64,
    /// One in this many requests fails on any day.
    usual_failures: u64,
    /// One in this many fails because of a defect.
    defect_failures: u64,
}

impl Traffic {
    pub(super) fn draw(random: &mut RandomStream) -> Self {
        use LogFormat::{Access, Chatter, Klog, Logfmt, Pino, Python};
        Self {
            format: *random.pick(&[Chatter, Pino, Logfmt, Klog, Access, Python]),
            interval_millis: *random.pick(&[250, 1_000, 2_000]),
            usual_failures: *random.pick(&[u64::MAX, 100, 20]),
            defect_failures: *random.pick(&[1, 1, 3]),
        }
    }

    /// The lines for a container's request of this number.
    pub(super) fn lines(self, number: u64, is_broken: bool) -> String {
        if is_broken && number.is_multiple_of(self.defect_failures) {
            self.failure("TypeError", "basket has no total")
        } else if number % self.usual_failures == 7 {
            self.failure("ValueError", "card declined")
        } else {
            self.success(number)
        }
    }

    fn success(self, number: u64) -> String {
        match self.format {
            LogFormat::Chatter => CHATTER[number as usize % CHATTER.len()].into(),
            LogFormat::Pino => format!(r#"{{"level":30,"msg":"no error in order {number}"}}"#),
            LogFormat::Logfmt => format!("level=info msg=\"retry after failure\" order={number}"),
            LogFormat::Klog => format!("I0109 03:00:00.000000       1 cart.go:7] order {number}"),
            LogFormat::Access => {
                format!("10.244.0.1 - - \"GET /errors/{number} HTTP/1.1\" 200 512")
            }
            LogFormat::Python => format!("INFO:shop:order {number} placed"),
        }
    }

    fn failure(self, class: &str, message: &str) -> String {
        match self.format {
            LogFormat::Chatter => format!("error: {message}"),
            LogFormat::Pino => format!(r#"{{"level":50,"msg":"{message}"}}"#),
            LogFormat::Logfmt => format!("level=error msg=\"{message}\""),
            LogFormat::Klog => format!("E0109 03:00:00.000000       1 cart.go:9] {message}"),
            LogFormat::Access => "10.244.0.1 - - \"GET /checkout HTTP/1.1\" 500 21".into(),
            LogFormat::Python => format!(
                "Traceback (most recent call last):\n  File \"shop.py\", line 9, in pay\n    \
                 pay(order)\n{class}: {message}"
            ),
        }
    }
}
