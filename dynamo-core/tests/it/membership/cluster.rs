//! A cluster at rest as one agent knows it, for the tests of capacity, replacement and health.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::id::{ClusterId, StoreId};
use dynamo_core::membership::capacity::Disks;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::history::{Change, History, Joiner};
use dynamo_core::membership::plan::{self, Plan};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::state::{NodeState, StoreState};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::membership::{buckets, stage};
use dynamo_core::params::BucketProps;
use dynamo_core::repair::messages::partition::PartitionsDocument;
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::Mono;

use crate::membership::support::{
    WALL, event, founding, init, joiner, node, partitions, state, store,
};

pub(crate) const NOW: Mono = Mono(1);

/// The node `index` on the host with the name and address of `host`.
pub(crate) fn on_host(index: usize, host: usize) -> NodeState {
    let mut said = state(index);
    said.name = format!("n{host}");
    said.addresses.storage = Some(format!("n{host}:7710"));
    said
}

/// The knowledge of `me`: `members` nodes that hold what they own, of buckets with these properties.
pub(crate) fn at_rest(me: NodeState, members: usize, props: &[(&str, BucketProps)]) -> Membership {
    let mut view = Membership::new(me, NOW);
    let join = |index| Change::Join {
        joiner: Joiner { addresses: on_host(index, index).addresses, ..joiner(index) },
    };
    let changes = std::iter::once(init()).chain((0..members).map(join)).collect();
    let events = vec![event(&History::new(), node(0), changes)];
    view.apply(Delta { events, ..Delta::default() }, NOW).unwrap();
    for (name, props) in props {
        let set = buckets::set(&view, &name.parse().unwrap(), Some(*props), WALL);
        view.apply(set.unwrap().unwrap(), NOW).unwrap();
    }
    let cluster = view.cluster_view().unwrap();
    for index in 0..members {
        let held = owned(&cluster, index);
        let mut said = on_host(index, index);
        said.stamp.version += 1;
        let store = store(index, Some(held.get(None).clone()));
        said.store = Some(StoreState { buckets: Some(held), ..store });
        view.apply(Delta::of_state(said), NOW).unwrap();
    }
    view
}

/// The partitions that a node owns of each bucket.
fn owned(view: &ClusterView, index: usize) -> ByBucket<PartitionSet> {
    view.replication().map(|bucket| {
        let mut set = PartitionSet::empty(partitions());
        for partition in partitions().iter().filter(|p| bucket.owners(*p).contains(&node(index))) {
            set.insert(partition);
        }
        set
    })
}

/// The response of a store that holds what its node owns.
pub(crate) fn inventory(view: &ClusterView, index: usize) -> PartitionsDocument {
    PartitionsDocument {
        ring: view.version(),
        store: StoreId(1),
        epoch: 1,
        tree: TreeState::Built,
        partitions: Vec::new(),
        buckets: Some(owned(view, index)),
    }
}

pub(crate) fn with_n(n: u8) -> BucketProps {
    BucketProps { n, ..BucketProps::default() }
}

/// Stages the changes, and plans them.
pub(crate) fn plan_of(view: &mut Membership, changes: &[StagedChange], disks: &Disks) -> Plan {
    for change in changes {
        view.apply(stage::stage(view, change.clone(), WALL).unwrap(), NOW).unwrap();
    }
    plan::plan(view, founding(), disks).unwrap()
}

/// Commits the changes, and returns their event.
pub(crate) fn commit(view: &mut Membership, changes: &[StagedChange]) -> Delta {
    let plan = plan_of(view, changes, &Disks::new());
    let tag = plan.tag();
    let delta = plan::commit(view, plan, &tag, ClusterId(0), WALL).unwrap();
    view.apply(delta.clone(), NOW).unwrap();
    delta
}

pub(crate) fn leave(index: usize) -> StagedChange {
    StagedChange::Leave { node: node(index) }
}
