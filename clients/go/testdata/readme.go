// This program runs the README's examples, and then its functions on the cases that the page does not show.
package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	atoll "atoll.example/source/clients/go"
)

func expect(holds bool, what string) {
	if !holds {
		panic("expected that " + what)
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	examples(ctx)

	client, err := atoll.New(atoll.Config{Endpoints: os.Args[1:], CAFile: ".atoll-dev/ca.crt", APIKey: os.Getenv("ATOLL_API_KEY"), Timeout: time.Minute})
	check(err)
	for _, invented := range []string{"", "..", strings.Repeat("/../", 7), strings.Repeat("A", 2000)} {
		_, err := currentUser(ctx, client.Bucket("sessions"), invented)
		expect(err == errNoSession, "an invented ID is no session")
	}

	bucket := client.Bucket("followed")
	_, err = bucket.Put(ctx, "k", "v")
	check(err)
	local := &bucketCopy{values: map[string][]atoll.Version{"stale": nil}, cursor: os.Getenv("EXPIRED_CURSOR")}
	for local.values["k"] == nil {
		check(follow(ctx, bucket, local, true))
	}
	expect(len(local.values) == 1 && local.cursor != "", "the loop rebuilds the copy after its cursor has expired")
	_, err = bucket.Delete(ctx, "k")
	check(err)
	for len(local.values) > 0 {
		check(follow(ctx, bucket, local, true))
	}
	time.AfterFunc(100*time.Millisecond, cancel)
	expect(errors.Is(follow(ctx, bucket, local, false), context.Canceled), "the loop runs until its context ends")
}
