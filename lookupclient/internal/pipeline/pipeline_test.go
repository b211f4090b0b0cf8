package pipeline

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/lookupclient/apiv1"
)

// The standard decoder reads what appendCall writes, whichever field of a request is set.
func TestAppendCall(t *testing.T) {
	calls := []*apiv1.Call{
		{Lookup: &apiv1.LookupRequest{Kind: "cart", Key: strings.Repeat("é", 500)}},
		{Place: &apiv1.PlaceRequest{Kind: "cart", Key: "1", Retry: &apiv1.Retry{RequestId: "r"}}},
		{AcquireLock: &apiv1.AcquireLockRequest{Name: "l"}},
		{ReleaseLock: &apiv1.ReleaseLockRequest{}},
	}
	fields := (&apiv1.LookupRequest{}).ProtoReflect().Descriptor().Fields()
	values := map[protoreflect.Kind]any{
		protoreflect.StringKind: "x", protoreflect.BoolKind: true, protoreflect.Uint64Kind: uint64(1), protoreflect.EnumKind: protoreflect.EnumNumber(2),
	}
	for i := range fields.Len() {
		r, f := &apiv1.LookupRequest{}, fields.Get(i)
		if f.Message() != nil {
			r.ProtoReflect().Mutable(f)
		} else {
			r.ProtoReflect().Set(f, protoreflect.ValueOf(values[f.Kind()]))
		}
		calls = append(calls, &apiv1.Call{Lookup: r})
	}
	for _, want := range calls {
		var request any
		want.ProtoReflect().Range(func(_ protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			request = v.Message().Interface()
			return false
		})
		want.Id, want.TimeoutMicros, want.Untraced = 1<<40, 5e6, true
		b, ok := appendCall(nil, want.Id, request, &Options{Timeout: 5 * time.Second, Untraced: true})
		var got apiv1.CallBatch
		if err := proto.Unmarshal(b, &got); !ok || err != nil || len(got.Calls) != 1 || !proto.Equal(got.Calls[0], want) {
			t.Errorf("got %v, %t, %v; want %v", &got, ok, err, want)
		}
	}
	for _, key := range []string{"\xff", strings.Repeat("x", callBytesMax)} {
		if _, ok := appendCall(nil, 1, &apiv1.LookupRequest{Key: key}, &Options{}); ok {
			t.Errorf("the key %.10q was encoded", key)
		}
	}
}

// fakeTransport is a stream whose server is the test.
type fakeTransport struct {
	grpc.ClientStream
	ctx     context.Context
	results chan *apiv1.ResultBatch
	end     chan error
}

func (*fakeTransport) Send(*apiv1.CallBatch) error { return nil }

func (f *fakeTransport) Recv() (*apiv1.ResultBatch, error) {
	select {
	case m := <-f.results:
		return m, nil
	case err := <-f.end:
		return nil, err
	case <-f.ctx.Done():
		return nil, f.ctx.Err()
	}
}

// A write counts as not started only if the server says so. Any other end hides its outcome.
func TestEndOfStream(t *testing.T) {
	for name, tt := range map[string]struct {
		result   *apiv1.ResultBatch
		end      error
		declined bool
	}{
		"status OK":          {end: io.EOF, declined: true},
		"declined":           {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: 1, Declined: true}}}, declined: true},
		"broken":             {end: status.Error(codes.Unavailable, "reset")},
		"error with reason":  {end: apiv1.Status(apiv1.ReasonInvalidArgument, "bad message", nil, 0).Err()},
		"error without code": {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: 1, Error: &apiv1.Error{}}}}},
		"wrong type":         {result: &apiv1.ResultBatch{Results: []*apiv1.CallResult{{Id: 1, Lookup: &apiv1.LookupResponse{}}}}},
		"malformed":          {result: &apiv1.ResultBatch{Settled: &apiv1.SettledResults{Ids: []uint64{1}}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeTransport{results: make(chan *apiv1.ResultBatch), end: make(chan error)}
			p := NewPool(Config{
				Open:    func(ctx context.Context, _ string) (Transport, error) { f.ctx = ctx; return f, nil },
				Observe: func(string, *apiv1.ResultBatch) {},
			})
			defer p.Close()
			start := func() *Call { return p.Start("s", &apiv1.PlaceRequest{}, Options{SlowAt: time.Now().Add(time.Second)}) }
			if start() != nil {
				t.Fatal("a call started before the stream was open")
			}
			synctest.Wait()
			c, begin := start(), time.Now()
			if c.Poll(t.Context(), &apiv1.PlaceResponse{}) || time.Since(begin) != time.Second {
				t.Errorf("%s: Poll returned after %v, want 1s and false", name, time.Since(begin))
			}
			if tt.end != nil {
				f.end <- tt.end
			} else {
				f.results <- tt.result
			}
			err := c.Wait(t.Context(), &apiv1.PlaceResponse{})
			if (err == ErrDeclined) != tt.declined || !tt.declined && !apiv1.HidesOutcome(err) {
				t.Errorf("%s: got %v; want ErrDeclined: %t, otherwise an unknown outcome", name, err, tt.declined)
			}
		})
	}
}

// The pool does not keep trying a server that lacks the service.
func TestOldServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var opened atomic.Int32
		p := NewPool(Config{Open: func(context.Context, string) (Transport, error) {
			opened.Add(1)
			return nil, status.Error(codes.Unimplemented, "unknown service")
		}})
		defer p.Close()
		for range 45 {
			if p.Start("s", &apiv1.PlaceRequest{}, Options{}) != nil {
				t.Fatal("a call started")
			}
			time.Sleep(time.Second)
		}
		if opened.Load() != 2 {
			t.Errorf("%d tries in 45 s, want 2", opened.Load())
		}
	})
}
