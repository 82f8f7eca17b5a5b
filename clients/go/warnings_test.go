package atoll

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestStuckFeedOrWatchSaysWhyOnce(t *testing.T) {
	for operation, run := range map[string]func(*Bucket) error{
		"feed":  func(b *Bucket) error { return errOf(collect(b.Feed(t.Context(), ""))) },
		"watch": func(b *Bucket) error { return errOf(collect(b.Watch(t.Context(), "secret"))) },
	} {
		endpoints := serve(t, func(number int32, w http.ResponseWriter, _ *http.Request) {
			switch {
			case number == 1:
				io.WriteString(w, `{"changes":[],"cursor":"c","more":true}`)
			case number <= 1+2*maxAttempts:
				w.WriteHeader(http.StatusBadGateway)
			default:
				refuse(w, http.StatusForbidden, ErrForbidden)
			}
		})
		var log strings.Builder
		client := connect(t, Config{Endpoints: endpoints, APIKey: "secret", Logger: slog.New(slog.NewTextHandler(&log, nil))})
		fails(t, run(client.Bucket("b")), ErrForbidden, NotApplied)
		want := `level=WARN msg="an Atoll ` + operation + ` is retrying" bucket=b error="atoll: http_502`
		if got := log.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 || strings.Contains(got, "secret") {
			t.Fatalf("got %q, want one line with %q", got, want)
		}
	}
}

func TestWarningRepeatsAfterItsIntervalOrForAnotherCause(t *testing.T) {
	var warnings retryWarnings
	start := time.Now()
	cause := retryCause{"feed", "b", ErrTimeout}
	equal(t, warnings.isDue(cause, start), true)
	equal(t, warnings.isDue(retryCause{"feed", "b", ErrUnreachable}, start), true)
	equal(t, warnings.isDue(cause, start.Add(warningInterval-1)), false)
	equal(t, warnings.isDue(cause, start.Add(warningInterval)), true)
	equal(t, len(warnings.quietUntil), 1)
}

func TestPrintingShowsNoAPIKey(t *testing.T) {
	config := Config{Endpoints: []string{refusingEndpoint(t)}, APIKey: "secret"}
	client := connect(t, config)
	type named struct{ Atoll Config }
	type embedded struct{ Config }
	type unexported struct {
		config *Config
		client *Client
	}
	var printed strings.Builder
	for _, value := range []any{
		config, &config, named{config}, &named{config}, embedded{config}, []Config{config}, map[string]any{"atoll": named{config}},
		client, client.Bucket("b"), unexported{&config, client},
	} {
		for _, verb := range []string{"%v", "%+v", "%#v"} {
			fmt.Fprintf(&printed, verb, value)
		}
		slog.New(slog.NewTextHandler(&printed, nil)).Info("", "value", value)
		slog.New(slog.NewJSONHandler(&printed, nil)).Info("", "value", value)
		printed.Write(must(json.Marshal(value))(t))
	}
	for _, value := range []any{config, named{config}, client, unexported{client: client}} {
		for _, verb := range []string{"%s", "%q", "%d"} {
			fmt.Fprintf(&printed, verb, value)
		}
	}
	printed.Write(must(xml.Marshal(named{config}))(t))
	equal(t, strings.Contains(printed.String(), "secret"), false)
	equal(t, strings.Contains(fmt.Sprint(config), config.Endpoints[0]), true)
	equal(t, strings.Contains(string(must(json.Marshal(named{config}))(t)), config.Endpoints[0]), true)
}

func TestConfigIsReadFromJSON(t *testing.T) {
	var config Config
	check(t, json.Unmarshal([]byte(`{"APIKey": "secret"}`), &config))
	equal(t, config.APIKey, "secret")
}
