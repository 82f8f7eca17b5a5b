// Makes calls with the Go client for clients.py. The arguments are the endpoints.
// Each line of the input is a call. The calls run concurrently, and each prints one line.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"sync/atomic"

	atoll "atoll.example/source/clients/go"
)

type call struct {
	ID                                int
	Verb, Bucket, Key, Value, Context string
}

type reply struct {
	ID       int      `json:"id"`
	Outcome  string   `json:"outcome"`
	Code     string   `json:"code,omitempty"`
	Values   []string `json:"values,omitempty"`
	Context  string   `json:"context,omitempty"`
	IsHinted bool     `json:"is_hinted,omitempty"`
}

type hintedKey struct{}

// observer notes X-Atoll-Hinted, which the client does not return. It changes no request or response.
type observer struct{ *http.Transport }

func (o observer) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := o.Transport.RoundTrip(request)
	isHinted, isCall := request.Context().Value(hintedKey{}).(*atomic.Bool)
	if err == nil && isCall && response.StatusCode < http.StatusMultipleChoices {
		if count := response.Header.Get("X-Atoll-Hinted"); count != "" && count != "0" {
			isHinted.Store(true)
		}
	}
	return response, err
}

func perform(client *atoll.Client, c call) reply {
	var isHinted atomic.Bool
	ctx := context.WithValue(context.Background(), hintedKey{}, &isHinted)
	bucket := client.Bucket(c.Bucket)
	var options []atoll.Option
	if c.Context != "" {
		options = append(options, atoll.WithCausalContext(c.Context))
	}
	var read atoll.Object
	var err error
	switch c.Verb {
	case "get":
		read, err = bucket.Get(ctx, c.Key)
	case "put":
		_, err = bucket.Put(ctx, c.Key, c.Value, options...)
	case "delete":
		_, err = bucket.Delete(ctx, c.Key, options...)
	default:
		log.Fatalf("unknown verb %q", c.Verb)
	}
	if failure := new(atoll.Error); errors.As(err, &failure) {
		return reply{ID: c.ID, Outcome: string(failure.Outcome), Code: string(failure.Code)}
	}
	check(err)
	result := reply{ID: c.ID, Outcome: "ok", Context: read.Context, IsHinted: isHinted.Load()}
	for _, version := range read.Siblings {
		result.Values = append(result.Values, string(version.Value))
	}
	return result
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	client, err := atoll.New(atoll.Config{Endpoints: os.Args[1:], HTTPClient: &http.Client{Transport: observer{atoll.NewTransport(nil)}}})
	check(err)
	replies := make(chan reply)
	go func() {
		output := json.NewEncoder(os.Stdout)
		for result := range replies {
			check(output.Encode(result))
		}
	}()
	input := json.NewDecoder(os.Stdin)
	for {
		var c call
		err := input.Decode(&c)
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)
		go func() { replies <- perform(client, c) }()
	}
}
