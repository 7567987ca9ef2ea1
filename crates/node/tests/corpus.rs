//! What the fuzzer begins with for the name server, and what it has found and was mended: each is taken once, without the fuzzer.

use crate::question;
use std::path::Path;

/// In debug builds, on a busy machine.
const MILLIS_MAX: u128 = 5_000;

#[test]
fn every_question_that_is_kept_is_taken() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/question");
    let mut files: Vec<_> =
        std::fs::read_dir(folder).expect("a folder").map(|file| file.expect("a file").path()).collect();
    files.sort();
    assert!(!files.is_empty(), "there is nothing to begin with");
    for file in files {
        let bytes = std::fs::read(&file).expect("a file");
        let began = rt::now();
        // The name first, so that a panic is known by it.
        println!("{}", file.display());
        question::run(&bytes);
        let took = rt::now().since(began).as_millis();
        assert!(took <= MILLIS_MAX, "{} took {took} ms", file.display());
    }
}
