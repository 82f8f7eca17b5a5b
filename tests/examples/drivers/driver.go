// The driver of clients/go/README.md. The page's code is in another file of this package.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	atoll "atoll.example/source/clients/go"
)

func testConfig() atoll.Config {
	return atoll.Config{Endpoints: []string{os.Getenv("ATOLL_ENDPOINT")}, Timeout: time.Minute}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func respond(ctx context.Context, client *atoll.Client, words []string) (string, error) {
	carts := client.Bucket("carts")
	sessions := client.Bucket("sessions")
	switch words[0] {
	case "quick_start":
		return quickStart(ctx), nil
	case "add":
		quantity, err := strconv.ParseInt(words[3], 10, 64)
		check(err)
		return "ok", addItem(ctx, carts, words[1], words[2], quantity, words[4])
	case "show":
		shown, err := carts.Get(ctx, words[1])
		return orderID(words[1], shown.ETag), err
	case "check_out":
		_, err := checkout(ctx, carts, words[1], words[2])
		if errors.Is(err, errCartChanged) {
			return "refused", nil
		}
		return "ordered", err
	case "log_in":
		return logIn(ctx, sessions, words[1])
	case "current_user":
		user, err := currentUser(ctx, sessions, words[1])
		if errors.Is(err, errNoSession) {
			return "", nil
		}
		return user, err
	case "log_out":
		return "ok", logOut(ctx, sessions, words[1])
	}
	return "", errors.New("unknown request")
}

func main() {
	// What the page prints is no response.
	responses := os.Stdout
	os.Stdout = os.Stderr
	client, err := atoll.New(testConfig())
	check(err)
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		response, err := respond(context.Background(), client, strings.Split(requests.Text(), "\t"))
		if err != nil {
			response = "error: " + err.Error()
		}
		fmt.Fprintln(responses, response)
	}
}
