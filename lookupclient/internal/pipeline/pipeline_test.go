package pipeline

import (
	"context"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
)

// fakeServer is a stream whose server is the test.
type fakeServer struct {
	grpc.ClientStream
	t       *testing.T
	pool    *Pool
	ctx     context.Context
	sent    chan *apiv1.CallBatch // Send blocks until the test receives
	results chan *apiv1.ResultBatch
	end     chan error
	used    atomic.Bool
}

func (f *fakeServer) Send(m *apiv1.CallBatch) error {
	if !f.used.Swap(true) {
		return nil // the first caller is alone and sends by itself, so it must not block
	}
	select {
	case f.sent <- m:
	case <-f.ctx.Done():
	}
	return nil
}

func (f *fakeServer) Recv() (*apiv1.ResultBatch, error) {
	select {
	case m := <-f.results:
		return m, nil
	case err := <-f.end:
		return nil, err
	case <-f.ctx.Done():
		return nil, f.ctx.Err()
	}
}

// withServer runs test with a pool that has an open stream.
func withServer(t *testing.T, acceptsGroups bool, test func(*testing.T, *fakeServer)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{t: t, sent: make(chan *apiv1.CallBatch), results: make(chan *apiv1.ResultBatch), end: make(chan error)}
		f.pool = NewPool(Config{
			Open: func(ctx context.Context, _ string) (Transport, *apiv1.ResultBatch, error) {
				f.ctx = ctx
				return f, &apiv1.ResultBatch{AcceptsGroups: acceptsGroups}, nil
			},
			Observe: func(string, *apiv1.ResultBatch) {},
		})
		defer f.pool.Close()
		if f.start(t.Context(), place("")) != nil {
			t.Fatal("a call started before the stream was open")
		}
		synctest.Wait()
		test(t, f)
	})
}

func place(key string) *apiv1.PlaceRequest {
	return &apiv1.PlaceRequest{Kind: "cart", Key: key, Retry: &apiv1.Retry{}}
}

func (f *fakeServer) start(ctx context.Context, request any) *Call {
	return f.pool.Start(ctx, "s", request, Options{Timeout: time.Minute, SlowAt: time.Now().Add(time.Second)})
}

// occupy makes the sender block, so that the next calls share a message.
func (f *fakeServer) occupy() {
	f.start(f.t.Context(), &apiv1.LookupRequest{})
	f.start(f.t.Context(), &apiv1.LookupRequest{})
	synctest.Wait()
}

// startGroup starts n Place calls, and returns them with their message.
func (f *fakeServer) startGroup(ctx context.Context, n int) (calls []*Call, m *apiv1.CallBatch) {
	f.occupy()
	for i := range n {
		calls = append(calls, f.start(ctx, place(strconv.Itoa(i))))
	}
	<-f.sent
	return calls, <-f.sent
}

func settled(ids ...uint64) *apiv1.ResultBatch {
	return &apiv1.ResultBatch{Settled: &apiv1.SettledResults{
		Ids: ids, Epochs: ids, TemplateIndexes: make([]uint32, len(ids)), Created: make([]bool, len(ids)), Templates: []*apiv1.Placement{{Member: "m"}},
	}}
}

// A server that does not accept groups gets the same calls one by one.
func TestGroup_Negotiation(t *testing.T) {
	for _, accepts := range []bool{true, false} {
		withServer(t, accepts, func(t *testing.T, f *fakeServer) {
			calls, m := f.startGroup(t.Context(), 3)
			got := m.Calls
			if accepts != (len(m.Groups) == 1) || accepts != (len(got) == 0) {
				t.Fatalf("accepts groups: %t; got %v", accepts, m)
			}
			if accepts {
				g, _ := callgroup.Open(m.Groups[0])
				got = []*apiv1.Call{g.Call(0), g.Call(1), g.Call(2)}
			}
			for i, c := range calls {
				want := c.request.(*apiv1.PlaceRequest)
				if r := got[i].Place; r.Key != want.Key || r.Retry.RequestId != want.Retry.RequestId || r.Retry.RequestId == "" {
					t.Errorf("got %v, want %v", r, want)
				}
				f.results <- settled(got[i].Id)
				if resp := (&apiv1.PlaceResponse{}); !c.Poll(resp) || resp.Placement.Key != want.Key {
					t.Errorf("got %v, want the placement of %s", resp, want.Key)
				}
			}
		})
	}
}

