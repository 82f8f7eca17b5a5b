//! The consent without which a damaged store of records is not set aside. The thread that tries to
//! open the store reports its failures here, and [`crate::last_copy`] answers.
//!
//! Invariant: an answer belongs to one *case*, during all of which the store does not serve.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use service_kit::disk::damage::Diagnosis;

/// The answer to the question whether the store may be set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Pending,
    /// With the reason and the remedy.
    Refused(String),
    /// Other hosts have the data.
    Vouched,
    /// An operator has given the store up.
    Ordered,
}

/// An uninterrupted series of failures that point to the files.
#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) number: u64,
    pub(crate) since: Instant,
    /// True if the files count as damaged.
    is_damaged: bool,
    answer: Answer,
}

/// See [the module](self).
#[derive(Debug)]
pub struct Custody {
    /// The time for which failures must last.
    pub(crate) damage_time: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    cases: u64,
    case: Option<Case>,
    /// The reason why files that were set aside stay on a full disk.
    space_obstacle: Option<String>,
}

impl Custody {
    pub(crate) fn new(damage_time: Duration) -> Self {
        Self { damage_time, state: Mutex::default() }
    }

    /// Notes a failure of the store, whose first was at `since`. True if it may be set aside now, which
    /// ends the case.
    pub(crate) fn may_set_aside(&self, diagnosis: &Diagnosis, since: Instant) -> bool {
        let state = &mut *self.state.lock();
        if matches!(diagnosis, Diagnosis::VolumeFails(_)) {
            state.case = None;
            return false;
        }
        let case = state.case.get_or_insert_with(|| {
            state.cases += 1;
            Case { number: state.cases, since, is_damaged: false, answer: Answer::Pending }
        });
        case.is_damaged = matches!(diagnosis, Diagnosis::Damaged);
        let is_allowed =
            case.answer == Answer::Ordered || (case.is_damaged && case.answer == Answer::Vouched);
        if is_allowed {
            state.case = None;
        }
        is_allowed
    }

    /// Ends the case. Call it before the store serves again.
    pub(crate) fn dismiss(&self) {
        self.state.lock().case = None;
    }

    pub(crate) fn case(&self) -> Option<Case> {
        self.state.lock().case.clone()
    }

    /// Answers `case`, unless that has ended, or an operator has decided it.
    pub(crate) fn answer(&self, case: &Case, answer: Answer) {
        if let Some(open) = &mut self.state.lock().case
            && open.number == case.number
            && open.answer != Answer::Ordered
        {
            open.answer = answer;
        }
    }

    /// True while the store counts as damaged, and is kept.
    pub(crate) fn is_waiting(&self) -> bool {
        self.state.lock().case.as_ref().is_some_and(|case| case.is_damaged)
    }

    /// The reason why a damaged store is kept, once that is known.
    pub(crate) fn refusal(&self) -> Option<String> {
        match &self.state.lock().case {
            Some(Case { is_damaged: true, answer: Answer::Refused(why), .. }) => Some(why.clone()),
            _ => None,
        }
    }

    pub(crate) fn set_space_obstacle(&self, obstacle: Option<String>) {
        self.state.lock().space_obstacle = obstacle;
    }

    /// What an operator must know about the damaged files of this host.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.refusal().or_else(|| self.state.lock().space_obstacle.clone())
    }
}

#[cfg(test)]
mod tests {
    use service_kit::disk::damage::Diagnosis::{Damaged, Undecided, VolumeFails};

    use super::*;

    #[test]
    fn consent_holds_only_for_its_case() {
        let refused = || Answer::Refused("no".to_owned());
        let outage = || VolumeFails(std::io::Error::other("down"));
        let rows = [
            (vec![], false, Damaged, false),
            (vec![Answer::Vouched], false, Damaged, true),
            (vec![Answer::Vouched], false, Undecided, false),
            (vec![Answer::Vouched], true, Damaged, false),
            (vec![Answer::Vouched, refused()], false, Damaged, false),
            (vec![Answer::Ordered, refused()], false, Undecided, true),
            (vec![Answer::Ordered], false, outage(), false),
            (vec![Answer::Ordered], true, Damaged, false),
        ];
        for (answers, has_served, diagnosis, expected) in rows {
            let custody = Custody::new(Duration::ZERO);
            assert!(!custody.may_set_aside(&Damaged, Instant::now()));
            let case = custody.case().unwrap();
            if has_served {
                custody.dismiss();
                assert!(!custody.may_set_aside(&Damaged, Instant::now()));
            }
            answers.iter().for_each(|answer| custody.answer(&case, answer.clone()));
            assert_eq!(custody.may_set_aside(&diagnosis, Instant::now()), expected, "{answers:?}");
        }
    }
}
