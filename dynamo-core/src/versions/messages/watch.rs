//! `POST /v1/coordinate/watch`: a get that waits until there is something that its client has not
//! seen.

use serde::{Deserialize, Serialize};

use super::coordinate::{Evidence, GetMessage, VersionsView};

/// `POST` of a [`WatchMessage`] frame (no body bytes); returns a [`WatchResponse`] frame.
pub const COORDINATE_WATCH_PATH: &str = "/v1/coordinate/watch";

/// Milliseconds before the deadline of the message at which the coordinator stops waiting. In this
/// time its response travels. It also is the least time that the first read gets.
pub const WATCH_ANSWER_MS: u64 = 500;

/// A get that waits for something new.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WatchMessage {
    /// The read.
    pub get: GetMessage,
    /// The context header as the client sent it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Entity tags of version sets that the client has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub etags: Vec<String>,
}

/// The response to a [`WatchMessage`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WatchResponse {
    /// True if there is something new. Otherwise the time is over, and `versions` is empty.
    pub news: bool,
    pub versions: VersionsView,
    /// Facts about the last read.
    pub evidence: Evidence,
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::id::NodeId;
    use crate::params::{Durability, Quorum};

    /// Checks the text of a message, which other releases read and write.
    fn check<M: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
        message: &M,
        golden: &str,
    ) {
        assert_eq!(serde_json::to_string(message).unwrap(), golden);
        assert_eq!(serde_json::from_str::<M>(golden).unwrap(), *message);
    }

    #[test]
    fn messages_keep_their_form() {
        let get = GetMessage {
            bucket: "config".to_owned(),
            key: Bytes::from_static(b"app"),
            r: Some(Quorum::Count(2)),
            pr: None,
            notfound_ok: None,
            values: true,
            explain: false,
            as_change: false,
            bytes_max: None,
            entries: None,
        };
        let plain = WatchMessage { get, context: None, etags: Vec::new() };
        check(
            &plain,
            r#"{"get":{"bucket":"config","key":"app","r":2,"values":true,"explain":false}}"#,
        );
        let full =
            WatchMessage { context: Some("AQ".to_owned()), etags: vec!["0f".to_owned()], ..plain };
        check(
            &full,
            r#"{"get":{"bucket":"config","key":"app","r":2,"values":true,"explain":false},"context":"AQ","etags":["0f"]}"#,
        );
        let evidence = Evidence {
            acks: 2,
            asked: 2,
            primaries: 2,
            n: 3,
            hinted: 0,
            coordinator: NodeId(1),
            durability: Durability::Fsync,
        };
        let answer = WatchResponse { news: false, versions: VersionsView::default(), evidence };
        check(
            &answer,
            r#"{"news":false,"versions":{"deleted":false,"values":false,"siblings":[],"sibling_count":0},"evidence":{"acks":2,"asked":2,"primaries":2,"n":3,"hinted":0,"coordinator":"00000000000000000000000000000001","durability":"fsync"}}"#,
        );
    }
}
