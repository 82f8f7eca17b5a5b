// scs with its store for redigo.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/alexedwards/scs/redisstore"
	"github.com/alexedwards/scs/v2"
	"github.com/gomodule/redigo/redis"
)

func main() {
	url := os.Getenv("REDIS_URL")
	pool := &redis.Pool{MaxIdle: 10, Dial: func() (redis.Conn, error) { return redis.DialURL(url) }}
	sessions := scs.New()
	sessions.Store = redisstore.New(pool)
	sessions.IdleTimeout = 30 * time.Minute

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
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
