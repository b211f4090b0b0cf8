package faultapp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	// bodyBytesMax limits a response, and excerptRunesMax what is recorded of one that failed.
	bodyBytesMax    = 1 << 20
	excerptRunesMax = 200
)

var httpClient = &http.Client{
	// On a reused connection, net/http may send a request twice. This transport also ignores HTTP_PROXY.
	Transport: &http.Transport{DisableKeepAlives: true},
	// A redirect could take the user's headers off this machine.
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// response is the outcome of a request.
type response struct {
	history.Request
	body string
	// usable reports that a write was acknowledged, and that a read shows the state.
	usable bool
}

// fromService reports whether the service's own response got through. Otherwise there is none, or
// berth's router has replaced it.
func (r *response) fromService() bool {
	return r.Status != 0 && r.Status != http.StatusBadGateway && r.Status != http.StatusGatewayTimeout
}

// send makes one request, and records it.
func (a *attempt) send(t *template, k *key, via *instance) *response {
	r := &response{Request: history.Request{Experiment: a.name, Key: k.name, Via: via.name}}
	if a.failed() {
		return r
	}
	value := letters(keyLetters) // a read's headers may need a unique value too
	if t == a.workload.write {
		r.Write = int(k.writes.Add(1))
		value = k.value(r.Write)
		if a.workload.count == nil {
			r.Value = value
		}
	}
	ctx, cancel := context.WithTimeout(a.ctx, a.stepTimeout())
	defer cancel()
	request, err := t.newRequest(ctx, via.listen(), k.headers, strings.NewReplacer("{key}", k.name, "{value}", value, "{run}", a.id))
	r.Begin = a.recorder.Now()
	if err == nil {
		err = r.fetch(request)
	}
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // the URL may have a token
	}
	r.usable = r.Acknowledged()
	if r.usable {
		k.written.Store(true)
	}
	if t == a.workload.read {
		r.usable = err == nil && a.observe(r, k)
		// The control has not proved that a response can show more values than these.
		mayBeOnePage := len(r.Seen) > controlWrites && a.name != appcheck.Control
		mayNotExist := k.writes.Load() == 0
		r.Observed = r.usable && !mayBeOnePage && !mayNotExist
	}
	if err != nil {
		r.Detail = a.excerpt(err.Error())
	} else if !r.usable {
		r.Detail = a.excerpt(r.body)
	}
	a.recorder.Record(history.Event{Request: &r.Request})
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests = append(k.requests, appcheck.Request{At: a.recorder.Now(), V: r.Request})
	// The read of a key that does not exist may have any response.
	if !r.usable && k.writes.Load() > 0 {
		k.failed = append(k.failed, r.Request)
	}
	return r
}

func (r *response) fetch(request *http.Request) error {
	resp, err := httpClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	r.Status = resp.StatusCode
	body, err := io.ReadAll(io.LimitReader(resp.Body, bodyBytesMax+1))
	if len(body) > bodyBytesMax {
		return fmt.Errorf("the response has more than %d bytes", bodyBytesMax)
	}
	r.body = string(body)
	return err
}

// observe sets the state that a complete response shows, and reports whether it shows one.
func (a *attempt) observe(r *response, k *key) bool {
	isCounter := a.workload.count != nil
	switch {
	case r.Status == http.StatusNotFound && r.Write == 0:
		if isCounter {
			r.Count = new(int64)
		}
		return true
	case r.Status/100 != 2:
		return false
	case isCounter:
		r.Count = a.workload.findCount(r.body)
		return r.Count != nil
	}
	r.Seen = k.writesIn(r.body)
	switch repeats := k.repeatsIn(r.body); {
	case len(repeats) == 0, a.repeatsValues:
	case a.name == appcheck.Control:
		a.repeatsValues = true
	default:
		r.Seen = append(r.Seen, repeats...)
		slices.Sort(r.Seen)
	}
	return true
}

// excerpt returns the start of a text from the service, in one line and without secrets.
func (r *run) excerpt(text string) string {
	return fmt.Sprintf("%.*s", excerptRunesMax, strings.Join(strings.Fields(r.secrets.hide(text)), " "))
}

// retry repeats a request until its response is usable. Each write has a new value.
func (a *attempt) retry(t *template, k *key, via *instance) error {
	return a.retryUntil(a.failed, t, k, via)
}

func (a *attempt) retryUntil(stopped func() bool, t *template, k *key, via *instance) error {
	deadline := time.Now().Add(a.stepTimeout())
	for backoff := 100 * time.Millisecond; ; backoff = min(2*backoff, 2*time.Second) {
		r := a.send(t, k, via)
		if r.usable {
			return nil
		}
		if a.failed() || stopped() || !via.running() || time.Now().After(deadline) {
			return fmt.Errorf("%w: %s", errUnavailable, appcheck.Describe(&r.Request))
		}
		a.sleep(backoff)
	}
}
