package atoll

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
)

var errSilentAddress = errors.New("the address has left a request unanswered")

// attemptKey finds the attempt in the context of a dial.
type attemptKey struct{}

// addresses remembers which addresses of an endpoint's name were silent. A frozen router still
// accepts connections, so in the resolver's order every hedge would return to it.
type addresses struct {
	mu sync.Mutex
	// count is the number of addresses that the name had at the last lookup.
	count int
	// silent has the latest address last. It always leaves one address to try.
	silent []string
}

func (s *addresses) noteLookup(count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count = count
}

func (s *addresses) toAvoid() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.silent)
}

func (s *addresses) noteSilent(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count < 2 {
		return
	}
	s.silent = append(slices.DeleteFunc(s.silent, func(known string) bool { return known == address }), address)
	s.silent = s.silent[max(len(s.silent)-s.count+1, 0):]
}

// noteUnanswered makes later attempts use a new connection, and another address if there is one.
func (a *attempt) noteUnanswered() {
	if address, ok := a.address.Load().(string); ok {
		a.endpoint.addresses.noteSilent(address)
	}
	a.endpoint.idle.noteFailure(*a.startedAt.Load())
}

// dialSilentLast dials a silent address only if no other accepts the connection.
func dialSilentLast(dialer net.Dialer) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, name string) (net.Conn, error) {
		a, ok := ctx.Value(attemptKey{}).(*attempt)
		if !ok {
			return dialer.DialContext(ctx, network, name)
		}
		for silent := a.endpoint.addresses.toAvoid(); ; silent = silent[1:] {
			avoiding := dialer
			avoiding.Control = func(_, address string, _ syscall.RawConn) error {
				if slices.Contains(silent, address) {
					return errSilentAddress
				}
				// net/http may have given the attempt another connection meanwhile.
				if a.connections.Load() == 0 {
					a.address.Store(address)
				}
				return nil
			}
			if conn, err := avoiding.DialContext(ctx, network, name); err == nil || len(silent) == 0 {
				return conn, err
			}
		}
	}
}
