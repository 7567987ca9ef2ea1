//! Shadows the standard macros for printing, which panic if the write fails. A full disk or a
//! closed terminal would otherwise end a member, or the shim that is the parent of a pod.
//!
//! The macros keep the standard names, so that nobody can use the panicking ones by habit. A crate
//! that prints begins with `#[macro_use] extern crate rt`. A command's result must not be lost, so
//! it goes through `output::write` of the crate `cli`, which reports a failure.

/// Like the standard macro, but drops the line if it cannot be written, as on a full disk.
#[macro_export]
macro_rules! println {
    ($($argument:tt)*) => {{
        let line = format!($($argument)*) + "\n";
        let written = std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes());
        $crate::IgnoreError::ignore_error(written, "a lost message must not end the process");
    }};
}

/// Like the standard macro, but drops the line if it cannot be written, as on a full disk.
#[macro_export]
macro_rules! eprintln {
    ($($argument:tt)*) => {{
        let line = format!($($argument)*) + "\n";
        let written = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
        $crate::IgnoreError::ignore_error(written, "a lost message must not end the process");
    }};
}
