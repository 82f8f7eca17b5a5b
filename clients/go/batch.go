package atoll

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// Batch runs any number of operations in few requests, and returns their results in the same order.
// It is neither atomic nor ordered, so a key may appear only once.
//
// If any operation fails, Batch returns all results together with [ErrBatchFailed]. That error wraps the
// failure of a whole request, if there was one, and is [NotApplied] only if nothing can have been written.
// Repeat the batch with its IdempotencyKey, and each write counts once.
//
// Each request of up to 1,000 operations has ten times the client's timeout, and at most a minute.
func (c *Client) Batch(ctx context.Context, ops []Op, options ...Option) ([]OpResult, error) {
	r := newRequest(forBatch, http.MethodPost, "/v1/batch", options)
	r.header.Set("Content-Type", "application/x-ndjson")
	r.isBulk, r.timeout = true, cmp.Or(r.timeout, min(c.timeout*batchTimeoutFactor, maxTimeout))
	name := cmp.Or(r.idempotencyKey, rand.Text())
	lines, err := linesOf(ops, name, r.idempotencyKey != "")
	// The lines carry the keys, and say whether they are repeated.
	r.idempotencyKey = ""
	r.isRepeated = false
	if err = cmp.Or(r.err, err); err != nil {
		return nil, err
	}
	ctx, span := c.startSpan(ctx, r.operation, commonBucket(ops), slog.Int("db.operation.batch.size", len(ops)))
	unsent := lines
	for len(unsent) > 0 && err == nil {
		count := linesPerRequest(unsent)
		err = c.completeLines(ctx, span, *r, unsent[:count])
		unsent = unsent[count:]
	}
	for _, l := range unsent {
		l.fail(*newError(ErrNotSent, "an earlier request of the batch failed with %s", err.Code))
	}
	results := make([]OpResult, len(lines))
	for i, l := range lines {
		results[i] = l.result
	}
	err = batchError(lines, name, err.orNil())
	span.end(err)
	return results, err.orNil()
}

// commonBucket is empty unless all operations have the same bucket.
func commonBucket(ops []Op) string {
	if len(ops) == 0 || slices.ContainsFunc(ops, func(op Op) bool { return op.bucket != ops[0].bucket }) {
		return ""
	}
	return ops[0].bucket
}

func linesOf(ops []Op, name string, isNamed bool) (lines []*line, _ *Error) {
	positions := map[[2]string]int{}
	for i, op := range ops {
		l, err := op.line(name+"-"+strconv.Itoa(i), isNamed)
		if err != nil {
			return nil, invalid("operation %d: %s", i, err.Detail)
		}
		object := [2]string{op.bucket, op.key}
		if earlier, ok := positions[object]; ok {
			return nil, invalid("operations %d and %d have the same bucket and key", earlier, i)
		}
		positions[object], lines = i, append(lines, l)
	}
	return lines, nil
}

func linesPerRequest(lines []*line) int {
	size := 0
	for i, l := range lines {
		size += len(l.encoded)
		if i == maxBatchLines || i > 0 && size > maxBatchBytes {
			return i
		}
	}
	return len(lines)
}

// completeLines gives each line a result, and resends the retryable ones. It fails if a whole request does.
func (c *Client) completeLines(ctx context.Context, span *span, r request, lines []*line) *Error {
	deadline := time.Now().Add(r.timeout)
	if limit, ok := ctx.Deadline(); ok && limit.Before(deadline) {
		deadline = limit
	}
	for round := 1; r.timeout > 0; round++ {
		if err := c.sendLines(ctx, span, r, lines); err != nil {
			return err
		}
		lines = slices.DeleteFunc(slices.Clone(lines), func(l *line) bool { return l.err == nil || !l.err.Retryable })
		var pause time.Duration
		for _, l := range lines {
			pause = max(pause, l.err.RetryAfter)
			if l.err.mayBeOutage() && c.regions.target().requiresServing {
				// The rounds last until the routers would have noticed an outage.
				pause = max(pause, min(outageNoticeTime/(maxRounds-1), time.Until(deadline)/2))
			}
		}
		pause += backoff(round - 1)
		if len(lines) == 0 || round == maxRounds || pause >= time.Until(deadline) {
			break
		}
		if err := c.sleep(ctx, pause); err != nil {
			return err
		}
		r.timeout = time.Until(deadline)
	}
	return nil
}

func (c *Client) sendLines(ctx context.Context, span *span, r request, lines []*line) *Error {
	for _, l := range lines {
		r.body = append(r.body, l.encoded...)
		r.isWrite = r.isWrite || l.isWrite()
		r.isRepeated = r.isRepeated || l.isRepeated || l.maybeApplied
	}
	results := make([]OpResult, len(lines))
	maybeApplied, err := c.call(ctx, span, &r, func(reply response) (err error) {
		texts := slices.Collect(bytes.Lines(reply.body))
		if len(texts) != len(lines) {
			return ErrBadAnswer
		}
		for i := 0; i < len(lines) && err == nil; i++ {
			results[i], err = lines[i].parse(texts[i])
		}
		return err
	})
	for i, l := range lines {
		l.maybeApplied = l.maybeApplied || maybeApplied && l.isWrite()
		if failed := err; failed != nil || errors.As(results[i].Err, &failed) {
			l.fail(*failed)
		} else {
			l.result, l.err = results[i], nil
		}
	}
	return err
}

func batchError(lines []*line, name string, cause error) *Error {
	var first *Error
	failures, maybeWritten, areRetryable := 0, false, true
	for _, l := range lines {
		isApplied := l.err == nil && l.isWrite() && (l.kind != forOpTouch || l.result.Found)
		maybeWritten = maybeWritten || isApplied || l.maybeApplied
		if l.err != nil {
			first, failures, areRetryable = cmp.Or(first, l.err), failures+1, areRetryable && l.err.Retryable
		}
	}
	if first == nil {
		return nil
	}
	err := newError(ErrBatchFailed, "%d of %d operations failed, the first with %s: %s", failures, len(lines), first.Code, first.Detail)
	if slices.ContainsFunc(lines, (*line).isWrite) {
		err.IdempotencyKey = name
	}
	// With a new idempotency key, a repetition would apply the successful writes twice.
	err.Outcome, err.Retryable, err.cause = unknownIf(maybeWritten), areRetryable && !maybeWritten, cause
	return err
}
