// Shop fills a cart and uses a session, with a client generated from /openapi.json.
//
// Usage: echo KEY | shop ENDPOINT...
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"time"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: echo KEY | shop ENDPOINT...")
	}
	key := strings.TrimSuffix(string(must(io.ReadAll(os.Stdin))), "\n")
	ctx, shop := context.Background(), Shop{must(NewRouters(time.Minute, os.Args[1:]))}
	show := func(step string, cart Cart) {
		fmt.Printf("%s: %d books, %d pens\n", step, cart.Items["book"], cart.Items["pen"])
	}
	show("added", must(shop.Add(ctx, rand.Text(), key, "book", 2)))
	show("added", must(shop.Add(ctx, rand.Text(), key, "pen", 3)))
	shown := must(shop.Cart(ctx, key))
	show("added in another tab", must(shop.Add(ctx, rand.Text(), key, "pen", 1)))
	check(shop.Remove(ctx, rand.Text(), key, "pen", shown))
	show("removed", must(shop.Cart(ctx, key)))
	fmt.Printf("listed: %t\n", slices.Contains(must(shop.Users(ctx, key)), key))

	check(shop.Login(ctx, rand.Text(), key, []byte{0xff, 0, '"'}))
	fmt.Printf("logged in: [%x]\n", must(shop.Session(ctx, key)))
	fmt.Printf("renewed: [%x]\n", must(shop.Renew(ctx, rand.Text(), key)))
	check(shop.Logout(ctx, rand.Text(), key))
	fmt.Printf("logged out: [%x]\n", must(shop.Session(ctx, key)))
	fmt.Printf("renewed: [%x]\n", must(shop.Renew(ctx, rand.Text(), key)))
}
