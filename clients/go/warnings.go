package atoll

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"
)

// retryWarnings logs the errors that feeds and watches retry indefinitely, because their iterators never yield them.
// It logs each cause once per interval, however many watches share it.
type retryWarnings struct {
	logger *slog.Logger

	mu         sync.Mutex
	quietUntil map[retryCause]time.Time
}

type retryCause struct {
	operation, bucket string
	code              Code
}

func (w *retryWarnings) report(ctx context.Context, operation, bucket string, err *Error) {
	// After the end of its context, the iterator yields the error instead of retrying.
	if ctx.Err() == nil && w.isDue(retryCause{operation, bucket, err.Code}, time.Now()) {
		cmp.Or(w.logger, slog.Default()).WarnContext(ctx, "an Atoll "+operation+" is retrying", "bucket", bucket, "error", err)
	}
}

func (w *retryWarnings) isDue(cause retryCause, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Before(w.quietUntil[cause]) {
		return false
	}
	if w.quietUntil == nil {
		w.quietUntil = map[retryCause]time.Time{}
	}
	maps.DeleteFunc(w.quietUntil, func(_ retryCause, until time.Time) bool { return !now.Before(until) })
	w.quietUntil[cause] = now.Add(warningInterval)
	return true
}
