package httproute_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// BenchmarkWarmCache compares a routed call with a direct one. Both use the same connection, server
// and handler; the direct call runs no berth code on either side. They alternate, so that other
// load affects both alike. It reports the ratio of the median times, and that of the first
// percentiles, which other load disturbs less.
func BenchmarkWarmCache(b *testing.B) {
	// The cheapest call that net/http can make: no headers, no deadline and no work.
	b.Run("empty", func(b *testing.B) {
		compareCalls(b, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, "ok")
		}, func(url string, do doFunc) bool {
			req, _ := http.NewRequest(http.MethodPost, url, strings.NewReader("apples"))
			resp, err := read(do(req))
			return err == nil && resp.body == "ok"
		})
	})
	// A call with a timeout, whose request and response are one small JSON object.
	b.Run("json", func(b *testing.B) {
		type item struct {
			Name  string
			Count int
		}
		compareCalls(b, func(w http.ResponseWriter, r *http.Request) {
			var x item
			_ = json.NewDecoder(r.Body).Decode(&x)
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(x)
		}, func(url string, do doFunc) bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			sent, got := item{"apples", 3}, item{}
			body, _ := json.Marshal(sent)
			req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
			req.Header.Set("Content-Type", "application/json")
			resp, err := read(do(req))
			return err == nil && json.Unmarshal([]byte(resp.body), &got) == nil && got == sent
		})
	})
}

type doFunc func(*http.Request) (*http.Response, error)

// compareCalls times call, which reports whether it succeeded, with and without routing.
func compareCalls(b *testing.B, serve http.HandlerFunc, call func(url string, do doFunc) bool) {
	s := newService(b, lookupclient.Kind{}, nil)
	_, owner, _ := s.place(b, "42")
	owner.mux.HandleFunc("/direct/{key}", serve)
	owner.mux.Handle("/routed/{key}", owner.router.Handler(httproute.PathValue("cart", "key"),
		func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { serve(w, r) }))
	client := owner.server.Client()
	router := &httproute.Router{Client: s.router.Client, Transport: client.Transport}
	routed := func(req *http.Request) (*http.Response, error) { return router.Do(cart("42"), req) }

	measure := func(url string, do doFunc) time.Duration {
		begin := time.Now()
		if !call(url, do) {
			b.Fatal("the call failed:", url)
		}
		return time.Since(begin)
	}
	directURL, routedURL := owner.server.URL+"/direct/42", owner.server.URL+"/routed/42"
	var directTimes, routedTimes []time.Duration
	for b.Loop() {
		directTimes = append(directTimes, measure(directURL, client.Do))
		routedTimes = append(routedTimes, measure(routedURL, routed))
	}
	slices.Sort(directTimes)
	slices.Sort(routedTimes)
	median, fast := len(directTimes)/2, len(directTimes)/100
	b.ReportMetric(float64(directTimes[median]), "direct-ns/call")
	b.ReportMetric(float64(routedTimes[median]), "routed-ns/call")
	b.ReportMetric(float64(routedTimes[median])/float64(directTimes[median]), "routed/direct")
	b.ReportMetric(float64(routedTimes[fast])/float64(directTimes[fast]), "p1-routed/direct")
}
