package httproute_test

import (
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
	serve := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "ok")
	}
	s := newService(b, lookupclient.Kind{}, nil)
	_, owner, _ := s.place(b, "42")
	owner.mux.HandleFunc("/direct/{key}", serve)
	owner.mux.Handle("/routed/{key}", owner.router.Handler(httproute.PathValue("cart", "key"),
		func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { serve(w, r) }))
	client := owner.server.Client()
	router := &httproute.Router{Client: s.router.Client, Transport: client.Transport}
	routed := func(req *http.Request) (*http.Response, error) { return router.Do(cart("42"), req) }

	measure := func(url string, do func(*http.Request) (*http.Response, error)) time.Duration {
		begin := time.Now()
		req, _ := http.NewRequest(http.MethodPost, url, strings.NewReader("apples"))
		if resp, err := read(do(req)); err != nil || resp.body != "ok" {
			b.Fatal(resp, err)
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
