// scs. install.py writes the recipe to sessions.go.
package main

import (
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/redis/go-redis/v9"
)

func main() {
	sessions, err := newSessions()
	if err != nil {
		log.Fatal(err)
	}
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	otherServer := redis.NewClient(options)

	route := func(path string, needsUser bool, handle func(http.ResponseWriter, *http.Request) error) {
		http.Handle(path, sessions.LoadAndSave(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if needsUser && !sessions.Exists(r.Context(), "user") {
				w.WriteHeader(http.StatusUnauthorized)
			} else if err := handle(w, r); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})))
	}
	route("/form", false, func(_ http.ResponseWriter, r *http.Request) error {
		sessions.Put(r.Context(), "note", "none")
		return nil
	})
	route("/login", false, func(_ http.ResponseWriter, r *http.Request) error {
		if err := sessions.RenewToken(r.Context()); err != nil {
			return err
		}
		sessions.Put(r.Context(), "user", r.FormValue("user"))
		return nil
	})
	route("/me", true, func(w http.ResponseWriter, r *http.Request) error {
		_, err := fmt.Fprint(w, sessions.GetString(r.Context(), "user"), " ", sessions.GetString(r.Context(), "note"))
		return err
	})
	route("/note", true, func(_ http.ResponseWriter, r *http.Request) error {
		sessions.Put(r.Context(), "note", r.FormValue("text"))
		return nil
	})
	route("/logout", true, func(_ http.ResponseWriter, r *http.Request) error {
		return sessions.Destroy(r.Context())
	})
	route("/work", true, func(_ http.ResponseWriter, r *http.Request) error {
		return errors.Join(otherServer.Set(r.Context(), "price", 5, 0).Err(), otherServer.RPush(r.Context(), "jobs", "mail").Err())
	})
	route("/clear", true, func(_ http.ResponseWriter, r *http.Request) error {
		return otherServer.FlushDB(r.Context()).Err()
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
