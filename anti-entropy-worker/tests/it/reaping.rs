//! Tombstones are removed only when every owner has them and no node keeps a hint.

use dynamo_core::versions::record::Content;
use test_support::wait::eventually;

use crate::scene::{Scene, object, value, written};

const OBJECTS: usize = 24;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn records_that_are_dead_on_all_nodes_are_removed_on_all_nodes() {
    let scene = Scene::new(2, 2).await;
    let hinted = object(0);
    for number in 0..OBJECTS {
        // Deleted long ago.
        let record = match number % 2 {
            0 => written(1, Content::Tombstone),
            _ => value(1),
        };
        for id in 1..=2 {
            scene.store(id).merge(&object(number), &record);
        }
    }
    scene.store(2).content().hints.push(hinted.clone());
    let workers = [scene.start(1).await.unwrap(), scene.start(2).await.unwrap()];
    let left = |id: usize| scene.store(id).content().records.len();
    eventually("the dead are gone, but for one with a hint", async || {
        (1..=2).all(|id| left(id) == OBJECTS / 2 + 1)
    })
    .await;
    assert!(scene.store(1).content().records.contains_key(&hinted.storage_key()));
    let removed =
        |index: usize| workers[index].metric("atoll_reap_removed_keys_total", "") as usize;
    eventually("the removals are counted", async || removed(0) + removed(1) >= OBJECTS / 2 - 1)
        .await;
    assert_eq!(removed(0) + removed(1), OBJECTS / 2 - 1);
    let overdue = |index: usize| workers[index].metric("atoll_reap_overdue_seconds", "");
    eventually("the tombstone with a hint is overdue", async || overdue(0).max(overdue(1)) >= 6.0)
        .await;
    let retained =
        |index: usize| workers[index].metric("atoll_feed_retained_tombstones", "") as usize;
    eventually("retained tombstones are counted once", async || retained(0) + retained(1) == 7)
        .await;
    for worker in workers {
        worker.stop().await.unwrap();
    }
}
