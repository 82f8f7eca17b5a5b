// The Go client's driver for test_writes.py, which describes the requests.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	atoll "atoll.example/source/clients/go"
)

var changes = map[string]atoll.Change{
	"increment": atoll.Fields{"count": atoll.Increment(1)},
	"set":       atoll.Fields{"count": atoll.Assign(5)},
	"remove":    atoll.Fields{"tags": atoll.Remove("theirs")},
	"drop":      atoll.Drop("count"),
}

var updateOptions = map[string][]atoll.Option{
	"meta":    {atoll.WithMeta(map[string]string{"editor": "me"})},
	"no_meta": {atoll.WithMeta(nil)},
	"type":    {atoll.WithContentType("text/csv")},
	"one":     {atoll.WithR(atoll.One), atoll.WithW(atoll.One), atoll.WithPR(atoll.One), atoll.WithPW(atoll.One)},
}

type driver struct {
	client *atoll.Client
	read   atoll.Object
	failed *atoll.Error
}

func (d *driver) write(ctx context.Context, bucket *atoll.Bucket, key, action, basis string) (err error) {
	option := atoll.WithCausalContext(d.read.Context)
	if basis == "etag" {
		option = atoll.IfMatch(d.read.ETag)
	}
	switch action {
	case "put":
		_, err = bucket.Put(ctx, key, "mine", option)
	case "delete":
		_, err = bucket.Delete(ctx, key, option)
	case "touch":
		_, err = bucket.Touch(ctx, key, option, atoll.WithTTL(time.Minute))
	default:
		err = bucket.Change(ctx, key, changes[action], option)
	}
	return err
}

func merge(result string) atoll.MergeFunc {
	return func(siblings []atoll.Version) (any, error) {
		var texts []string
		for _, version := range siblings {
			texts = append(texts, string(version.Value))
		}
		slices.Sort(texts)
		action := atoll.DeleteValue
		if slices.Contains(texts, "theirs") {
			action = atoll.KeepValue
		}
		text := strings.Join(append(texts, "mine"), "+")
		return map[string]any{"text": text, "bytes": []byte(text), "json": map[string]string{"text": text}, "delete": action}[result], nil
	}
}

func (d *driver) store(ctx context.Context, bucket *atoll.Bucket, key, call, number string) error {
	total, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return err
	}
	value := map[string]float64{"total": total}
	switch call {
	case "put":
		_, err = bucket.Put(ctx, key, value)
	case "update":
		_, err = bucket.Update(ctx, key, func([]atoll.Version) (any, error) { return value, nil })
	case "set":
		err = bucket.Change(ctx, key, atoll.Assign(value))
	case "batch_put":
		err = d.batch(ctx, atoll.OpPut(bucket.Name(), key, value))
	case "batch_set":
		err = d.batch(ctx, atoll.OpChange(bucket.Name(), key, atoll.Assign(value)))
	}
	return err
}

func (d *driver) batch(ctx context.Context, ops ...atoll.Op) error {
	_, err := d.client.Batch(ctx, ops)
	return err
}

func (d *driver) run(ctx context.Context, request, name, key string, words []string) (err error) {
	bucket := d.client.Bucket(name)
	switch request {
	case "read":
		d.read, err = bucket.Get(ctx, key)
		return err
	case "write":
		return d.write(ctx, bucket, key, words[0], words[1])
	case "batch_write":
		seen := atoll.WithCausalContext(d.read.Context)
		if words[0] == "delete" {
			return d.batch(ctx, atoll.OpDelete(name, key, seen))
		}
		return d.batch(ctx, atoll.OpChange(name, key, changes[words[0]], seen))
	case "update":
		_, err = bucket.Update(ctx, key, merge(words[0]), updateOptions[words[len(words)-1]]...)
		return err
	case "batch":
		var once atoll.Option
		if len(words) > 1 {
			once = atoll.WithIdempotencyKey(d.failed.IdempotencyKey)
		}
		ops := []atoll.Op{atoll.OpChange(name, key, atoll.Increment(1)), atoll.OpChange(name, words[0], atoll.Increment(1))}
		_, err = d.client.Batch(ctx, ops, once)
		errors.As(err, &d.failed)
		return err
	case "store":
		return d.store(ctx, bucket, key, words[0], words[1])
	}
	return errors.New("unknown request")
}

func responseTo(err error) string {
	var failed *atoll.Error
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, atoll.ErrInvalidArgument):
		return "refused"
	case errors.As(err, &failed):
		return string(failed.Code)
	}
	return "error: " + err.Error()
}

func main() {
	client, err := atoll.New(atoll.Config{Endpoints: []string{os.Getenv("ATOLL_ENDPOINT")}, Timeout: time.Minute})
	if err != nil {
		panic(err)
	}
	d := driver{client: client}
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		words := strings.Split(requests.Text(), "\t")
		fmt.Println(responseTo(d.run(context.Background(), words[0], words[1], words[2], words[3:])))
	}
}
