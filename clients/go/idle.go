package atoll

import (
	"crypto/tls"
	"net/http/httptrace"
	"sync"
	"time"
)

// idleConnections decides which idle connections of an endpoint may be used. When one connection
// fails, the others have often failed unnoticed, for example because a load balancer has forgotten them.
//
// net/http can only close the idle connections of all endpoints. So an attempt closes a suspect
// connection when it gets one, which disturbs no other request.
type idleConnections struct {
	mu sync.Mutex
	// Connections that have been idle since before failedAt are suspect.
	failedAt time.Time
}

// noteFailure records an attempt that has failed or is unanswered. An attempt from before the last
// failure is ignored, so that calls that fail together replace the connections only once.
func (c *idleConnections) noteFailure(startedAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !startedAt.Before(c.failedAt) {
		c.failedAt = time.Now()
	}
}

func (c *idleConnections) isSuspect(info httptrace.GotConnInfo) bool {
	if !info.WasIdle || info.Conn == nil {
		return false
	}
	// With the HTTP/2 of an application's transport, other requests may share the connection.
	if conn, ok := info.Conn.(*tls.Conn); ok && conn.ConnectionState().NegotiatedProtocol == "h2" {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return info.IdleTime > time.Since(c.failedAt)
}
