package service_test

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/service"
)

// work is what a fleet has done for its users.
type work struct {
	served      int
	wastedLoads int // of notes for which a request failed, and none was served
}

// workLog records a fleet's work, by key. It is safe for concurrent use.
type workLog struct {
	mu   sync.Mutex
	keys map[string]keyWork
}

type keyWork struct{ loads, served, failed int }

func (l *workLog) update(key string, change func(*keyWork)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys == nil {
		l.keys = map[string]keyWork{}
	}
	k := l.keys[key]
	change(&k)
	l.keys[key] = k
}

// countLoad counts the parts of a page, such as 7.1 and 7.2, under the page's key.
func (l *workLog) countLoad(key string) {
	key, _, _ = strings.Cut(key, ".")
	l.update(key, func(k *keyWork) { k.loads++ })
}

func (l *workLog) countResult(target, result string) {
	target, _, _ = strings.Cut(target, "?")
	l.update(path.Base(target), func(k *keyWork) {
		if strings.HasPrefix(result, "200 ") {
			k.served++
		} else {
			k.failed++
		}
	})
}

func (l *workLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.keys)
}

func (l *workLog) total() (w work) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.keys {
		w.served += k.served
		if k.served == 0 && k.failed > 0 {
			w.wastedLoads += k.loads
		}
	}
	return w
}

// flood sends reads at a rate per second, and returns when all have ended.
func (f *fleet) flood(rate int, length time.Duration, nextPath func() string) {
	var requests sync.WaitGroup
	interval := time.Second / time.Duration(rate)
	for range length / interval {
		target := nextPath()
		requests.Go(func() { f.send(http.MethodGet, target, nil) })
		time.Sleep(interval)
	}
	requests.Wait()
}

// If the requests that fill both limits need one statement each, they take 3s.
const (
	capacity       = 20 // statements a second
	overloadLength = 15 * time.Second
)

type overload struct {
	name        string
	connections int
	statements  int // of one request
	// prepare returns the source of the requests' paths.
	prepare func(f *fleet) (nextPath func() string)
}

var overloads = []overload{
	{"new keys", 4, 1, func(f *fleet) func() string {
		return func() string { return f.newPath("notes") }
	}},
	{"running keys", 4, 1, func(f *fleet) func() string {
		return queriesOf(append(f.placeOn("w1", 20), f.placeOn("w2", 21)...))
	}},
	{"one key", 1, 1, func(f *fleet) func() string { return queriesOf(f.placeOn("w1", 1)) }},
	{"a handler that calls new keys in turn", 4, 2, func(f *fleet) func() string {
		return func() string { return "/pages" + f.newPath("notes") + "?parts=2" }
	}},
}

// queriesOf returns a function that names each note in turn, in a request that needs the database.
func queriesOf(paths []string) func() string {
	turn := 0
	return func() string {
		turn++
		return paths[turn%len(paths)] + "?query"
	}
}

// In an overload, a service completes about as much work as at its capacity, and as with a plain limit.
func TestOverloadWastesNoWork(t *testing.T) {
	for i, x := range overloads {
		for _, times := range []int{2, 10} {
			t.Run(fmt.Sprintf("%s/%dx", x.name, times), func(t *testing.T) {
				if testing.Short() && (i > 0 || times > 2) {
					t.Skip("slow")
				}
				got, plain := x.measure(t, times, nil), x.measure(t, times, usePlainLimit)
				t.Logf("with MaxInFlight: %+v; with a plain limit: %+v", got, plain)
				atCapacity := capacity * int(overloadLength/time.Second) / x.statements
				if want := max(plain.served, atCapacity) * 9 / 10; got.served < want {
					t.Errorf("got %d served requests, want at least %d", got.served, want)
				}
				if got.wastedLoads > 0 {
					t.Errorf("got %d wasted loads, want none", got.wastedLoads)
				}
			})
		}
	}
}

func (x overload) measure(t *testing.T, times int, configure func(*service.Service)) (w work) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, true)
		f.configure = func(s *service.Service) {
			s.HealthCheck = nil // it has its own connection, which the database here lacks
			if configure != nil {
				configure(s)
			}
		}
		f.start("w1")
		f.start("w2")
		nextPath := x.prepare(f)
		f.db.pool.Store(newPool(x.connections, time.Duration(x.connections)*time.Second/capacity))
		f.work.reset()
		f.flood(times*capacity/x.statements, overloadLength, nextPath)
		time.Sleep(5 * time.Second) // the last loads end
		w = f.work.total()
		f.db.pool.Store(nil)
	})
	return w
}

// usePlainLimit replaces MaxInFlight by a limit that rejects only on arrival.
func usePlainLimit(s *service.Service) {
	slots := make(chan struct{}, s.MaxInFlight)
	s.MaxInFlight = 0
	s.OnArrival = func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				next.ServeHTTP(w, req)
			default:
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})
	}
}
