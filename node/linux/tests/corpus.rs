//! Runs the DNS fuzzer's seeds and past findings once each, without the fuzzer.

use crate::dns_fuzz_target;
use std::path::Path;

/// Allows for a debug build on a busy machine.
const MILLIS_MAX: u128 = 5_000;

#[test]
fn every_query_of_the_fuzz_corpus_is_handled() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/fuzz/corpus/dns");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .expect("a folder")
        .map(|file| file.expect("a file").path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "there is nothing to begin with");
    for file in files {
        let bytes = std::fs::read(&file).expect("a file");
        let began = rt::now();
        // Print the name first, to identify the input after a panic.
        println!("{}", file.display());
        dns_fuzz_target::run(&bytes);
        let took = rt::now().since(began).as_millis();
        assert!(took <= MILLIS_MAX, "{} took {took} ms", file.display());
    }
}