// Each call of a group ends with its own result, and a broken stream fails only the rest.
func TestGroup_PartialResults(t *testing.T) {
	withServer(t, true, func(t *testing.T, f *fakeServer) {
		calls, _ := f.startGroup(t.Context(), 5)
		m := settled(calls[3].id, calls[1].id, calls[1].id, calls[4].id+1, 1<<40) // the last three are no calls in flight
		m.Results = []*apiv1.CallResult{{Id: calls[2].id, Error: &apiv1.Error{Reason: string(apiv1.ReasonIdentityBlocked)}}}
		f.results <- m
		begin := time.Now()
		for _, i := range []int{1, 3} {
			resp := &apiv1.PlaceResponse{}
			if !calls[i].Poll(resp) || resp.Placement.Epoch != calls[i].id || resp.Placement.Key != strconv.Itoa(i) || time.Since(begin) > 0 {
				t.Errorf("call %d: got %v after %v, want its result immediately", i, resp, time.Since(begin))
			}
		}
		f.start(t.Context(), place("blocks the sender"))
		synctest.Wait()
		unsent := f.start(t.Context(), place("unsent"))
		f.end <- status.Error(codes.Unavailable, "reset")
		if reason, _, _ := apiv1.ReasonOf(calls[2].Wait(t.Context(), &apiv1.PlaceResponse{})); reason != apiv1.ReasonIdentityBlocked {
			t.Errorf("call 2: got %q, want IDENTITY_BLOCKED", reason)
		}
		for _, i := range []int{0, 4} {
			if err := calls[i].Wait(t.Context(), &apiv1.PlaceResponse{}); err == ErrDeclined || !apiv1.HidesOutcome(err) {
				t.Errorf("call %d: got %v, want an unknown outcome", i, err)
			}
		}
		if err := unsent.Wait(t.Context(), &apiv1.PlaceResponse{}); err != ErrDeclined {
			t.Errorf("a call that was not sent: got %v, want ErrDeclined", err)
		}
	})
}

// A call notices its cancellation immediately, or on a crowded stream within pollInterval. The server
// is asked to cancel only that call.
func TestGroup_Cancel(t *testing.T) {
	for others, within := range map[int]time.Duration{2: 0, crowd: pollInterval} {
		withServer(t, true, func(t *testing.T, f *fakeServer) {
			calls, _ := f.startGroup(t.Context(), others)
			ctx, cancel := context.WithCancel(t.Context())
			c := f.start(ctx, place("canceled"))
			<-f.sent
			const after = 21 * time.Millisecond
			time.AfterFunc(after, cancel)
			begin, resp := time.Now(), &apiv1.PlaceResponse{}
			if c.Poll(resp) || status.Code(c.Wait(ctx, resp)) != codes.Canceled || time.Since(begin) < after || time.Since(begin) > after+within {
				t.Errorf("%d other calls: returned after %v, want CANCELED within %v of %v", others, time.Since(begin), within, after)
			}
			if m := <-f.sent; !slices.Equal(m.Cancel, []uint64{c.id}) {
				t.Errorf("got %v, want the cancellation of %d", m, c.id)
			}
			if last := calls[others-1]; last.Poll(resp) || time.Since(begin) != time.Second {
				t.Errorf("another call returned after %v, want it to wait until it is slow", time.Since(begin))
			}
		})
	}
}

// An extended call waits until its new time, its result or its cancellation.
func TestCall_Extend(t *testing.T) {
	for _, others := range []int{1, crowd} {
		withServer(t, true, func(t *testing.T, f *fakeServer) {
			ctx, cancel := context.WithCancel(t.Context())
			calls, _ := f.startGroup(ctx, others+2)
			succeeds, isCanceled := calls[others], calls[others+1]
			resp := &apiv1.PlaceResponse{}
			extend := func(c *Call, want bool, wantAfter time.Duration) {
				t.Helper()
				begin := time.Now()
				if !c.Extend(begin.Add(time.Second)) {
					t.Fatal("a call in flight was not extended")
				}
				got := c.Poll(resp)
				if late := time.Since(begin) - wantAfter; got != want || late < 0 || late > pollInterval {
					t.Errorf("got %t after %v, want %t after %v", got, time.Since(begin), want, wantAfter)
				}
			}
			for _, c := range calls {
				c.Poll(resp)
			}
			extend(succeeds, false, time.Second)

			const after = 21 * time.Millisecond
			time.AfterFunc(after, func() { f.results <- settled(calls[0].id, succeeds.id) })
			extend(succeeds, true, after)
			if n := succeeds.stream.waking.Load(); n != 0 {
				t.Errorf("the next batch waits for %d callers, want none", n)
			}
			if calls[0].Extend(time.Now()) || calls[0].Wait(ctx, resp) != nil {
				t.Error("a result that arrived after Poll was not left to Wait")
			}

			time.AfterFunc(after, cancel)
			extend(isCanceled, false, after)
			if isCanceled.Extend(time.Now()) {
				t.Error("a canceled call was extended")
			}
		})
	}
}

