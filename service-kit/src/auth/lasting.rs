//! Requests that last longer than a change of the API keys may take.

use std::pin::pin;

use crate::http::error::Problem;
use crate::limits::RELOAD_INTERVAL;

/// Waits for `work` as long as `permitted` holds. It is checked at intervals, and before the result
/// is given out.
pub async fn while_permitted<T>(
    permitted: impl Fn() -> Result<(), Problem>,
    work: impl Future<Output = T>,
) -> Result<T, Problem> {
    let mut work = pin!(work);
    loop {
        let ended = tokio::time::timeout(RELOAD_INTERVAL, work.as_mut()).await;
        permitted()?;
        if let Ok(result) = ended {
            return Ok(result);
        }
    }
}
