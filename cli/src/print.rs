//! Shadows the standard macros for printing, which panic if the write fails.

/// Like the standard macro, but drops the line if it cannot be written, as on a full disk.
macro_rules! println {
    ($($argument:tt)*) => {{
        let _ = std::io::Write::write_all(&mut std::io::stdout(), (format!($($argument)*) + "\n").as_bytes());
    }};
}

/// Like the standard macro, but drops the line if it cannot be written, as on a full disk.
macro_rules! eprintln {
    ($($argument:tt)*) => {{
        let _ = std::io::Write::write_all(&mut std::io::stderr(), (format!($($argument)*) + "\n").as_bytes());
    }};
}
