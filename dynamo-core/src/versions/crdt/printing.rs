//! The JSON of a CRDT: its value, or the change that makes it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Crdt;
use super::change::Kind;
use super::field::{Field, Shape, entries_of};

/// How a CRDT is shown. The default is its whole value.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style<'a> {
    /// True for the change that makes the value of an absent key. Unlike the value, it tells the
    /// types of fields.
    pub as_change: bool,
    /// The names of the object's own fields or members that are wanted. The first of the others is
    /// shown too, so that a reader can tell whether there are any.
    pub entries: Option<&'a BTreeSet<String>>,
}

impl Crdt {
    /// The value that a client is shown. Members and fields are in the order of their bytes.
    pub fn to_json(&self) -> Bytes {
        self.print(Style::default())
    }

    /// The JSON of the change that makes this value of an absent key.
    pub fn to_change(&self) -> Bytes {
        self.print(Style { as_change: true, entries: None })
    }

    pub(crate) fn print(&self, style: Style<'_>) -> Bytes {
        let root = &self.life.root;
        let mut out = Vec::new();
        match style.entries {
            Some(names) => root.excerpt(names).write(style.as_change, &mut out),
            None => root.write(style.as_change, &mut out),
        }
        out.into()
    }
}

impl Field {
    /// A copy with only the entries that [`Style::entries`] asks for.
    fn excerpt(&self, names: &BTreeSet<String>) -> Self {
        let names: BTreeSet<Bytes> = names.iter().cloned().map(Bytes::from).collect();
        let members = names.iter().flat_map(|name| self.members.range(entries_of(name)));
        let other_member = self.members.iter().find(|(member, _)| !names.contains(member));
        let fields = names.iter().filter_map(|name| self.fields.get_key_value(name));
        let other_field = self.shown_fields().find(|(name, _)| !names.contains(*name));
        let fields = fields.chain(other_field).map(|(name, field)| (name.clone(), field.clone()));
        Self {
            marks: self.marks.clone(),
            members: members.chain(other_member).cloned().collect(),
            counter: self.counter.clone(),
            fields: fields.collect(),
        }
    }

    fn shown_fields(&self) -> impl Iterator<Item = (&Bytes, &Self)> {
        self.fields.iter().filter(|(_, field)| !field.marks.is_empty())
    }

    fn write(&self, as_change: bool, out: &mut Vec<u8>) {
        let kind = self.kind();
        if as_change {
            out.extend_from_slice(match kind {
                Some(Kind::Counter) => br#"{"increment":"#,
                Some(Kind::Set) => br#"{"add":"#,
                Some(Kind::Map) => br#"{"update":"#,
                Some(Kind::Register) | None => br#"{"set":"#,
            });
        }
        match kind {
            Some(Kind::Counter) => {
                serde_json::to_writer(&mut *out, &self.count()).expect("a vector takes any number");
            }
            Some(Kind::Set) => write_list(*b"[]", self.distinct_members(), out, |member, out| {
                write_text(member, out);
            }),
            Some(Kind::Map) => {
                write_list(*b"{}", self.shown_fields(), out, |(name, field), out| {
                    write_text(name, out);
                    out.push(b':');
                    field.write(as_change, out);
                })
            }
            Some(Kind::Register) | None => match self.shown_mark().map(|mark| &mark.value) {
                Some(Shape::Register(json)) => out.extend_from_slice(json),
                _ => out.extend_from_slice(b"null"),
            },
        }
        if as_change {
            out.push(b'}');
        }
    }
}

fn write_list<T>(
    [open, close]: [u8; 2],
    items: impl Iterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.push(open);
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.push(close);
}

/// Writes a name or a member as a JSON string.
pub(super) fn write_text(text: &[u8], out: &mut Vec<u8>) {
    if text.iter().all(|byte| matches!(byte, b' ' | b'!' | b'#'..=b'[' | b']'..=b'~')) {
        out.push(b'"');
        out.extend_from_slice(text);
        return out.push(b'"');
    }
    serde_json::to_writer(out, &String::from_utf8_lossy(text)).expect("a vector takes any string");
}
