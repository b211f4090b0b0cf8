package state

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// cartLifetime is how long after its last change a cart of the manual's services expires.
const cartLifetime = 500 * time.Millisecond

// ledger has the changes that a service has acknowledged. Each adds an item, and stores a deadline.
type ledger struct {
	mu           sync.Mutex
	sent         map[string]time.Time // for each item
	acknowledged []string
	lastSeen     map[string]time.Time // for each item, when the last request was sent that found it in its cart
}

// release is a line of released.jsonl: the items that a call of onDeadline has got.
type release struct {
	Items []string
	Time  float64 // in Unix milliseconds
}

var shopClient = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// request returns the body of a response with status 200.
func request(method, url, body string) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "text/plain")
	resp, err := shopClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return string(text), err
}

// shop adds up to four items to a new cart, each at about the time at which the cart expires. It then
// leaves the cart alone, because another request would set a lost alarm again.
func (l *ledger) shop(addresses []string, key string) {
	for i := range 1 + rand.N(4) {
		if i > 0 {
			time.Sleep(cartLifetime - 100*time.Millisecond + rand.N(300*time.Millisecond))
		}
		item := fmt.Sprint(key, "-", i)
		l.mu.Lock()
		l.sent[item] = time.Now()
		l.mu.Unlock()
		body, err := request("POST", "http://"+addresses[rand.N(len(addresses))]+"/carts/"+key, item)
		var cart struct{ Items []string }
		if err == nil && json.Unmarshal([]byte(body), &cart) == nil {
			l.mu.Lock()
			for _, seen := range cart.Items {
				l.lastSeen[seen] = l.sent[item]
			}
			l.acknowledged = append(l.acknowledged, item)
			l.mu.Unlock()
		}
	}
}

func (l *ledger) countAcknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acknowledged)
}

// check compares the ledger with the calls of onDeadline, once all carts have expired.
func (l *ledger) check(t *testing.T, released string) {
	calls := map[string]int{} // for each item
	var repeated int
	var delays []time.Duration
	for line := range strings.Lines(released) {
		var r release
		if err := json.Unmarshal([]byte(line), &r); err != nil || len(r.Items) == 0 {
			t.Fatalf("got the call %s and %v, want one for a cart with items", line, err)
		}
		last := r.Items[len(r.Items)-1]
		// The service has read its clock after the request was sent, and drops fractions of a millisecond.
		earliest := l.sent[last].Add(cartLifetime).Truncate(time.Millisecond)
		delay := time.UnixMilli(int64(r.Time)).Sub(earliest)
		if delay < 0 {
			t.Errorf("the cart with %q has expired %v early", r.Items, -delay)
		}
		if calls[last] > 0 {
			repeated++
		}
		for _, item := range r.Items {
			calls[item]++
			if l.lastSeen[item].After(time.UnixMilli(int64(r.Time) + 1)) {
				t.Errorf("the cart still had %s after its stock was released", item)
			}
		}
		delays = append(delays, delay)
	}

	undone := slices.DeleteFunc(slices.Clone(l.acknowledged), func(item string) bool { return calls[item] > 0 })
	if len(undone) > 0 {
		t.Fatalf("%d acknowledged items are gone, but no call of onDeadline has seen them: %q", len(undone), undone)
	}
	t.Logf("%d of %d changes acknowledged; %d calls, of which %d repeated; at most %v late",
		len(l.acknowledged), len(l.sent), len(delays), repeated, slices.Max(delays))
}
