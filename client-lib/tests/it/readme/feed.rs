use std::collections::BTreeMap;

use atoll_client::{Bucket, Error, Siblings};

/// In a database, save the values and the cursor in one transaction.
#[derive(Default)]
struct BucketCopy {
    values: BTreeMap<Vec<u8>, Siblings>,
    cursor: String,
}

/// Runs indefinitely or, with `once`, until it has caught up.
async fn follow(bucket: &Bucket, copy: &mut BucketCopy, once: bool) -> Result<(), Error> {
    let mut feed = bucket.feed().cursor(&copy.cursor);
    loop {
        let page = match feed.next().await {
            Err(error) if error.code() == Some("cursor_expired") => {
                *copy = BucketCopy::default(); // The copy may have missed deletes.
                feed = feed.cursor("");
                continue;
            }
            result => result?,
        };
        for change in page.changes {
            if change.state.versions.is_empty() {
                copy.values.remove(&*change.key); // Deleted, or `change.expired`.
            } else {
                copy.values.insert(change.key.to_vec(), change.state.versions);
            }
        }
        copy.cursor = page.cursor; // Save it after empty pages too.
        if once && !page.more {
            return Ok(());
        }
    }
}
