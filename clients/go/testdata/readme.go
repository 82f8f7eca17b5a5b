// This program runs the README's examples, and then its functions on the cases that the page does not show.
package main

import (
	"context"
	"errors"
	"net/http/httptrace"
	"os"
	"time"

	atoll "atoll.example/source/clients/go"
)

func expect(holds bool, what string) {
	if !holds {
		panic("expected that " + what)
	}
}

// repeatCanceledChange cancels one change before the server can have it, and one after the server has applied it.
func repeatCanceledChange(ctx context.Context, bucket *atoll.Bucket) {
	for _, traceWith := range []func(cancel func()) *httptrace.ClientTrace{
		func(cancel func()) *httptrace.ClientTrace {
			return &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { cancel() }}
		},
		func(cancel func()) *httptrace.ClientTrace {
			return &httptrace.ClientTrace{GotFirstResponseByte: cancel}
		},
	} {
		canceled, cancel := context.WithCancel(ctx)
		check(changeWithRetry(httptrace.WithClientTrace(canceled, traceWith(cancel)), bucket, "k", atoll.Increment(1)))
	}
	read, err := bucket.Get(ctx, "k")
	check(err)
	count, err := read.Text()
	check(err)
	expect(count == "2", "each canceled change counts once")
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	examples(ctx)

	config := atoll.Config{Endpoints: os.Args[1:], CAFile: ".atoll-dev/ca.crt", APIKey: os.Getenv("ATOLL_API_KEY"), Timeout: time.Minute}
	client, err := atoll.New(config)
	check(err)
	repeatCanceledChange(ctx, client.Bucket("repeated"))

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
