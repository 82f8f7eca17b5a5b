//! The golden files with replicas in the formats that are only read. Release 0.9.0 wrote the first format at
//! cluster version 1, and release 0.10.0 wrote the second at cluster version 7.

use serde::Deserialize;

use super::*;
use crate::versions::client_view::version_set_etag;
use crate::versions::record::codec::decode_record;
use crate::versions::record::digest::RecordDigest;

/// The number of cases in each file that have [`Saved::ops`].
pub(super) const HISTORIES: usize = 12;

pub(super) const OLD_FORMATS: [Format; 2] = [Format::First, Format::Second];

/// One line of a golden file.
#[derive(Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) struct Saved {
    name: String,
    is_lww: bool,
    now: u64,
    epochs: [u64; 3],
    /// What the release had after merging the records. Only the second file has entity tags.
    value: Option<Json>,
    digest: RecordDigest,
    etag: Option<String>,
    /// The operations that made the records.
    #[serde(default)]
    pub(super) ops: Vec<(usize, Op)>,
    records: [String; 3],
}

impl Saved {
    fn all(format: Format) -> impl Iterator<Item = Self> {
        let file = match format {
            Format::First => include_str!("../golden/first_format.jsonl"),
            Format::Second => include_str!("../golden/second_format.jsonl"),
            Format::Third => panic!("the third format is still written"),
        };
        file.lines().map(|line| serde_json::from_str(line).unwrap())
    }

    fn named(format: Format, name: &str) -> Self {
        Self::all(format).find(|saved| saved.name == name).expect("a golden case")
    }

    pub(super) fn history(format: Format, number: usize) -> Self {
        Self::named(format, &format!("history {number}"))
    }

    pub(super) fn replicas(&self) -> Replicas {
        let mut all = Replicas::new(if self.is_lww { Lww } else { Siblings });
        all.now = WallMs(self.now);
        all.records = self.records.each_ref().map(|text| decode_record(b"", unhex(text)).unwrap());
        for (actor, epoch) in all.actors.iter_mut().zip(self.epochs) {
            *actor = Actor::resumed(actor.id().node, epoch);
        }
        all
    }
}

impl Replicas {
    pub(super) fn in_first_format(name: &str) -> Self {
        Saved::named(Format::First, name).replicas()
    }

    pub(super) fn in_second_format(name: &str) -> Self {
        Saved::named(Format::Second, name).replicas()
    }
}

#[test]
fn replicas_converge_on_what_the_release_has_shown() {
    for format in OLD_FORMATS {
        for saved in Saved::all(format) {
            let mut all = saved.replicas();
            all.heal();
            let (name, record) = (&saved.name, &all.records[2]);
            assert!(joined(record).is_none_or(|state| state.format == format), "{name}");
            assert_eq!(all.read(2), saved.value, "{name}");
            assert_eq!(RecordDigest::of(record), saved.digest, "{name}");
            if format == Format::Second {
                let etag = version_set_etag(record, all.now).map(|etag| etag.to_string());
                assert_eq!(etag, saved.etag, "{name}");
            }
        }
    }
}

#[test]
fn a_put_replaces_a_value_whose_clock_was_truncated_at_some_replicas() {
    for name in ["value with a truncated clock", "lww value with a truncated clock"] {
        for at in 0..3 {
            let mut all = Replicas::in_second_format(name);
            all.put(at, Some("4"));
            all.heal();
            assert_eq!(all.read(2), Some(json!(4)), "{name} at {at}");
        }
    }
}

#[test]
fn a_delete_takes_the_entries_of_truncated_actors() {
    let mut all = Replicas::in_second_format("counter with a truncated clock");
    let read = read_context(&all.records[1], None);
    all.count(1, 2);
    all.context = read;
    all.write(1, Action::Delete).unwrap();
    assert_eq!(all.read(1), Some(json!(2)));
}

#[test]
fn a_removal_of_the_second_format_still_waits_after_a_change() {
    let mut all = Replicas::in_second_format("set with an expired life and a waiting removal");
    all.apply(1, json!({"add": ["ink"]}));
    assert_eq!((all.state(1).format, all.state(1).waiting.len()), (Format::Third, 1));
    all.heal();
    assert_eq!(all.read(2), Some(json!(["ink", "pen"])));
}

#[test]
fn a_removal_leaves_no_difference_of_a_rollback_behind() {
    let mut all = Replicas::in_second_format("map that was rolled back by a difference");
    // Only the first replica has the rollback. A logout takes what that has written too.
    for wins in [false, true] {
        all.deletes.wins = wins;
        all.context = all.page(1);
        let result = all.change(0, &json!({"drop": ["n"]}));
        assert_eq!(result.err(), (!wins).then_some(EditRefusal::Restored.into()));
    }
    assert_eq!(all.read(0), Some(json!({})));
}
