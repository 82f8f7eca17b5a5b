//! The known issues, and their page in the manual.

use simulation::known::KnownIssue;

const PAGE: &str = include_str!("../../../docs/known-issues.md");

#[test]
fn the_page_has_one_section_with_a_test_for_each_known_issue() {
    let mut headings = Vec::new();
    for section in PAGE.split("\n## ").skip(1) {
        let (heading, text) = section.split_once('\n').unwrap();
        assert!(text.contains("\nTest: "), "the section {heading} names no test");
        headings.push(heading);
    }
    let mut names: Vec<&str> = KnownIssue::ALL.iter().map(|issue| issue.name()).collect();
    headings.sort_unstable();
    names.sort_unstable();
    assert_eq!(headings, names);
}
