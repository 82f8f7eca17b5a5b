package atoll

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// dialDNS returns a connection to a DNS server for which every name is 127.0.0.1 and 127.0.0.2.
func dialDNS(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		query := make([]byte, 512)
		server.Read(query)
		// The length and the header take 14 bytes. The name is followed by its type and class.
		question := query[14 : 14+bytes.IndexByte(query[14:], 0)+5]
		reply := append([]byte{0, 0, query[2], query[3], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
		if isIPv4 := question[len(question)-3] == 1; isIPv4 {
			for host := range byte(2) {
				reply = append(reply, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, host+1)
				reply[9]++
			}
		}
		reply[1] = byte(len(reply) - 2)
		server.Write(reply)
	}()
	return client, nil
}

func TestHedgeAvoidsFrozenAddressAndItsIdleConnections(t *testing.T) {
	t.Parallel()
	const connections = 4
	serve := func(address string, wait func(context.Context)) string {
		listener := must(net.Listen("tcp", address))(t)
		server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			wait(r.Context())
			w.Header().Set("X-Atoll-Context", "c1")
		})}
		go server.Serve(listener)
		t.Cleanup(func() { server.Close() })
		_, port, _ := net.SplitHostPort(listener.Addr().String())
		return port
	}
	var received atomic.Int32
	together := make(chan struct{})
	port := serve("127.0.0.1:0", func(ctx context.Context) {
		switch count := received.Add(1); {
		case count < connections:
			<-together
		case count == connections:
			close(together)
		default:
			<-ctx.Done()
		}
	})
	serve("127.0.0.2:"+port, func(context.Context) {})
	transport := newTransport(nil, net.Dialer{Resolver: &net.Resolver{PreferGo: true, Dial: dialDNS}})
	config := Config{Endpoints: []string{"http://routers.test:" + port}, Timeout: 30 * time.Second, HTTPClient: &http.Client{Transport: transport}}
	bucket := connect(t, config).Bucket("b")

	results := make(chan error, connections)
	for range connections {
		go func() { results <- errOf(bucket.Get(t.Context(), "k")) }()
	}
	for range connections {
		check(t, <-results)
	}
	for range 10 {
		check(t, errOf(bucket.Get(t.Context(), "k")))
	}
	equal(t, received.Load() < connections+5, true)
}
