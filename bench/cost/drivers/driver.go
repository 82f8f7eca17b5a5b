// The Go client for `just cost clients`. clients.py describes the commands.
package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	atoll "atoll.example/source/clients/go"
)

const keys = 1000

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func size(object atoll.Object) int { return len(must(object.Version()).Value) }

func main() {
	ctx := context.Background()
	url := os.Args[1]
	value := strings.Repeat("x", 1024)
	client := must(atoll.New(atoll.Config{Endpoints: []string{url}, Timeout: time.Minute}))
	readAll := func(bucket string) int {
		ops := make([]atoll.Op, keys)
		for i := range ops {
			ops[i] = atoll.OpGet(bucket, fmt.Sprint("key", i))
		}
		return size(must(client.Batch(ctx, ops))[keys-1].Object)
	}
	operations := map[string]func(string) int{
		"bare": func(key string) int {
			response := must(http.Get(url + "/v1/kv/text/" + key))
			defer response.Body.Close()
			return len(must(io.ReadAll(response.Body)))
		},
		"get": func(key string) int { return size(must(client.Bucket("text").Get(ctx, key))) },
		"save": func(key string) int {
			must(client.Bucket("sessions").Put(ctx, key, value))
			return len(value)
		},
		"text":   func(string) int { return readAll("text") },
		"binary": func(string) int { return readAll("binary") },
	}
	for {
		var name string
		var count int
		if _, err := fmt.Scanln(&name, &count); err != nil {
			return
		}
		total := 0
		for i := range count {
			total += operations[name](fmt.Sprint("key", i%keys))
		}
		fmt.Println(total)
	}
}
