//! Runs the fuzz corpus (seeds and fixed findings) through its target once, without the fuzzer.

use crate::targets;
use std::path::Path;

/// Time limit per input, large enough for a debug build on a busy machine.
const MILLIS_MAX: u128 = 5_000;

#[test]
fn every_input_of_the_fuzz_corpus_passes() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools/fuzz/corpus");
    for (name, run) in targets::TARGETS {
        let folder = corpus.join(name);
        let inputs =
            std::fs::read_dir(&folder).unwrap_or_else(|why| panic!("{}: {why}", folder.display()));
        let mut files: Vec<_> = inputs.map(|input| input.expect("a file").path()).collect();
        files.sort();
        assert!(!files.is_empty(), "{name} has nothing to begin with");
        for file in files {
            let bytes = std::fs::read(&file).expect("a file");
            let began = rt::now();
            // Print the name first, to identify the input if it panics.
            println!("{}", file.display());
            run(&bytes);
            let took = rt::now().since(began).as_millis();
            assert!(took <= MILLIS_MAX, "{} took {took} ms", file.display());
        }
    }
}
