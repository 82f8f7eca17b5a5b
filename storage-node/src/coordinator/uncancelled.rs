//! Work that reaches its end even if its caller gives up. It runs in the caller's task, and gets a
//! task of its own only if it is dropped before its end.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;

/// A future that continues in the background if it is dropped.
pub(super) struct Uncancelled<T: Send + 'static>(Option<Pin<Box<dyn Future<Output = T> + Send>>>);

impl<T: Send> Uncancelled<T> {
    pub(super) fn new(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Some(Box::pin(work)))
    }
}

impl<T: Send> Future for Uncancelled<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        // Taken out, so that work that panics is not continued.
        let mut work = self.0.take().expect("a future is not polled after its end");
        let result = work.as_mut().poll(cx);
        self.0 = result.is_pending().then_some(work);
        result
    }
}

impl<T: Send> Drop for Uncancelled<T> {
    fn drop(&mut self) {
        // There is no runtime only while the process ends.
        if let Some(work) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(work);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_that_is_dropped_half_way_reaches_its_end() {
        let ((go, wait), (done, result)) = (oneshot::channel(), oneshot::channel());
        let mut work = Uncancelled::new(async move { done.send(wait.await.unwrap()).unwrap() });
        assert!(Pin::new(&mut work).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(work);
        go.send(7).unwrap();
        assert_eq!(result.await, Ok(7));
    }
}
