//! The meaning and the cost of patterns. `make compat` compares random ones with Go.
use super::Pattern;
use crate::limits::OBJECT_COST_MAX;
use crate::{Budget, Effort, Error};

fn find<'t>(pattern: &str, text: &'t str) -> Result<Option<&'t str>, Error> {
    let effort = Effort::unlimited();
    let mut budget = Budget::new(OBJECT_COST_MAX, &effort);
    let pattern = Pattern::new(pattern, &mut budget)?;
    let found = budget.measure(|meter| pattern.find(text, 0, meter))?;
    Ok(found.and_then(|range| text.get(range)))
}

#[test]
fn patterns_have_the_meaning_that_go_gives_them() {
    for (pattern, text, found) in [
        (r"^\d$", "٣", None),
        (r"[\d-x]+", "a1-x", Some("1-x")),
        (r"[]a]+", "]a", Some("]a")),
        (r"[[:a]+", "[:a", Some("[:a")),
        (r"[a&&b]+", "a&b", Some("a&b")),
        (r"[[:alpha:]_]+", "1ab_", Some("ab_")),
        (r"[(?]+", "a?(", Some("?(")),
        (r"\bx\b", "éx", Some("x")),
        (r"\p{^Greek}+", "λab", Some("ab")),
        (r"[^\p{Cs}\x{d800}-\x{e000}]", "\u{e000}a", Some("a")),
        (r"(?P<1>a)(?P<1>b)(?)", "ab", Some("ab")),
        (r"a(?ii)*b", "AaaB", Some("aaB")),
        (r"a{01}", "a{01}", Some("a{01}")),
        (r"(ab){2,}", "ababab", Some("ababab")),
        (r"a{1,3}?", "aaa", Some("a")),
        (r"(|a)*", "aa", Some("")),
        (r"x|ab|abc", "abc", Some("ab")),
        (r"(?m)^b$", "a\nb\n", Some("b")),
        (r"^(\p{L}{1,250}\.){1,4}$", "Größe.λ.", Some("Größe.λ.")),
    ] {
        assert_eq!(find(pattern, text), Ok(found), "{pattern}");
    }
}

#[test]
fn invalid_patterns_are_refused() {
    for pattern in ["(", r"\", "[a", "[]", r"[a-\d]", r"\1", "(?=a)", r"\p{No such}", "*"] {
        let error = find(pattern, "").expect_err(pattern).to_string();
        assert!(error.starts_with("error parsing regexp: "), "{pattern}: {error}");
    }
}

#[test]
fn patterns_that_only_version_0_1_accepted_still_work() {
    for pattern in ["a++", "a{1,1001}", r"[\u0061-\u0062]", "(?x) a"] {
        assert_eq!(find(pattern, "a"), Ok(Some("a")), "{pattern}");
    }
}

#[test]
fn a_pattern_may_be_as_deep_as_in_go() {
    let deep = format!("{}a{}", "(?:b|c".repeat(499), ")".repeat(499));
    assert_eq!(find(&deep, "ccb"), Ok(Some("ccb")));
}

#[test]
fn the_size_of_a_program_is_charged_before_it_is_built() {
    assert_eq!(find("((a{1000}){1000}){4000000000}", ""), Err(Error::BudgetSpent));
}

#[test]
fn ignoring_case_is_charged_by_the_size_of_classes_however_the_flag_is_written() {
    for flag in ["(?i)", r"(?\Q\Ei)", "(?(?)i)", "(?xi)"] {
        let pattern = format!("{flag}{}", r"[\x00-\x{10ffff}]".repeat(201));
        assert_eq!(find(&pattern, ""), Err(Error::BudgetSpent), "{flag}");
    }
    assert_eq!(find(&format!("(?i){}", r"\x{41}".repeat(201)), ""), Ok(None));
}

#[test]
fn a_class_is_charged_by_the_square_of_its_length() {
    let descending: String = ('\u{10000}'..char::MAX).rev().step_by(2).take(60_000).collect();
    assert_eq!(find(&format!("[{descending}]"), ""), Err(Error::BudgetSpent));
}
