package atoll

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// step is a server's reaction to a request. The "format" of retry-cases.json defines it.
type step struct {
	Status             int
	Headers            map[string]string
	Body, Fault, Later string
	Lines              []any
	Problem, Health    json.RawMessage
	Refuses            []string
	Down, Early        bool
	AfterRequests      int `json:"after_requests"`
	DelayMs            int `json:"delay_ms"`
}

type received struct {
	at     time.Time
	header http.Header
	body   []byte
}

// scene has the scripted servers of one case.
type scene struct {
	t       *testing.T
	ctx     context.Context
	named   map[string]step
	isLater atomic.Bool
	// inMemory has the servers by address, if the scene uses no sockets.
	inMemory map[string]func(net.Conn)
	// forgotten is the fault of the connections of the first requests, or empty.
	forgotten string
	warmUps   atomic.Int32
	warmingUp sync.WaitGroup

	mu       sync.Mutex
	requests []*received
	counts   []*int
}

// forgottenConnections is the number of gets with which a case opens the connections that are then forgotten.
const forgottenConnections = 8

// refusingEndpoint keeps a port bound without listening, so that no other program gets it.
func refusingEndpoint(t *testing.T) string {
	socket := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))(t)
	t.Cleanup(func() { syscall.Close(socket) })
	check(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	return fmt.Sprintf("http://127.0.0.1:%d", must(syscall.Getsockname(socket))(t).(*syscall.SockaddrInet4).Port)
}

// start starts a server for each script, and returns their URLs.
func (s *scene) start(scripts []any) (urls []string) {
	for _, script := range scripts {
		count := new(int)
		s.counts = append(s.counts, count)
		switch script {
		case "refuse":
			urls = append(urls, refusingEndpoint(s.t))
		case "not_tls":
			urls = append(urls, "https://"+s.listen(func(conn net.Conn) { step{Status: 400}.respond(conn) }))
		default:
			steps := s.stepsOf(script.([]any))
			urls = append(urls, "http://"+s.listen(func(conn net.Conn) { s.serve(conn, steps, count) }))
		}
	}
	return urls
}

func (s *scene) stepsOf(script []any) []step {
	steps := make([]step, len(script))
	for i, item := range script {
		if name, ok := item.(string); ok {
			steps[i] = s.named[name]
		} else {
			decodeStrictly(s.t, must(json.Marshal(item))(s.t), &steps[i])
		}
	}
	return steps
}

func (s *scene) listen(serve func(net.Conn)) string {
	if s.inMemory != nil {
		address := fmt.Sprintf("server-%d.invalid:7700", len(s.inMemory))
		s.inMemory[address] = serve
		return address
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(s.t)
	s.t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func(conn net.Conn) {
				defer conn.Close()
				serve(conn)
			}(conn)
		}
	}()
	return listener.Addr().String()
}

func (s *scene) dial(_ context.Context, network, address string) (net.Conn, error) {
	serve, ok := s.inMemory[address]
	if !ok {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		serve(server)
	}()
	return client, nil
}

func (s *scene) serve(conn net.Conn, steps []step, count *int) {
	reader := bufio.NewReader(conn)
	message, err := http.ReadRequest(reader)
	if err != nil {
		return
	}
	if s.forgotten != "" && s.warmUps.Add(1) <= forgottenConnections {
		s.respondAndForget(conn, reader)
		return
	}
	current, record := steps[len(steps)-1], &received{at: time.Now(), header: message.Header}
	isProbe := message.URL.Path == "/v1/ping" || message.URL.Path == "/v1/cluster/health"
	if !isProbe {
		s.mu.Lock()
		current, s.requests = steps[min(*count, len(steps)-1)], append(s.requests, record)
		*count++
		s.mu.Unlock()
	}
	if s.isLater.Load() && current.Later != "" {
		current = s.named[current.Later]
	}
	if slices.Contains(current.Refuses, message.Header.Get("X-Atoll-Require-Serving")) {
		current = s.named["not_serving"]
	} else if isProbe && !current.Down {
		current = step{Status: 200, Body: string(current.Health)}
	}
	if !current.Early {
		body, _ := io.ReadAll(message.Body)
		s.mu.Lock()
		record.body = body
		s.mu.Unlock()
	}
	for s.total() < current.AfterRequests && s.ctx.Err() == nil {
		time.Sleep(pollInterval)
	}
	time.Sleep(time.Duration(current.DelayMs) * time.Millisecond)
	if current.Fault == "hang" {
		<-s.ctx.Done()
	} else if current.Fault != "reset" {
		current.respond(conn)
	}
}

// warmUp leaves the client with idle connections, on which the next request gets the fault.
func (s *scene) warmUp(client *Client) {
	s.warmingUp.Add(forgottenConnections)
	results := make(chan error, forgottenConnections)
	for range forgottenConnections {
		go func() { results <- errOf(client.Bucket("b").Get(s.ctx, "k")) }()
	}
	for range forgottenConnections {
		check(s.t, <-results)
	}
}

func (s *scene) respondAndForget(conn net.Conn, reader *bufio.Reader) {
	s.warmingUp.Done()
	s.warmingUp.Wait()
	s.named["value"].write(conn, "keep-alive")
	message, err := http.ReadRequest(reader)
	if err != nil {
		return
	}
	io.Copy(io.Discard, message.Body)
	if s.forgotten == "hang" {
		<-s.ctx.Done()
	}
}

func (s *scene) total() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.requests)
}

func (s step) respond(conn net.Conn) {
	s.write(conn, "close")
	if socket, ok := conn.(*net.TCPConn); ok {
		socket.CloseWrite()
		io.Copy(io.Discard, socket)
	}
}

func (s step) write(conn net.Conn, connection string) {
	head, body := fmt.Sprintf("HTTP/1.1 %d Scripted\r\nConnection: %s\r\n", s.Status, connection), s.Body
	for name, value := range s.Headers {
		head += name + ": " + value + "\r\n"
	}
	for _, line := range s.Lines {
		text, _ := json.Marshal(line)
		body += string(text) + "\n"
	}
	if s.Problem != nil {
		head, body = head+"Content-Type: application/problem+json\r\n", string(s.Problem)
	}
	length := len(body)
	if s.Fault == "truncate" {
		length += 10
	}
	fmt.Fprintf(conn, "%sContent-Length: %d\r\n\r\n%s", head, length, body)
}
