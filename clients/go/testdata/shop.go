// Customers who use the README's checkout. For each line of input, they place some orders and print a line.
// At the end, each cart must have exactly the orders that were confirmed.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	atoll "atoll.example/source/clients/go"
)

const (
	customers      = 3
	ordersPerRound = 8
	clickPause     = 100 * time.Millisecond
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	client, err := atoll.New(atoll.Config{Endpoints: os.Args[1:], CAFile: ".atoll-dev/ca.crt", APIKey: os.Getenv("ATOLL_API_KEY")})
	check(err)
	carts := client.Bucket("shop")
	var confirmed [customers][]string
	for input := bufio.NewScanner(os.Stdin); input.Scan(); fmt.Println() {
		var shopping sync.WaitGroup
		for user := range customers {
			shopping.Add(1)
			go func() {
				defer shopping.Done()
				for range ordersPerRound {
					confirmed[user] = append(confirmed[user], orderBook(ctx, carts, fmt.Sprint(user))+" 1 book")
					time.Sleep(clickPause)
				}
			}()
		}
		shopping.Wait()
	}
	all := slices.Concat(confirmed[:]...)
	if slices.Sort(all); len(slices.Compact(all)) != len(all) {
		panic(fmt.Sprintf("order IDs repeat: %q", confirmed))
	}
	for user, orders := range confirmed {
		var cart struct {
			Lines  map[string]int
			Orders []string
		}
		read, err := click(ctx, func() (atoll.Object, error) { return carts.Get(ctx, fmt.Sprint(user), atoll.WithPR(atoll.All)) })
		check(errors.Join(err, read.Decode(&cart)))
		if slices.Sort(orders); len(cart.Lines) > 0 || !slices.Equal(cart.Orders, orders) {
			panic(fmt.Sprintf("confirmed %q, but the cart is %+v", orders, cart))
		}
	}
}

// click is a customer who presses the button again after an error page, as while there is no quorum.
func click[T any](ctx context.Context, press func() (T, error)) (T, error) {
	for ; ; time.Sleep(clickPause) {
		result, err := press()
		if failed := new(atoll.Error); !errors.As(err, &failed) || !failed.Retryable || ctx.Err() != nil {
			return result, err
		}
	}
}

// orderBook returns the order's ID.
func orderBook(ctx context.Context, carts *atoll.Bucket, user string) string {
	add, button := atoll.Fields{"lines": atoll.Fields{"book": atoll.Increment(1)}}, atoll.WithIdempotencyKey(rand.Text())
	_, err := click(ctx, func() (any, error) { return nil, carts.Change(ctx, user, add, button) })
	check(err)
	for {
		shown, err := click(ctx, func() (atoll.Object, error) { return carts.Get(ctx, user) })
		check(err)
		id := orderID(user, shown.ETag)
		buy := func() ([]string, error) { return checkout(ctx, carts, user, id) }
		first, err := click(ctx, buy)
		if errors.Is(err, errCartChanged) {
			continue
		}
		check(err)
		second, err := click(ctx, buy)
		check(err)
		if !slices.Equal(first, []string{"1 book"}) || !slices.Equal(first, second) {
			panic(fmt.Sprintf("two clicks ordered %q and %q", first, second))
		}
		return id
	}
}
