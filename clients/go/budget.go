package atoll

import (
	"math/rand/v2"
	"sync"
	"time"
)

// budget limits the retries and hedges of a client. The zero value is full.
type budget struct {
	mu         sync.Mutex
	spent      float64
	refilledAt time.Time
	// The last prompt successes.
	readAt, writeAt time.Time
}

func (b *budget) promptAt(isWrite bool) *time.Time {
	if isWrite {
		return &b.writeAt
	}
	return &b.readAt
}

func (b *budget) noteCall() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent = max(b.spent-budgetPerCall, 0)
}

func (b *budget) noteSuccess(isWrite bool, sentAt time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(sentAt) < promptTime {
		*b.promptAt(isWrite) = time.Now()
	}
}

// spend takes one attempt, if there is one.
func (b *budget) spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent = max(b.spent-time.Since(b.refilledAt).Seconds()*budgetPerSecond, 0)
	b.refilledAt = time.Now()
	if b.spent+1 > budgetBurst {
		return false
	}
	b.spent++
	return true
}

// spendUnlessServed charges nothing while similar calls succeed promptly: only some hosts are in trouble then.
func (b *budget) spendUnlessServed(isWrite bool, beganAt time.Time) bool {
	b.mu.Lock()
	isServed := beganAt.Sub(*b.promptAt(isWrite)) <= promptMemory
	b.mu.Unlock()
	return isServed || b.spend()
}

// backoff is the random pause after a failure that followed so many others.
func backoff(earlierFailures int) time.Duration {
	bound := minBackoff
	for ; earlierFailures > 0 && bound < maxBackoff; earlierFailures-- {
		bound *= 2
	}
	return rand.N(min(bound, maxBackoff))
}
