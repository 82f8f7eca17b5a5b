//! The verdict on a history. Acknowledged writes must be there, or superseded by a writer who had
//! seen them. No value may be invented, and no superseded or deleted value may come back.

use std::collections::{BTreeMap, BTreeSet};

use super::{Final, History, Outcome, ValueId, Write};

/// The errors in a history. All lists are empty if it is good.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Anomalies {
    /// Acknowledged values that are gone, although no writer who had seen them has written since.
    pub lost: Vec<String>,
    /// Values that were never written to the key, or damaged ones.
    pub invented: Vec<String>,
    /// Values that are there in the end, although an acknowledged write had superseded them.
    pub risen: Vec<String>,
}

impl Anomalies {
    /// True if there are no errors.
    pub fn is_good(&self) -> bool {
        *self == Self::default()
    }
}

/// Judges `history` by the values stored in the `end`.
pub fn check(history: &History, end: &Final) -> Anomalies {
    let mut verdict = Anomalies::default();
    let mut written: BTreeMap<&str, BTreeSet<&ValueId>> = BTreeMap::new();
    let mut superseded: BTreeMap<&str, BTreeSet<&ValueId>> = BTreeMap::new();
    let mut maybe_superseded: BTreeMap<&str, BTreeSet<&ValueId>> = BTreeMap::new();
    for write in history.writes.iter().filter(|write| write.outcome != Outcome::Failed) {
        written.entry(&write.key).or_default().extend(&write.value);
        maybe_superseded.entry(&write.key).or_default().extend(&write.covers);
        if write.outcome == Outcome::Ok {
            superseded.entry(&write.key).or_default().extend(&write.covers);
        }
    }
    let is_in = |sets: &BTreeMap<&str, BTreeSet<&ValueId>>, key: &str, id: &ValueId| {
        sets.get(key).is_some_and(|set| set.contains(id))
    };
    let read = history.reads.iter().map(|read| (&read.key, &read.bodies));
    for (key, bodies) in read.chain(end) {
        for body in bodies {
            match ValueId::of_body(body) {
                Ok(id) if is_in(&written, key, &id) => {}
                Ok(id) => verdict.invented.push(format!("{key}: {}", id.0)),
                Err(text) => verdict.invented.push(format!("{key}: damaged: {text:.80}")),
            }
        }
    }
    let stored = |key: &str| -> BTreeSet<ValueId> {
        let bodies = end.get(key).into_iter().flatten();
        bodies.filter_map(|body| ValueId::of_body(body).ok()).collect()
    };
    for (key, bodies) in end {
        for id in bodies.iter().filter_map(|body| ValueId::of_body(body).ok()) {
            if is_in(&superseded, key, &id) {
                verdict.risen.push(format!("{key}: {}", id.0));
            }
        }
    }
    let acked = |write: &&Write| write.outcome == Outcome::Ok;
    for write in history.writes.iter().filter(acked) {
        let Some(id) = &write.value else { continue };
        if !stored(&write.key).contains(id) && !is_in(&maybe_superseded, &write.key, id) {
            verdict.lost.push(format!("{}: {}", write.key, id.0));
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::Read;
    use super::*;

    fn id(name: &str) -> ValueId {
        ValueId(name.to_owned())
    }

    fn write(name: Option<&str>, covers: &[&str], outcome: Outcome) -> Write {
        Write {
            key: "k".to_owned(),
            value: name.map(id),
            covers: covers.iter().map(|name| id(name)).collect(),
            outcome,
        }
    }

    fn ended(names: &[&str]) -> Final {
        let bodies = names.iter().map(|name| id(name).body().into_bytes()).collect();
        Final::from([("k".to_owned(), bodies)])
    }

    #[test]
    fn good_histories_pass_and_bad_ones_are_found() {
        use Outcome::{Failed, Ok, Unknown};
        let one = || write(Some("1"), &[], Ok);
        type Case = (Vec<Write>, &'static [&'static str], usize, usize, usize);
        // (writes, values stored in the end, lost, risen, invented)
        let cases: Vec<Case> = vec![
            (vec![one()], &["1"], 0, 0, 0),
            (vec![one()], &[], 1, 0, 0),
            (vec![one(), write(Some("2"), &["1"], Ok)], &["2"], 0, 0, 0),
            (vec![one(), write(Some("2"), &["1"], Ok)], &["1", "2"], 0, 1, 0),
            (vec![one(), write(Some("2"), &["1"], Unknown)], &["2"], 0, 0, 0),
            (vec![one(), write(Some("2"), &["1"], Unknown)], &["1"], 0, 0, 0),
            (vec![one(), write(Some("2"), &["1"], Failed)], &[], 1, 0, 0),
            (vec![one(), write(Some("2"), &["1"], Failed)], &["2"], 1, 0, 1),
            (vec![one(), write(Some("2"), &[], Ok)], &["1", "2"], 0, 0, 0),
            (vec![one(), write(Some("2"), &[], Ok)], &["2"], 1, 0, 0),
            (vec![one(), write(None, &["1"], Ok)], &[], 0, 0, 0),
            (vec![one(), write(None, &["1"], Ok)], &["1"], 0, 1, 0),
            (vec![write(Some("1"), &[], Unknown)], &[], 0, 0, 0),
            (vec![one()], &["1", "9"], 0, 0, 1),
        ];
        for (index, (writes, stored, lost, risen, invented)) in cases.into_iter().enumerate() {
            let history = History { writes, ..History::default() };
            let verdict = check(&history, &ended(stored));
            let found = (verdict.lost.len(), verdict.risen.len(), verdict.invented.len());
            assert_eq!(found, (lost, risen, invented), "case {index}: {verdict:?}");
        }
    }

    #[test]
    fn a_value_of_another_key_and_a_damaged_one_are_invented() {
        let mut history =
            History { writes: vec![write(Some("1"), &[], Outcome::Ok)], ..History::default() };
        let mut damaged = id("1").body().into_bytes();
        damaged.push(b'y');
        history.reads = vec![
            Read { key: "other".to_owned(), bodies: vec![id("1").body().into_bytes()] },
            Read { key: "k".to_owned(), bodies: vec![damaged] },
        ];
        let verdict = check(&history, &ended(&["1"]));
        assert_eq!(verdict.invented.len(), 2, "{verdict:?}");
        assert!(verdict.lost.is_empty() && verdict.risen.is_empty());
    }
}
