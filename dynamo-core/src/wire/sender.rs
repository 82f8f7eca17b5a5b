//! The sender of a message between processes, as the header [`SENDER`](super::headers::SENDER)
//! names it:
//!
//! ```text
//! x-atoll-sender: <protocol> <cluster, or -> <node> <role> <incarnation>
//! ```
//! All in one line, as a header costs both sides more than its content. The protocol comes first:
//! it decides how the rest is read. A process of the cluster states the cluster version that it
//! knows as its protocol, so releases that do not support that version refuse its messages.

use std::fmt;

use crate::id::{ClusterId, Incarnation, NodeId};
use crate::wire::headers::number;

/// Stands for a cluster that the sender does not know yet.
const NO_CLUSTER: &str = "-";

/// The role that a client library states when it calls a storage node.
pub const CLIENT_ROLE: &str = "router";

/// The incarnation that a client library states. Routers state 0.
pub const CLIENT_INCARNATION: Incarnation = Incarnation(1);

/// The sender of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SenderLine<'a> {
    /// Version of the protocol that the message is written in.
    pub protocol: u32,
    /// The cluster that the sender belongs to; `None` before it has joined one.
    pub cluster: Option<ClusterId>,
    pub node: NodeId,
    /// The role of the sending process on its node.
    pub role: &'a str,
    /// Incarnation of the process.
    pub incarnation: Incarnation,
}

impl<'a> SenderLine<'a> {
    /// The protocol alone, even if this build does not know the protocol.
    pub fn protocol_of(line: &str) -> Option<u32> {
        number(line.split(' ').next()?)?.try_into().ok()
    }

    /// True for a client library. Clients store nothing, so they work at every cluster version.
    pub fn is_client(&self) -> bool {
        (self.role, self.incarnation) == (CLIENT_ROLE, CLIENT_INCARNATION)
    }

    /// The sender that `line` names; `None` if it does not have the form.
    pub fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.split(' ');
        let mut word = || words.next();
        let sender = Self {
            protocol: number(word()?)?.try_into().ok()?,
            cluster: match word()? {
                NO_CLUSTER => None,
                cluster => Some(cluster.parse().ok()?),
            },
            node: word()?.parse().ok()?,
            role: word()?,
            incarnation: Incarnation(number(word()?)?),
        };
        word().is_none().then_some(sender)
    }
}

impl fmt::Display for SenderLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.protocol)?;
        match &self.cluster {
            Some(cluster) => cluster.fmt(f)?,
            None => f.write_str(NO_CLUSTER)?,
        }
        write!(f, " {} {} {}", self.node, self.role, self.incarnation.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: &str =
        "1 0000000000000000000000000000000c 0000000000000000000000000000000a storage 7";

    #[test]
    fn a_sender_has_one_line() {
        let member = SenderLine {
            protocol: 1,
            cluster: Some(ClusterId(12)),
            node: NodeId(10),
            role: "storage",
            incarnation: Incarnation(7),
        };
        let newcomer = SenderLine { cluster: None, ..member };
        let without = MEMBER.replace("0000000000000000000000000000000c", "-");
        for (sender, line) in [(member, MEMBER), (newcomer, &without)] {
            assert_eq!(sender.to_string(), line);
            assert_eq!(SenderLine::parse(line), Some(sender));
        }
    }

    #[test]
    fn invalid_sender_lines_are_refused() {
        let edits = [
            MEMBER.replace("1 0", "+1 0"),
            MEMBER.replace("1 0", "4294967296 0"),
            MEMBER.replace("0c ", "0x "),
            MEMBER.replace("0a ", " "),
            MEMBER.replace(" 7", ""),
            MEMBER.replace(" 7", " -7"),
            format!("{MEMBER} 8"),
            format!(" {MEMBER}"),
            String::new(),
        ];
        for line in edits {
            assert_eq!(SenderLine::parse(&line), None, "{line}");
        }
        let cases = [("2 of another form", Some(2)), ("2", Some(2)), ("", None), ("x", None)];
        for (line, protocol) in cases {
            assert_eq!(SenderLine::protocol_of(line), protocol, "{line}");
        }
    }
}
