// go-redis through Sentinel. It stores each line of its input, and prints what it reads back.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	options := &redis.FailoverOptions{MasterName: "atoll", SentinelAddrs: strings.Split(os.Getenv("ROUTERS"), ",")}
	// go-redis gives up a silent sentinel only if all attempts at it fail within DialTimeout.
	dialer := &net.Dialer{Timeout: time.Second}
	options.Dialer, options.DialerRetries, options.MaxRetries = dialer.DialContext, 1, 1
	options.ReadTimeout, options.DialTimeout = 2*time.Second, 30*time.Second
	if key := os.Getenv("API_KEY"); key != "" {
		options.Password, options.SentinelPassword = key, key
		options.Dialer = (&tls.Dialer{NetDialer: dialer}).DialContext
	}
	client, ctx := redis.NewFailoverClient(options), context.Background()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := client.Set(ctx, "go-redis", lines.Text(), 0).Err(); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println(client.Get(ctx, "go-redis").Val())
		}
	}
}
