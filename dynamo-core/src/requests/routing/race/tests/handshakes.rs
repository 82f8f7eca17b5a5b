//! Attempts that give up a slow handshake.

use super::*;

#[test]
fn only_the_first_attempt_of_an_edit_does_and_only_if_another_node_is_left() {
    let fails_over = |setting, cause| start(setting).1.fails_over(cause);
    assert!(fails_over(EDIT, AttemptCause::First));
    assert!(!fails_over(EDIT, Retry));
    assert!(!fails_over(Setting { order: &[1], ..EDIT }, AttemptCause::First));
    assert!(!fails_over(READ, AttemptCause::First) && !fails_over(WRITE, AttemptCause::First));
}
