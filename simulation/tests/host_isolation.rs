//! No simulated task uses the host's clock, random numbers, threads, files, sockets or environment.
//! The functions here override those of libc, and record a backtrace when a task calls them. Raw
//! system calls bypass them; the comparison of traces covers those.
#![allow(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the test calls forbidden functions to check that they are detected"
)]
use parking_lot::Mutex;
use simulation::{Scenario, SessionKind, Size, in_fresh_thread};
use std::backtrace::Backtrace;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_void};

unsafe extern "C" {
    fn dlsym(handle: *mut c_void, name: *const c_char) -> *mut c_void;
}

/// `RTLD_NEXT`: finds libc's function of the same name.
const NEXT: *mut c_void = -1_isize as *mut c_void;

/// The flags of open(2) that create a file, on x86-64 and arm64. The second is without
/// `O_DIRECTORY`, which it always comes with.
const O_CREAT: c_int = 0o100;
const O_TMPFILE: c_int = 0o20_000_000;

thread_local! {
    static WITHIN: Cell<bool> = const { Cell::new(false) };
}

/// The name of the called function, by backtrace.
static LEAKS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

fn note(what: &CStr) {
    if !WITHIN.get() {
        return;
    }
    // Capturing the backtrace calls libc too.
    WITHIN.set(false);
    let trace = Backtrace::force_capture().to_string();
    let what = what.to_string_lossy().into_owned();
    LEAKS.lock().entry(trace).or_insert(what);
    WITHIN.set(true);
}

/// Defines functions that record the call and forward it to libc.
macro_rules! guarded {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty = $text:literal;)*) => {$(
        /// Records the call and forwards it to libc.
        ///
        /// # Safety
        /// The same as for libc's function.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $name($($argument: $kind),*) -> $result {
            note($text);
            // SAFETY: libc has a function with this name and signature, and the arguments are
            // passed unchanged.
            unsafe {
                let next = dlsym(NEXT, $text.as_ptr());
                let next: unsafe extern "C" fn($($kind),*) -> $result = std::mem::transmute(next);
                next($($argument),*)
            }
        }
    )*};
}

guarded! {
    clock_gettime(clock: c_int, into: *mut c_void) -> c_int = c"clock_gettime";
    gettimeofday(into: *mut c_void, zone: *mut c_void) -> c_int = c"gettimeofday";
    time(into: *mut c_long) -> c_long = c"time";
    nanosleep(wanted: *const c_void, left: *mut c_void) -> c_int = c"nanosleep";
    getrandom(into: *mut c_void, count: usize, flags: c_uint) -> isize = c"getrandom";
    getentropy(into: *mut c_void, count: usize) -> c_int = c"getentropy";
    pthread_create(
        thread: *mut c_void, attributes: *const c_void, body: *const c_void, argument: *mut c_void
    ) -> c_int = c"pthread_create";
    socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int = c"socket";
    getenv(name: *const c_char) -> *mut c_char = c"getenv";
}

/// Like `guarded!`, for the functions that open a file. They are variadic.
macro_rules! guarded_open {
    ($($name:ident = $text:literal;)*) => {$(
        /// Records the call and forwards it to libc.
        ///
        /// # Safety
        /// The same as for libc's function.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $name(path: *const c_char, flags: c_int, mut rest: ...) -> c_int {
            note($text);
            let creates = flags & O_CREAT != 0 || flags & O_TMPFILE != 0;
            // SAFETY: a call that can create a file has a mode, and libc has a function with this
            // name and signature.
            unsafe {
                let mode = if creates { rest.next_arg::<c_uint>() } else { 0 };
                let next: unsafe extern "C" fn(*const c_char, c_int, ...) -> c_int =
                    std::mem::transmute(dlsym(NEXT, $text.as_ptr()));
                next(path, flags, mode)
            }
        }
    )*};
}

guarded_open! {
    open = c"open";
    open64 = c"open64";
}

/// Removes and returns the recorded calls.
fn leaks() -> Vec<String> {
    let found = std::mem::take(&mut *LEAKS.lock());
    found
        .into_iter()
        .map(|(trace, what)| format!("{what} is called from within a task:\n{trace}"))
        .collect()
}

#[test]
fn no_task_uses_the_clocks_files_or_sockets_of_the_host() {
    simulation::world::poll_hook::install(|within| WITHIN.set(within));
    for seed in 500..503 {
        let size = Size { members: 3, nodes: 2, fault_phase_millis: 8_000 };
        for sessions in [SessionKind::Simulated, SessionKind::Quic] {
            let scenario = Scenario { sessions, ..Scenario::draw(seed, size) };
            let run = in_fresh_thread(&scenario, simulation::Capture::default());
            assert!(run.violations.is_empty(), "{:?}", run.violations);
        }
    }
    let found = leaks();
    assert!(found.is_empty(), "{} leaks:\n{}", found.len(), found.join("\n"));

    // The overrides detect each kind of call.
    let touches: [(&str, fn()); 5] = [
        ("clock_gettime", || _ = std::hint::black_box(std::time::Instant::now())),
        ("clock_gettime", || _ = std::hint::black_box(std::time::SystemTime::now())),
        ("open", || drop(std::fs::File::open("/dev/null"))),
        ("socket", || drop(std::net::UdpSocket::bind("127.0.0.1:0"))),
        ("getenv", || drop(std::env::var_os("HOME"))),
    ];
    for (name, touch) in touches {
        WITHIN.set(true);
        touch();
        WITHIN.set(false);
        let found = leaks();
        assert!(found.iter().any(|leak| leak.starts_with(name)), "{name} is not seen: {found:?}");
    }
    // `HashMap` draws its random keys once per thread.
    let hashed = std::thread::spawn(|| {
        WITHIN.set(true);
        let map: std::collections::HashMap<u8, u8> = std::hint::black_box([(1, 2)].into());
        WITHIN.set(false);
        drop(map);
    });
    hashed.join().expect("the process exits");
    let found = leaks();
    assert!(
        found.iter().any(|leak| leak.starts_with("getrandom")),
        "a hashed map is not seen: {found:?}"
    );
    let started = std::thread::spawn(|| {
        WITHIN.set(true);
        let other = std::thread::spawn(|| ());
        WITHIN.set(false);
        other.join().expect("the process exits");
    });
    started.join().expect("the process exits");
    let found = leaks();
    assert!(
        found.iter().any(|leak| leak.starts_with("pthread_create")),
        "a thread is not seen: {found:?}"
    );
}
