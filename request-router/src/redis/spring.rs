//! Recognizes the updates of Spring Session.
//!
//! Spring checks that a session exists, and then writes its changed fields. If a logout came in
//! between, the write would create a hash without `creationTime`, which Spring cannot read.

use bytes::Bytes;

use super::command::Addition;

/// True for an `HMSET` that changes an existing session of Spring. The key's namespace is
/// configurable, so outside the default one, the names of the fields must be Spring's too.
pub(super) fn is_session_update(key: &[u8], addition: &Addition) -> bool {
    const INFIX: &[u8] = b":sessions:";
    let Addition::Fields { pairs, replies_number: false } = addition else { return false };
    let mut names = pairs.iter().step_by(2);
    if key.starts_with(b"spring:session:sessions:") {
        return names.all(|name| name != "creationTime");
    }
    key.windows(INFIX.len()).any(|part| part == INFIX) && names.all(is_mutable_field)
}

fn is_mutable_field(name: &Bytes) -> bool {
    name == "lastAccessedTime" || name == "maxInactiveInterval" || name.starts_with(b"sessionAttr:")
}
