package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"shop/atoll"
)

// Shop keeps carts and sessions. The id of a write is its idempotency key.
type Shop struct{ *Routers }

// Cart has the quantity of each item, and the context of the read.
type Cart struct {
	Items   map[string]int64
	Context string
}

// Add adds an item, and returns the new cart.
func (s Shop) Add(ctx context.Context, id, user, item string, quantity int64) (Cart, error) {
	var field atoll.FieldChange
	var change atoll.Change
	if err := errors.Join(
		field.FromCounterChange(atoll.CounterChange{Increment: quantity}),
		change.FromMapChange(atoll.MapChange{Update: &map[string]atoll.FieldChange{item: field}}),
	); err != nil {
		return Cart{}, err
	}
	return cartOf(s.write(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.ChangeObject(ctx, "carts", user, &atoll.ChangeObjectParams{
			ReturnBody:     new(true),
			IdempotencyKey: &id, XAtollRepeated: &a.Repeated, XAtollTimeoutMs: &a.TimeoutMs,
		}, change)
	}))
}

// Remove removes as many of an item as the cart has shown. Those added since then stay.
func (s Shop) Remove(ctx context.Context, id, user, item string, shown Cart) error {
	if _, isShown := shown.Items[item]; !isShown {
		return nil
	}
	var change atoll.Change
	if err := change.FromMapChange(atoll.MapChange{Drop: &[]string{item}}); err != nil {
		return err
	}
	_, err := s.write(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.ChangeObject(ctx, "carts", user, &atoll.ChangeObjectParams{
			XAtollContext:  &shown.Context,
			IdempotencyKey: &id, XAtollRepeated: &a.Repeated, XAtollTimeoutMs: &a.TimeoutMs,
		}, change)
	})
	return err
}

// Cart reads a cart. An absent one is empty.
func (s Shop) Cart(ctx context.Context, user string) (Cart, error) {
	return cartOf(s.get(ctx, "carts", user))
}

// Login starts a session that lasts half an hour.
func (s Shop) Login(ctx context.Context, id, session string, data []byte) error {
	_, err := s.write(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.PutObjectWithBody(ctx, "sessions", session, &atoll.PutObjectParams{
			TtlS:           new(int64(1800)),
			IdempotencyKey: &id, XAtollRepeated: &a.Repeated, XAtollTimeoutMs: &a.TimeoutMs,
		}, "application/octet-stream", bytes.NewReader(data))
	})
	return err
}

// Session returns the data of a session, or nil if it has ended.
func (s Shop) Session(ctx context.Context, session string) ([]byte, error) {
	reply, err := s.get(ctx, "sessions", session)
	return reply.Body, err
}

// Renew lets a session last for another hour. It returns the data, or nil if the session has ended.
func (s Shop) Renew(ctx context.Context, id, session string) ([]byte, error) {
	reply, err := orAbsent(s.write(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.TouchObject(ctx, "sessions", session, &atoll.TouchObjectParams{
			TtlS: new(int64(3600)), ReturnBody: new(true),
			IdempotencyKey: &id, XAtollRepeated: &a.Repeated, XAtollTimeoutMs: &a.TimeoutMs,
		})
	}))
	return reply.Body, err
}

// Logout ends a session.
func (s Shop) Logout(ctx context.Context, id, session string) error {
	_, err := s.write(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.DeleteObject(ctx, "sessions", session, &atoll.DeleteObjectParams{
			IdempotencyKey: &id, XAtollRepeated: &a.Repeated, XAtollTimeoutMs: &a.TimeoutMs,
		})
	})
	return err
}

// Users lists the users who have a cart, and whose name starts with prefix.
func (s Shop) Users(ctx context.Context, prefix string) ([]string, error) {
	var users []string
	for cursor := new(""); cursor != nil; {
		reply, err := s.read(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
			return a.ListKeys(ctx, "carts", &atoll.ListKeysParams{Prefix: &prefix, Cursor: cursor, XAtollTimeoutMs: &a.TimeoutMs})
		})
		var page atoll.KeysPage
		if err == nil {
			err = json.Unmarshal(reply.Body, &page)
		}
		if err != nil {
			return nil, err
		}
		for _, key := range page.Keys {
			user, err := url.PathUnescape(key)
			if err != nil {
				return nil, err
			}
			users = append(users, user)
		}
		cursor = page.Cursor
	}
	return users, nil
}

func (s Shop) get(ctx context.Context, bucket, key string) (Reply, error) {
	return orAbsent(s.read(ctx, func(ctx context.Context, a Attempt) (*http.Response, error) {
		return a.GetObject(ctx, bucket, key, &atoll.GetObjectParams{XAtollTimeoutMs: &a.TimeoutMs})
	}))
}

// orAbsent turns not_found into an empty reply. Any other 404 stays an error.
func orAbsent(reply Reply, err error) (Reply, error) {
	if failure, ok := errors.AsType[*Failure](err); ok && failure.Code == "not_found" {
		return Reply{}, nil
	}
	return reply, err
}

func cartOf(reply Reply, err error) (Cart, error) {
	cart := Cart{Items: map[string]int64{}, Context: reply.Header.Get("X-Atoll-Context")}
	if err == nil && len(reply.Body) > 0 {
		err = json.Unmarshal(reply.Body, &cart.Items)
	}
	return cart, err
}
