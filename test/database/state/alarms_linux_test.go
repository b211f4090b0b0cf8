package state

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
)

// fakeAlarm is the alarm of one key, as the agent and the cluster keep it. Its times are Unix
// milliseconds, and zero is none.
type fakeAlarm struct {
	mu      sync.Mutex
	at      int64
	calls   map[*int64]bool // for each running hook, the earliest time that was set since it began
	sets    int             // including those that have failed
	lastSet alarmRequest
	fault   http.HandlerFunc // if not nil, it responds to each set
}

type alarmRequest struct {
	Kind, Key, Epoch string
	At               int64
}

// fakeAlarms has the alarm for each kind. Each row has its own kind, and one key with deadlines.
var fakeAlarms sync.Map

// alarmURL returns the value of $BERTH_ALARM_URL. The server lasts as long as the tests.
var alarmURL = sync.OnceValue(func() string {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /secret", func(w http.ResponseWriter, req *http.Request) {
		var set alarmRequest
		err := json.NewDecoder(req.Body).Decode(&set)
		_, epochErr := strconv.ParseUint(set.Epoch, 10, 64)
		alarm, isKnown := fakeAlarms.Load(set.Kind)
		if err != nil || epochErr != nil || !isKnown {
			http.Error(w, "invalid body", http.StatusBadRequest)
		} else if fault := alarm.(*fakeAlarm).set(set); fault != nil {
			fault(w, req)
		} else {
			w.WriteHeader(http.StatusNoContent)
		}
	})
	return httptest.NewServer(mux).URL + "/secret"
})

func newFakeAlarm(kind string) *fakeAlarm {
	a := &fakeAlarm{calls: map[*int64]bool{}}
	fakeAlarms.Store(kind, a)
	return a
}

// set only moves the alarm earlier.
func (a *fakeAlarm) set(r alarmRequest) (fault http.HandlerFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sets++
	if a.fault != nil {
		return a.fault
	}
	a.lastSet, a.at = r, earlier(a.at, r.At)
	for since := range a.calls {
		*since = earlier(*since, r.At)
	}
	return nil
}

// beginCall returns the function that applies the response of a hook which has succeeded.
func (a *fakeAlarm) beginCall() (succeed func(next int64)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	since := new(int64)
	a.calls[since] = true
	return func(next int64) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.at = earlier(next, *since)
	}
}

func (a *fakeAlarm) failWith(fault http.HandlerFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fault = fault
}

func (a *fakeAlarm) state() (at int64, sets int, lastSet alarmRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.at, a.sets, a.lastSet
}

func earlier(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// The faults of the agent.

func noLeader(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "no leader", http.StatusServiceUnavailable)
}

func breaksConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
