package atoll

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Code identifies a kind of error. Any code is a target for [errors.Is], also one without a constant:
//
//	errors.Is(err, atoll.Code("store_full"))
type Code string

// Error returns the code.
func (c Code) Error() string { return string(c) }

// Common codes of the cluster. The manual's page on errors lists all.
const (
	ErrNotFound           Code = "not_found"           // The key has no value.
	ErrPreconditionFailed Code = "precondition_failed" // IfMatch or IfAbsent did not hold.
	ErrConflict           Code = "conflict"            // The causal context is too old. Read again.
	ErrTooManySiblings    Code = "too_many_siblings"   // The key's siblings must be merged first.
	ErrWrongType          Code = "wrong_type"          // The write does not fit the type of the value.
	ErrKeyDeleted         Code = "key_deleted"         // The session was deleted after the read.
	ErrCursorExpired      Code = "cursor_expired"      // The feed must be read from its start.
	ErrUnauthorized       Code = "unauthorized"        // The API key is missing or invalid.
	ErrForbidden          Code = "forbidden"           // The API key lacks a scope or the bucket.
	ErrOverloaded         Code = "overloaded"          // The cluster is too busy.
	ErrAbsenceUnconfirmed Code = "absence_unconfirmed" // Too few replicas responded to tell that a key is absent.
	ErrQuorumUnavailable  Code = "quorum_unavailable"  // Too few replicas responded.
)

// Codes of the client. An error response from a proxy has a code such as "http_502".
const (
	ErrUnreachable     Code = "unreachable"      // The connection failed or broke.
	ErrTimeout         Code = "timeout"          // No response arrived before the deadline.
	ErrCanceled        Code = "canceled"         // The call's context was canceled.
	ErrClosed          Code = "closed"           // The client was closed.
	ErrBadAnswer       Code = "bad_answer"       // The response is not from a router.
	ErrSiblings        Code = "siblings"         // One value was expected, but the key has several.
	ErrBatchFailed     Code = "batch_failed"     // Some operations of a batch failed.
	ErrNotSent         Code = "not_sent"         // An earlier request of the batch failed.
	ErrInvalidArgument Code = "invalid_argument" // An argument cannot be sent, or an option does not apply.
)

// ErrOutcomeUnknown matches every error of a write that may have been applied.
var ErrOutcomeUnknown = errors.New("atoll: the write may have been applied")

// Outcome says whether a failed call may have changed anything.
type Outcome string

// The outcomes. That of a read is always NotApplied.
const (
	NotApplied Outcome = "not_applied"
	Unknown    Outcome = "unknown"
)

// Error is the error of a call. The client puts no keys, values or API keys into its message.
type Error struct {
	Code    Code
	Detail  string
	Outcome Outcome
	// Retryable is true if the same call may succeed later.
	Retryable bool
	// IdempotencyKey identifies the failed write. Repeat it with [WithIdempotencyKey], and it counts once.
	IdempotencyKey string
	// Status is the HTTP status of an error response, or 0.
	Status int
	// RequestID finds the request in the cluster's logs.
	RequestID string
	// RetryAfter is the pause that the cluster has asked for, or 0.
	RetryAfter time.Duration
	// Context is the key's causal context, if the response had one.
	Context string

	cause error
}

// Error returns the code and the detail, and says if the outcome is unknown.
func (e *Error) Error() string {
	text := fmt.Sprintf("atoll: %s: %s", e.Code, e.Detail)
	if e.Outcome == Unknown && e.Code == ErrBatchFailed {
		text += " (some writes of the batch may have been applied)"
	} else if e.Outcome == Unknown {
		text += " (the write may have been applied)"
	}
	return text
}

// Is matches the error's [Code] and [ErrOutcomeUnknown]. A timeout matches [context.DeadlineExceeded],
// whether the client or the router noticed it first. All of this also holds for an error that is rebuilt from its fields.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrOutcomeUnknown:
		return e.Outcome == Unknown
	case context.Canceled:
		return e.Code == ErrCanceled
	case context.DeadlineExceeded:
		return e.Code == ErrTimeout || e.Code == "deadline_exceeded"
	}
	return target == e.Code
}

// Unwrap returns the error of the network or the context, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// orNil keeps a nil *Error from becoming a non-nil error.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// mayBeOutage is true for the errors of a router that has not yet noticed an outage of its region.
func (e *Error) mayBeOutage() bool {
	switch e.Code {
	case ErrQuorumUnavailable, ErrAbsenceUnconfirmed, "store_unavailable", "not_ready":
		return true
	}
	return false
}

// newError formats like fmt.Errorf, including %w.
func newError(code Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	retryable := code == ErrUnreachable || code == ErrTimeout || code == ErrNotSent
	return &Error{Code: code, Detail: err.Error(), Outcome: NotApplied, Retryable: retryable, cause: errors.Unwrap(err)}
}

func invalid(format string, args ...any) *Error {
	return newError(ErrInvalidArgument, format, args...)
}

func unknownIf(maybeApplied bool) Outcome {
	if maybeApplied {
		return Unknown
	}
	return NotApplied
}

// problem is a router's error document, or a failed line of a batch.
type problem struct {
	Code        Code    `json:"code"`
	Detail      string  `json:"detail"`
	Outcome     Outcome `json:"outcome"`
	Retryable   bool    `json:"retryable"`
	RequestID   string  `json:"request_id"`
	RetryAfterS uint32  `json:"retry_after_s"`
}

func (p problem) toError(status int, causalContext string) *Error {
	return &Error{
		Code:       p.Code,
		Detail:     p.Detail,
		Outcome:    unknownIf(p.Outcome == Unknown || status >= http.StatusInternalServerError && p.Outcome != NotApplied),
		Retryable:  p.Retryable,
		Status:     status,
		RequestID:  p.RequestID,
		RetryAfter: time.Duration(p.RetryAfterS) * time.Second,
		Context:    causalContext,
	}
}
