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
	// closeIdle belongs to the transport that dials. A wrapper of that transport may hide the method.
	closeIdle func()
}

func (s *addresses) noteLookup(count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count = count
}

// beginDial returns the addresses to avoid.
func (s *addresses) beginDial(closeIdle func()) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeIdle = closeIdle
	return slices.Clone(s.silent)
}

// noteSilent returns the function that closes the idle connections, or nil if there is no other address.
func (s *addresses) noteSilent(address string) func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count < 2 {
		return nil
	}
	s.silent = append(slices.DeleteFunc(s.silent, func(known string) bool { return known == address }), address)
	s.silent = s.silent[max(len(s.silent)-s.count+1, 0):]
	return s.closeIdle
}

// avoidAddress sends later attempts to another address than this unanswered one.
func (a *attempt) avoidAddress() {
	if address, ok := a.address.Load().(string); ok {
		if closeIdle := a.endpoint.addresses.noteSilent(address); closeIdle != nil {
			closeIdle()
		}
	}
}

// dialSilentLast dials a silent address only if no other accepts the connection.
func dialSilentLast(dialer net.Dialer, closeIdle func()) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, name string) (net.Conn, error) {
		a, ok := ctx.Value(attemptKey{}).(*attempt)
		if !ok {
			return dialer.DialContext(ctx, network, name)
		}
		for silent := a.endpoint.addresses.beginDial(closeIdle); ; silent = silent[1:] {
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