// On a crowded stream, a batch waits for the callers that have just got their results, but not for
// long if one of them does not run.
func TestGroup_Gather(t *testing.T) {
	for _, allRun := range []bool{true, false} {
		withServer(t, true, func(t *testing.T, f *fakeServer) {
			calls, _ := f.startGroup(t.Context(), crowd+2)
			woken := calls[crowd:]
			f.results <- settled(woken[0].id, woken[1].id)
			begin, wantCalls, wantAfter := time.Now(), 1, pollInterval
			woken[0].Poll(&apiv1.PlaceResponse{})
			f.start(t.Context(), place("a"))
			synctest.Wait()
			if allRun {
				f.start(t.Context(), place("b"))
				woken[1].Poll(&apiv1.PlaceResponse{})
				wantCalls, wantAfter = 2, 0
			}
			if got := len((<-f.sent).Groups[0].NameLengths); got != wantCalls || time.Since(begin) != wantAfter {
				t.Errorf("got %d calls after %v, want %d after %v", got, time.Since(begin), wantCalls, wantAfter)
			}
		})
	}
}

func TestGroup_Split(t *testing.T) {
	withServer(t, true, func(t *testing.T, f *fakeServer) {
		_, first := f.startGroup(t.Context(), apiv1.BatchMax+1)
		if a, b := len(first.Groups[0].NameLengths), len((<-f.sent).Groups[0].NameLengths); a != apiv1.BatchMax || b != 1 {
			t.Errorf("got groups of %d and %d calls, want %d and 1", a, b, apiv1.BatchMax)
		}
	})
}

// A write counts as not started only if the server says so. Any other end hides its outcome.
func TestEndOfStream(t *testing.T) {
	const id = callgroup.Span
	for name, tt := range map[string]struct {
		result   *apiv1.ResultBatch
		end      error
		declined bool
	}{
		"status OK":          {end: io.EOF, declined: true},
		"declined":           {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: id, Declined: true}}}, declined: true},
		"broken":             {end: status.Error(codes.Unavailable, "reset")},
		"error with reason":  {end: apiv1.Status(apiv1.ReasonInvalidArgument, "bad message", nil, 0).Err()},
		"error without code": {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: id, Error: &apiv1.Error{}}}}},
		"wrong type":         {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: id, Lookup: &apiv1.LookupResponse{}}}}},
		"wrong list":         {result: &apiv1.ResultBatch{Released: []uint64{id}}},
		"malformed settled":  {result: &apiv1.ResultBatch{Settled: &apiv1.SettledResults{Ids: []uint64{id}}}},
		"malformed granted":  {result: &apiv1.ResultBatch{Granted: &apiv1.GrantedResults{Ids: []uint64{id}}}},
	} {
		withServer(t, true, func(t *testing.T, f *fakeServer) {
			c, begin := f.start(t.Context(), place("1")), time.Now()
			if c.Poll(&apiv1.PlaceResponse{}) || time.Since(begin) != time.Second {
				t.Errorf("%s: Poll returned after %v, want 1s", name, time.Since(begin))
			}
			if tt.end != nil {
				f.end <- tt.end
			} else {
				f.results <- tt.result
			}
			err := c.Wait(t.Context(), &apiv1.PlaceResponse{})
			if (err == ErrDeclined) != tt.declined || !tt.declined && !apiv1.HidesOutcome(err) {
				t.Errorf("%s: got %v, want declined: %t, and otherwise an unknown outcome", name, err, tt.declined)
			}
		})
	}
}

// The pool does not open a stream for each call while a server fails.
func TestPool_WaitsBeforeReopening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var opened atomic.Int32
		p := NewPool(Config{Open: func(context.Context, string) (Transport, *apiv1.ResultBatch, error) {
			opened.Add(1)
			return nil, nil, status.Error(codes.Unavailable, "no connection")
		}})
		defer p.Close()
		for range 15 {
			if p.Start(t.Context(), "s", place("1"), Options{}) != nil {
				t.Fatal("a call started")
			}
			time.Sleep(reopenDelay / 10)
		}
		if opened.Load() != 2 {
			t.Errorf("%d tries in one and a half delays, want 2", opened.Load())
		}
	})
}

// A canceled write may be retried and applied while its first attempt is still unsent. If a later call
// raised that attempt's known index, the server could apply it again after it has dropped the result.
func TestGroup_CanceledCallKeepsItsKnownIndex(t *testing.T) {
	withServer(t, false, func(t *testing.T, f *fakeServer) {
		f.occupy()
		first, later := place("first"), place("later")
		first.Retry.KnownIndex, later.Retry.KnownIndex = 10, 90_000
		ctx, cancel := context.WithCancel(t.Context())
		c := f.start(ctx, first)
		cancel()
		if err := c.Wait(ctx, &apiv1.PlaceResponse{}); status.Code(err) != codes.Canceled {
			t.Fatalf("got %v, want Canceled", err)
		}
		f.start(t.Context(), later)
		<-f.sent
		var got []uint64
		for _, call := range (<-f.sent).Calls {
			got = append(got, call.Place.Retry.KnownIndex)
		}
		if want := []uint64{10, 10}; !slices.Equal(got, want) {
			t.Errorf("got known indexes %v, want %v", got, want)
		}
	})
}
