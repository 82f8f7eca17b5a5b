package atoll

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestTimedRetryContract uses a fake clock, which a stall of the machine does not advance.
func TestTimedRetryContract(t *testing.T) {
	runContract(t, true, func(t *testing.T, c retryCase, s *scene) {
		synctest.Test(t, func(t *testing.T) {
			// The clock stops with the test, so servers must finish their delays before that.
			t.Cleanup(func() { time.Sleep(patience) })
			s.inMemory = map[string]func(net.Conn){}
			check(t, c.play(t, s))
		})
	})
}
