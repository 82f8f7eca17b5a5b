//! The ring snapshot as other processes get it, and the metrics of the view.

use bytes::Bytes;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::ring::{HostAddresses, RingDocument, RingKeys};
use dynamo_core::membership::view::Membership;
use dynamo_core::ring::ClaimViolation;

use super::Agent;

/// The ring snapshot as it is served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The JSON of the snapshot.
    pub body: Bytes,
    /// The same with the API keys, for routers and storage nodes.
    pub with_keys: Bytes,
    /// Its entity tag, quoted.
    pub etag: String,
}

impl Agent {
    /// The addresses at which other hosts have responded.
    pub fn host_addresses(&self, view: &Membership) -> HostAddresses {
        let gossip = self.gossip.lock();
        HostAddresses { host_addresses: gossip.host_addresses(view) }
    }

    /// Publishes the addresses of hosts that have changed.
    pub(crate) async fn publish_hosts(&self) {
        let _turn = self.turn.lock().await;
        self.publish();
    }

    /// Publishes the snapshot if it has changed. The caller holds the turn, so that the newest
    /// snapshot is published last.
    pub(super) fn publish(&self) {
        let (snapshot, pending, hosts, api_keys) = {
            let view = self.view();
            self.count_nodes(&view);
            self.observe_removal(&view);
            let hosts = self.host_addresses(&view);
            (view.snapshot(), view.moves().unsettled(), hosts, view.api_keys().clone())
        };
        self.metrics.partitions_pending.set(i64::try_from(pending).unwrap_or(i64::MAX));
        let Some(snapshot) = snapshot else { return };
        let encode = |keys| -> Bytes {
            serde_json::to_vec(&RingDocument { snapshot: &snapshot, hosts: &hosts, keys: &keys })
                .expect("a snapshot has string keys only and no failing serializer")
                .into()
        };
        let body = encode(RingKeys::default());
        let with_keys =
            if api_keys.is_empty() { body.clone() } else { encode(RingKeys { api_keys }) };
        let etag = snapshot.etag(&with_keys);
        self.published.send_if_modified(|published| {
            let changed = published.as_ref().is_none_or(|published| published.etag != etag);
            if changed {
                *published = Some(Published { body, with_keys, etag });
            }
            changed
        });
    }

    /// Logs once that this node has left permanently. It is an error if the node starts in this
    /// state, or if it was removed by force: it then runs without purpose until an operator acts.
    fn observe_removal(&self, view: &Membership) {
        let removed = i64::from(view.is_removed());
        let news = removed > self.metrics.removed.get();
        self.metrics.removed.set(removed);
        let node = view.me();
        let starts = self.published.borrow().is_none();
        if news && (starts || view.fold().is_some_and(|fold| fold.is_given_up(node))) {
            tracing::error!(
                %node,
                "this node was permanently removed from the ring and gets no data; to use this \
                 host again, stop it, run `atoll set-aside DIR` and start it as a new node"
            );
        } else if news {
            tracing::info!(%node, "this node has left the ring and may be switched off");
        }
    }

    fn count_nodes(&self, view: &Membership) {
        let gauge = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        self.metrics.history_events.set(gauge(view.history().len()));
        self.metrics.history_incomplete.set(view.lacks_events().into());
        self.metrics.cluster_version.set(view.cluster_version().0.into());
        self.metrics.upgrade_unfinalized.set(view.is_unfinalized().into());
        self.metrics.staged.set(gauge(view.staged().len()));
        let members = view.fold().map_or(0, |fold| fold.members.len());
        let violations = view.fold().map_or(&[][..], |fold| &fold.violations);
        for kind in ClaimViolation::KINDS {
            let number = violations.iter().filter(|violation| violation.kind() == kind).count();
            self.metrics.violations.with_label_values(&[kind]).set(gauge(number));
        }
        let count = |status: MemberStatus| {
            let states = view.states().iter();
            states.filter(|state| view.status(state.node) == Some(status)).count()
        };
        for (status, number) in [
            (MemberStatus::Member, members),
            (MemberStatus::Candidate, count(MemberStatus::Candidate)),
            (MemberStatus::Leaving, count(MemberStatus::Leaving)),
        ] {
            self.metrics.nodes.with_label_values(&[status.as_str()]).set(gauge(number));
        }
    }
}
