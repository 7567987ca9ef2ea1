//! Runs the commands of the tutorials, and compares their output with the pages.
//! `scripts/tutorials.py` does the work, and describes the form of such a page.
use crate::fault_scripts::run;
use testing::{Need, require};

/// Follows the pages in their order, on the same machines.
fn follow(pages: &[&str], need: Need<'_>) {
    if require(&[need, Need::Program("python3")]) {
        run("tutorials.py", pages);
    }
}

#[test]
fn the_tutorials_of_the_quorum_and_its_nodes_work_as_shown() {
    follow(&["tutorials/quorum.md", "tutorials/node-agents.md"], Need::Containers);
}

#[test]
fn the_debugging_tutorial_works_as_shown() {
    follow(&["tutorials/debugging.md"], Need::Containers);
}

#[test]
fn the_simulation_tutorial_works_as_shown() {
    follow(&["tutorials/simulation.md"], Need::Networks);
}

#[test]
fn the_guide_to_history_works_as_shown() {
    follow(&["guides/history.md"], Need::Networks);
}

/// The tutorial is compared with a real run, so a quotation from it is a real answer too.
#[test]
fn the_readme_quotes_its_answer_of_why_from_the_debugging_tutorial() {
    let readme = include_str!("../../README.md");
    let tutorial = include_str!("../../docs/tutorials/debugging.md");
    let (_, rest) = readme.split_once("```console\n").expect("README shows an answer");
    let (answer, _) = rest.split_once("```").expect("the block ends");

    for passage in answer.split("...\n") {
        assert!(tutorial.contains(passage), "the tutorial does not have:\n{passage}");
    }
}
