package httproute_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// Every key reaches its owner: directly, through either member, and through a gateway.
func TestKeys(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	mux := http.NewServeMux()
	mux.Handle("/carts/{key...}", s.router.Forward(httproute.PathValue("cart", "key")))
	gateway := httptest.NewServer(mux)
	defer gateway.Close()
	for _, key := range []string{"42", ".", "..", "/", "a//b/../", " a, b ", "%2F", "100%", "ü\u2028世", `+?#;"\`, strings.Repeat("é", 256)} {
		first := postTo(t, s.members[0].server, "/carts/"+httproute.EscapeKey(key), nil) // places it
		p, _, _ := s.place(t, key)
		direct, err := post(t.Context(), s.router, key, nil)
		if err != nil {
			t.Fatalf("%q: %v", key, err)
		}
		responses := []response{first, direct}
		for _, server := range []*httptest.Server{s.members[0].server, s.members[1].server, gateway} {
			responses = append(responses, postTo(t, server, "/carts/"+httproute.EscapeKey(key), nil))
		}
		for i, resp := range responses {
			if resp.body != key+":" || resp.header.Get("Member") != string(p.Member) {
				t.Errorf("%q, way %d: %+v; the owner is %s", key, i, resp, p.Member)
			}
		}
	}
	if _, err := post(t.Context(), s.router, "a\r\nb", nil); !errors.Is(err, httproute.ErrInvalid) || !errors.Is(err, httproute.ErrNotHandled) {
		t.Errorf("invalid key: %v", err)
	}
}

// trackedBody is a body without GetBody.
type trackedBody struct {
	io.Reader
	closed chan struct{}
}

func (b trackedBody) Close() error { close(b.closed); return nil }

func TestRetry(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	_, _, other := s.place(t, "1")
	ports, err := freeport.Take(1)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close()
	dead, wrong := fmt.Sprint("127.0.0.1:", ports.First), other.server.Listener.Addr().String()
	// An early rejection can arrive before the body has passed the limit, and the retry then succeeds.
	rejectsLate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		other.mux.ServeHTTP(w, r)
	}))
	defer rejectsLate.Close()
	late := rejectsLate.Listener.Addr().String()
	text := strings.Repeat("0123456789", 10_000)
	for _, tt := range []struct {
		name, host string
		getBody    bool
		limit      int
		want       error
	}{
		{"no connection", dead, false, -1, nil},
		{"GetBody", wrong, true, -1, nil},
		{"retained", wrong, false, 0, nil},
		{"at the limit", late, false, len(text), nil},
		{"past the limit", late, false, len(text) - 1, httproute.ErrBodyNotReplayable},
		{"nothing retained", late, false, -1, httproute.ErrBodyNotReplayable},
		{"past the limit, no retry", "", false, 10, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			router := s.misdirect(tt.host, min(len(tt.host), 2))
			router.ReplayBytes = tt.limit
			s.handled.Store(0)
			var body io.Reader = strings.NewReader(text)
			if !tt.getBody {
				b := trackedBody{iotest.HalfReader(body), make(chan struct{})}
				defer func() { <-b.closed }()
				body = b
			}
			resp, err := post(t.Context(), router, "1", body)
			if tt.want == nil && (err != nil || resp.body != "1:"+text || s.handled.Load() != 1) {
				t.Errorf("%d bytes, %v; handled %d times", len(resp.body), err, s.handled.Load())
			}
			if tt.want != nil && (!errors.Is(err, tt.want) || !errors.Is(err, httproute.ErrNotHandled) || s.handled.Load() != 0) {
				t.Errorf("%v; handled %d times", err, s.handled.Load())
			}
		})
	}
	t.Run("gives up", func(t *testing.T) {
		config := s.cluster.Config("impatient")
		config.Attempts = 3
		router := s.misdirect(wrong, 1000)
		if router.Client, err = lookupclient.Open(config); err != nil {
			t.Fatal(err)
		}
		defer router.Client.Close()
		_, err := post(t.Context(), router, "1", nil)
		if e := new(lookupclient.ReachError); !errors.As(err, &e) || e.Attempts != 3 || !errors.Is(err, httproute.ErrNotHandled) {
			t.Error(err)
		}
	})
}

// A request whose handler started is never sent again, whatever the handler does.
func TestNoRetry(t *testing.T) {
	t.Parallel()
	var action atomic.Value
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		action.Load().(http.HandlerFunc)(w, r)
	})
	inner, _, notInner := s.place(t, "inner")
	for _, tt := range []struct {
		name   string
		action http.HandlerFunc
		status int // zero: no response
	}{
		{"forged marker", func(w http.ResponseWriter, r *http.Request) {
			_, attempt, _ := strings.Cut(r.Header.Get("Berth-Route"), "attempt=")
			w.Header().Set("Berth-Not-Handled", attempt)
			w.WriteHeader(http.StatusMisdirectedRequest)
		}, 421},
		{"nested marker", func(w http.ResponseWriter, r *http.Request) {
			_, attempt, _ := strings.Cut(r.Header.Get("Berth-Route"), "attempt=")
			r.Header.Set("Berth-Route", fmt.Sprintf("cart/inner;epoch=%d;attempt=%s", inner.Epoch, cmp.Or(attempt, "1")))
			resp := postTo(t, notInner.server, "/carts/inner", r.Header)
			maps.Copy(w.Header(), resp.header)
			w.WriteHeader(resp.status)
			fmt.Fprint(w, resp.body)
		}, 421},
		{"abort", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			action.Store(tt.action)
			s.handled.Store(0)
			p, _, other := s.place(t, "1")
			resp, err := post(t.Context(), s.router, "1", strings.NewReader("x"))
			if resp.status != tt.status || resp.header.Get("Berth-Not-Handled") != "" || (tt.status == 0) != errors.Is(err, httproute.ErrOutcomeUnknown) {
				t.Errorf("direct: %+v, %v", resp, err)
			}
			if resp := postTo(t, other.server, "/carts/1", nil); resp.status != cmp.Or(tt.status, http.StatusBadGateway) {
				t.Errorf("forwarded: %+v", resp)
			}
			if after, _, _ := s.place(t, "1"); s.handled.Load() != 2 || after.Epoch != p.Epoch {
				t.Errorf("two requests were handled %d times; the epoch went from %d to %d", s.handled.Load(), p.Epoch, after.Epoch)
			}
		})
	}
}

// The error of a body's source can look like a failure to connect, or like an owner that is gone.
func TestBodyError(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	for _, cause := range []error{&net.OpError{Op: "dial", Err: io.ErrClosedPipe}, lookupclient.ErrGone, httproute.ErrNotHandled} {
		_, err := post(t.Context(), s.router, "1", io.MultiReader(strings.NewReader("x"), iotest.ErrReader(cause)))
		if !errors.Is(err, httproute.ErrOutcomeUnknown) || errors.Is(err, httproute.ErrNotHandled) || errors.Is(err, lookupclient.ErrGone) {
			t.Errorf("%v: %v", cause, err)
		}
	}
}

// A panic ends the activation, and yields a response, so that net/http does not resend a GET.
func TestPanic(t *testing.T) {
	t.Parallel()
	ended := make(chan error, 10)
	kind := lookupclient.Kind{Deactivate: func(_ *lookupclient.Activation, d lookupclient.Deactivation) { ended <- d.Cause }}
	s := newService(t, kind, func(_ http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		if r.Method == http.MethodGet {
			panic("bug")
		}
	})
	if _, err := post(t.Context(), s.router, "1", nil); err != nil { // leaves a connection to reuse
		t.Fatal(err)
	}
	resp, err := read((&http.Client{Transport: s.router.RoundTripper(cart("1"))}).Get("http://carts/carts/1"))
	if err != nil || resp.status != http.StatusInternalServerError || s.handled.Load() != 2 {
		t.Errorf("%+v, %v; handled %d", resp, err, s.handled.Load())
	}
	if cause := <-ended; !errors.As(cause, new(*lookupclient.PanicError)) {
		t.Errorf("the activation ended with %v", cause)
	}
}

func TestForgedHeaders(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	p, owner, other := s.place(t, "1")
	epoch := fmt.Sprintf(";epoch=%d", p.Epoch)
	for _, tt := range []struct {
		to     member
		routes string // one header for each word
		status int
	}{
		{owner, "cart/1" + epoch, 200},
		{owner, "cart/1;unknown=1" + epoch, 200},
		{other, "cart/1" + epoch, 421},
		{owner, "cart/1;epoch=1", 421},
		{owner, "cart/1;epoch=18446744073709551615", 421},
		{owner, "cart/1;epoch=18446744073709551616", 400},
		{owner, "cart/1;epoch=0", 400},
		{owner, "cart/1;epoch=-1", 400},
		{owner, "cart/1", 400},
		{owner, "cart/1" + epoch + " cart/1" + epoch, 400},
		{owner, "cart/1;epoch=1,cart/1" + epoch, 400},
		{owner, epoch, 400},
		{owner, "cart/2" + epoch, 400},
		{owner, "cart/%zz" + epoch, 400},
		{owner, "cart/1;hops=-5" + epoch, 400},
		{owner, "cart/1;hops=16" + epoch, 508},
	} {
		s.handled.Store(0)
		header := http.Header{"Berth-Route": strings.Fields(tt.routes)}
		if resp := postTo(t, tt.to.server, "/carts/1", header); resp.status != tt.status || (s.handled.Load() == 1) != (tt.status == 200) {
			t.Errorf("%v: %+v, want %d; handled %d", header, resp, tt.status, s.handled.Load())
		}
	}

	req := httptest.NewRequest(http.MethodPost, "/carts/1", nil)
	req.Header = http.Header{"Berth-Route": {"forged"}}
	if resp, err := read(s.router.Do(cart("1"), req)); err != nil || resp.body != "1:" || req.Header.Get("Berth-Route") != "forged" {
		t.Errorf("Do must replace the header in a copy: %+v, %v, %v", resp, err, req.Header)
	}
	if _, err := read(s.router.Do(cart("2"), req)); !errors.Is(err, httproute.ErrInvalid) || !errors.Is(err, httproute.ErrNotHandled) {
		t.Errorf("the path of another identity: %v", err)
	}
}

// A member's address leads to a gateway, which forwards to the member's address.
func TestForwardingLoop(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	var hops atomic.Int64
	gateway := httptest.NewServer(s.router.Forward(func(*http.Request) placement.Identity {
		hops.Add(1)
		return placement.Identity{Kind: "room", Key: "1"}
	}))
	defer gateway.Close()
	s.cluster.Join(lookupclient.MemberConfig{Name: "lost", Address: gateway.Listener.Addr().String(), Kinds: map[string]lookupclient.Kind{"room": {}}})
	if resp := postTo(t, gateway, "/", nil); resp.status != http.StatusLoopDetected || hops.Load() != httproute.HopsMax {
		t.Errorf("%+v after %d hops", resp, hops.Load())
	}
}

// A handler calls its own identity.
func TestNestedLoop(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		kind    lookupclient.Kind
		want    error
		handled int64
	}{
		{lookupclient.Kind{}, httproute.ErrLoop, httproute.HopsMax},
		{lookupclient.Kind{Serial: true, QueueTimeout: 10 * time.Millisecond}, lookupclient.ErrBusy, 1},
	} {
		var router atomic.Pointer[httproute.Router]
		failed := make(chan error, 100)
		s := newService(t, tt.kind, func(_ http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
			if _, err := post(r.Context(), router.Load(), "1", nil); err != nil {
				failed <- err
			}
		})
		router.Store(s.router)
		if _, err := post(t.Context(), s.router, "1", nil); err != nil || len(failed) != 1 {
			t.Fatalf("%v; %d nested calls failed", err, len(failed))
		}
		if err := <-failed; !errors.Is(err, tt.want) || !errors.Is(err, httproute.ErrNotHandled) || s.handled.Load() != tt.handled {
			t.Errorf("%v after %d calls", err, s.handled.Load())
		}
	}
}

// A handler sees the same request on the owner and through another member.
func TestForward_KeepsRequest(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		fmt.Fprint(w, r.Host, r.RequestURI, r.Header)
	})
	for _, m := range s.members {
		m.mux.Handle("/v1/", http.StripPrefix("/v1", m.mux))
	}
	_, owner, other := s.place(t, "a/b")
	var seen []string
	for _, m := range []member{owner, other} {
		req, _ := http.NewRequest(http.MethodGet, m.server.URL+"/v1/carts/a%2Fb?x=1;y=%zz", nil)
		req.Host, req.Header = "shop.test", http.Header{"X-Forwarded-For": {"192.0.2.1"}, "Authorization": {"token"}}
		resp, err := read(m.server.Client().Do(req))
		if err != nil || resp.status != http.StatusOK {
			t.Fatal(resp, err)
		}
		seen = append(seen, resp.body)
	}
	if seen[0] != seen[1] {
		t.Errorf("on the owner: %s\nforwarded: %s", seen[0], seen[1])
	}
}

// Callers increment a counter in memory while its identity moves. Each increment counts once.
func TestMoves(t *testing.T) {
	t.Parallel()
	store := fence.NewStore[int](1)
	kind := lookupclient.Kind{Serial: true, Activate: func(_ context.Context, a *lookupclient.Activation) error {
		n, err := store.Claim("1", a.Epoch)
		a.Value = &n
		return err
	}}
	s := newService(t, kind, func(_ http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		n := a.Value.(*int)
		time.Sleep(time.Millisecond) // so that most moves find a request in flight
		*n++
		if err := store.Write("1", a.Epoch, *n); err != nil {
			t.Error(err)
		}
	})
	var acknowledged atomic.Int64
	var stop atomic.Bool
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			for !stop.Load() {
				if resp, err := post(t.Context(), s.router, "1", strings.NewReader("x")); err != nil || resp.status != http.StatusOK {
					t.Errorf("%+v, %v", resp, err)
					return
				}
				acknowledged.Add(1)
			}
		})
	}
	for i := range 10 {
		for before := acknowledged.Load(); acknowledged.Load() == before && !t.Failed(); {
			time.Sleep(time.Millisecond)
		}
		if _, err := s.router.Client.Move(t.Context(), lookupclient.MoveRequest{Identity: cart("1"), To: placement.MemberID(fmt.Sprint("m", i%2))}); err != nil {
			t.Error(err)
		}
	}
	stop.Store(true)
	callers.Wait()
	if n, err := store.Claim("1", 1<<64-1); err != nil || int64(n) != acknowledged.Load() {
		t.Errorf("stored %d, %v; acknowledged %d", n, err, acknowledged.Load())
	}
}
