package atoll_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"time"

	atoll "atoll.example/source/clients/go"
)

// Each example is a whole program for a new cluster from "atoll dev". This one stores a value and reads it.
func Example() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	users := client.Bucket("users")
	if _, err := users.Put(ctx, "alice", map[string]string{"city": "Oslo"}); err != nil {
		log.Fatal(err)
	}
	read, err := users.Get(ctx, "alice")
	if err != nil {
		log.Fatal(err)
	}
	var user struct{ City string }
	if err := read.Decode(&user); err != nil {
		log.Fatal(err)
	}
	fmt.Println(user.City)
	// Prints:
	// Oslo
}

// A change counts once if it is repeated with the same idempotency key, as after a double click.
func ExampleBucket_ChangeAndGet() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	add := atoll.Fields{"lines": atoll.Fields{"book": atoll.Increment(2)}}
	click := rand.Text()
	for range 2 {
		cart, err := client.Bucket("carts").ChangeAndGet(ctx, "dana", add, atoll.WithIdempotencyKey(click))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(cart.Text())
	}
	// Prints:
	// {"lines":{"book":2}} <nil>
	// {"lines":{"book":2}} <nil>
}

// A session check must test Exists. First run
// "atoll bucket set sessions --delete-wins --ttl-s 30m --touch-interval-s 3m".
func ExampleBucket_TouchAndGet() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	sessions := client.Bucket("sessions")
	ttl := atoll.WithTTL(30 * time.Minute)
	// Keys appear in URLs, and so in logs. The key is therefore a hash of the session ID.
	keyOf := func(id string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(id))) }
	issued := rand.Text()
	if _, err := sessions.Put(ctx, keyOf(issued), "alice", ttl); err != nil {
		log.Fatal(err)
	}
	for _, id := range []string{issued, "invented", "", keyOf(issued)} {
		session, err := sessions.TouchAndGet(ctx, keyOf(id), ttl)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("logged in:", session.Exists())
	}
	// Prints:
	// logged in: true
	// logged in: false
	// logged in: false
	// logged in: false
}

// Two puts without a causal context become siblings. This update keeps the higher score.
func ExampleBucket_Update() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	scores := client.Bucket("scores")
	for _, score := range []int{70, 40} {
		if _, err := scores.Put(ctx, "alice", score); err != nil {
			log.Fatal(err)
		}
	}
	_, err = scores.Update(ctx, "alice", func(siblings []atoll.Version) (any, error) {
		best := 0
		for _, version := range siblings {
			var score int
			if err := version.Decode(&score); err != nil {
				return nil, err
			}
			best = max(best, score)
		}
		return best, nil
	})
	if err != nil {
		log.Fatal(err)
	}
	read, err := scores.Get(ctx, "alice")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(read.Text())
	// Prints:
	// 70 <nil>
}

// A batch stores two photos in one request, and a listing finds those of one year.
func ExampleClient_Batch() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	puts := []atoll.Op{atoll.OpPut("photos", "2025/cat", "meow"), atoll.OpPut("photos", "2026/dog", "woof")}
	if _, err := client.Batch(ctx, puts); err != nil {
		log.Fatal(err)
	}
	for key, err := range client.Bucket("photos").List(ctx, "2026/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(key)
	}
	// Prints:
	// 2026/dog
}

// A watch yields the current state, also of an absent key, and then each update.
func ExampleBucket_Watch() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	settings := client.Bucket("settings")
	for state, err := range settings.Watch(ctx, "theme") {
		if err != nil {
			log.Fatal(err)
		}
		if state.Exists() {
			fmt.Println(state.Text())
			break
		}
		fmt.Println("not set")
		if _, err := settings.Put(ctx, "theme", "dark"); err != nil {
			log.Fatal(err)
		}
	}
	// Prints:
	// not set
	// dark <nil>
}

// This loop copies the keys of a bucket until it has caught up. First run "atoll bucket set products --feed-s 1d".
func ExampleBucket_Feed() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	products := client.Bucket("products")
	if _, err := products.Put(ctx, "dune", "in stock"); err != nil {
		log.Fatal(err)
	}
	keys := map[string]bool{}
	cursor := "" // In a database, save the keys and the cursor in one transaction.
	for {
		for page, err := range products.Feed(ctx, cursor) {
			if errors.Is(err, atoll.ErrCursorExpired) {
				clear(keys)
				cursor = ""
				break
			}
			if err != nil {
				log.Fatal(err)
			}
			for _, change := range page.Changes {
				if change.Exists() {
					keys[change.Key] = true
				} else {
					delete(keys, change.Key)
				}
			}
			cursor = page.Cursor
			if !page.More {
				fmt.Println(keys)
				return
			}
		}
	}
	// Prints:
	// map[dune:true]
}

// An error has a code, and says whether the write may have been applied.
func ExampleError() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{"http://127.0.0.1:7700"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	for range 2 {
		_, err = client.Bucket("names").Put(ctx, "alice", "taken", atoll.IfAbsent())
	}
	if failed := new(atoll.Error); errors.As(err, &failed) {
		fmt.Println(failed.Code, failed.Outcome, failed.Retryable)
	}
	// Prints:
	// precondition_failed not_applied false
}
