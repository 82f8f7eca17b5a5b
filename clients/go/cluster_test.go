package atoll

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// No host listens at this offset. A test does, to reserve the ports of that host.
const reservation = 99

// cluster is an `atoll dev` on free ports.
type cluster struct {
	folder string
	config Config
}

// command makes a process that ends with the test, and before the timeout of `go test`, which runs no cleanups.
func command(t *testing.T, folder, name string, args ...string) *exec.Cmd {
	ctx := t.Context()
	if deadline, ok := t.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-10*time.Second))
		t.Cleanup(cancel)
	}
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = folder, os.Stderr, patience
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "ATOLL_") })
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	t.Cleanup(func() { cmd.Wait() })
	return cmd
}

// reservePorts reports whether the hosts' ports are free, and keeps other tests away from them.
func reservePorts(t *testing.T, base int, hosts []int) bool {
	for _, host := range hosts {
		for _, service := range []int{reservation, 0, 1, 2, 3, 10, 11, 20, 21, 30, 31} {
			listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", base+host+service))
			if err != nil {
				return false
			}
			if service == reservation {
				t.Cleanup(func() { listener.Close() })
			} else {
				listener.Close()
			}
		}
	}
	return true
}

func atollBinary(t *testing.T) string {
	path := os.Getenv("ATOLL_BINARY")
	if path == "" {
		t.Skip("ATOLL_BINARY must be the absolute path of the atoll binary")
	}
	return path
}

// startCluster takes the port offsets of the hosts that the flags ask for.
func startCluster(t *testing.T, hosts []int, flags ...string) *cluster {
	binary := atollBinary(t)
	// Another program may take a port between the check and the start.
	for range 30 {
		// These ports are below those that the kernel assigns.
		c, base, scheme := &cluster{folder: t.TempDir()}, 10_000+100*rand.N(200), "http"
		if !reservePorts(t, base, hosts) {
			continue
		}
		dev := command(t, c.folder, binary, append([]string{"dev", "--json", "--base-port", fmt.Sprint(base)}, flags...)...)
		output := must(dev.StdoutPipe())(t)
		check(t, dev.Start())
		var report struct{ Ready bool }
		if json.NewDecoder(output).Decode(&report) != nil || !report.Ready {
			dev.Cancel()
			dev.Wait()
			continue
		}
		if slices.Contains(flags, "--secure") {
			scheme, c.config.CAFile = "https", filepath.Join(c.folder, ".atoll-dev/ca.crt")
			c.config.APIKey = string(must(os.ReadFile(filepath.Join(c.folder, ".atoll-dev/admin-key")))(t))
		}
		for _, host := range hosts {
			c.config.Endpoints = append(c.config.Endpoints, fmt.Sprintf("%s://127.0.0.1:%d", scheme, base+host))
		}
		return c
	}
	t.Fatal("atoll dev does not start")
	return nil
}

func (c *cluster) atoll(t *testing.T, args string) {
	t.Helper()
	cmd := command(t, c.folder, os.Getenv("ATOLL_BINARY"), strings.Fields(args)...)
	cmd.Env = append(cmd.Env, "ATOLL_ENDPOINT="+c.config.Endpoints[0], fmt.Sprint("ATOLL_TIMEOUT_MS=", patience.Milliseconds()))
	if c.config.APIKey != "" {
		cmd.Env = append(cmd.Env, "ATOLL_CA_FILE="+c.config.CAFile, "ATOLL_API_KEY="+strings.TrimSpace(c.config.APIKey))
	}
	check(t, cmd.Run())
}

// setBucket returns when all routers show the property.
func (c *cluster) setBucket(t *testing.T, name, flags, property string) {
	t.Helper()
	c.atoll(t, "bucket set "+name+" "+flags)
	for _, endpoint := range c.config.Endpoints {
		client := connect(t, Config{Endpoints: []string{endpoint}, APIKey: c.config.APIKey, CAFile: c.config.CAFile})
		until(t, func() bool {
			r := &request{method: http.MethodGet, path: "/v1/buckets/" + name}
			text, _ := send(t.Context(), client, r, func(reply response) (string, error) { return string(reply.body), nil })
			return strings.Contains(text, property)
		})
	}
}

// TestSecuredCluster runs the tests that share a cluster. Each has a bucket of its own name.
func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	hosts := []int{0}
	if isNightly {
		hosts = []int{0, 100, 200}
	}
	c := startCluster(t, hosts, "--secure", "--hosts", fmt.Sprint(len(hosts)))
	for name, test := range map[string]func(*testing.T, *cluster, *Bucket){
		"values": testValues, "keys": testKeys, "siblings": testSiblings, "conditions": testConditions,
		"changes": testChanges, "touches": testTouches, "credentials": testCredentials, "losses": testLosses,
		"batches": testBatches, "listings": testListings, "watches": testWatches, "feeds": testFeeds,
		"expiries": testExpiries,
	} {
		t.Run(name, func(t *testing.T) { test(t, c, connect(t, c.config).Bucket(name)) })
	}
	t.Run("readme", func(t *testing.T) { testReadme(t, c) })
	// It stops hosts, so it is last.
	t.Run("shop", func(t *testing.T) { testShopCountsOrdersOnce(t, c) })
}

func TestClientReturnsFromFallbackWithItsWrites(t *testing.T) {
	skipUnlessNightly(t)
	t.Parallel()
	c := startCluster(t, []int{0, 2000}, "--regions", "2", "--hosts", "1")
	client := connect(t, Config{Endpoints: c.config.Endpoints[:1], FallbackEndpoints: c.config.Endpoints[1:]})
	likes := client.Bucket("likes")
	check(t, likes.Change(t.Context(), "k", Increment(1)))
	c.atoll(t, "dev stop 1")
	check(t, likes.Change(t.Context(), "k", Increment(2)))
	equal(t, client.OnFallback(), true)
	c.atoll(t, "dev start 1")
	until(t, func() bool { return !client.OnFallback() })
	until(t, func() bool { return text(t, likes, "k") == "3" })
}
