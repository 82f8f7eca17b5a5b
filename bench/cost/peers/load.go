// Loads Cassandra as wrk loads a server of HTTP, and reports the same: requests, errors, and latencies in milliseconds.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

const (
	create = "CREATE KEYSPACE IF NOT EXISTS cost WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
	table  = "CREATE TABLE IF NOT EXISTS cost.kv (key text PRIMARY KEY, value blob)"
	put    = "INSERT INTO cost.kv (key, value) VALUES (?, ?)"
	save   = put + " USING TTL ?"
	get    = "SELECT value FROM cost.kv WHERE key = ?"
)

// One client: its latencies, and the number of requests that failed.
type client struct {
	latencies []time.Duration
	errors    int
}

func main() {
	hosts := flag.String("hosts", "", "addresses of the nodes, separated by commas")
	operation := flag.String("operation", "put", "put, new, save or get")
	clients := flag.Int("clients", 64, "requests at once")
	pause := flag.Duration("pause", 0, "pause of a client before each request")
	duration := flag.Duration("duration", 3*time.Second, "time to load")
	keys := flag.Int("keys", 10_000, "number of keys")
	bytes := flag.Int("bytes", 1024, "length of a value")
	ttl := flag.Int("ttl", 1800, "seconds for which a save keeps its value")
	flag.Parse()

	cluster := gocql.NewCluster(strings.Split(*hosts, ",")...)
	cluster.Consistency = gocql.Quorum
	cluster.Timeout = 10 * time.Second
	cluster.ConnectTimeout = 10 * time.Second
	cluster.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy())
	session, err := cluster.CreateSession()
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	for _, statement := range []string{create, table} {
		if err := session.Query(statement).Exec(); err != nil {
			log.Fatal(err)
		}
	}

	value := []byte(strings.Repeat("x", *bytes))
	started := time.Now()
	ask := func(number int) error {
		key := fmt.Sprintf("key%d", number%*keys)
		switch *operation {
		case "get":
			var found []byte
			key = fmt.Sprintf("key%d", rand.IntN(*keys))
			return session.Query(get, key).Scan(&found)
		case "save":
			return session.Query(save, key, value, *ttl).Exec()
		case "new":
			key = fmt.Sprintf("new%d-%d", started.UnixNano(), number)
		}
		return session.Query(put, key, value).Exec()
	}
	report(run(*clients, started.Add(*duration), *pause, ask))
}

// Runs the clients until the end; each waits for its answer before it asks again.
func run(clients int, end time.Time, pause time.Duration, ask func(int) error) []client {
	done := make([]client, clients)
	var running sync.WaitGroup
	for place := range done {
		running.Go(func() {
			for number := place; time.Now().Before(end); number += clients {
				time.Sleep(pause)
				asked := time.Now()
				if ask(number) != nil {
					done[place].errors++
				}
				done[place].latencies = append(done[place].latencies, time.Since(asked))
			}
		})
	}
	running.Wait()
	return done
}

func report(done []client) {
	var all []time.Duration
	errors := 0
	for _, one := range done {
		all = append(all, one.latencies...)
		errors += one.errors
	}
	slices.Sort(all)
	at := func(share float64) float64 { return all[int(share*float64(len(all)-1))].Seconds() * 1000 }
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"requests": len(all), "errors": errors, "p50_ms": at(0.5), "p99_ms": at(0.99), "p999_ms": at(0.999),
	})
}
