//! The known issues: faults of Atoll that are not fixed yet. Each has a section under its name in
//! `docs/known-issues.md`.
//!
//! A check that finds a violation with the cause of a known issue records it in [`Findings`], and
//! the run continues. Any other violation fails the run. Each issue has a test that reproduces it,
//! and that fails once the issue is fixed. The fix then deletes the variant and its section.

use std::collections::BTreeMap;

macro_rules! known_issues {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A fault of Atoll that is not fixed yet.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum KnownIssue {
            $($(#[$doc])* $variant,)*
        }

        impl KnownIssue {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The heading of its section in `docs/known-issues.md`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

known_issues! {
    /// A last-write-wins write is acknowledged, and an earlier write stays.
    RetriedWriteLoses = "retried-write-loses",
}

/// The known issues that a run has shown, each with the details of its first violation.
pub type Findings = BTreeMap<KnownIssue, String>;
