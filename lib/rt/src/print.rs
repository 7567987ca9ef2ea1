//! Shadows the standard macros for printing, which panic if the write fails. A crate that prints
//! begins with `#[macro_use] extern crate rt`.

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
