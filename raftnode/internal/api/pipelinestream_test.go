package api_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// rawPipeline is a stream as a client in another language would use it.
type rawPipeline struct {
	grpc.BidiStreamingClient[apiv1.CallBatch, apiv1.ResultBatch]
	t *testing.T
}

func openRawPipeline(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) rawPipeline {
	t.Helper()
	stream, err := apiv1.NewPipelineClient(c.Dial("client", s)).Exchange(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if first, err := stream.Recv(); err != nil || len(first.Results) > 0 {
		t.Fatalf("first message: got %v, %v, want no results", first, err)
	}
	return rawPipeline{stream, t}
}

// exchange sends a batch and returns the next n results by ID.
func (p rawPipeline) exchange(batch *apiv1.CallBatch, n int) map[uint64]*apiv1.CallResult {
	p.t.Helper()
	if err := p.Send(batch); err != nil {
		p.t.Fatal(err)
	}
	results := map[uint64]*apiv1.CallResult{}
	for len(results) < n {
		m, err := p.Recv()
		if err != nil {
			p.t.Fatal(err)
		}
		for _, r := range m.Results {
			results[r.Id] = r
		}
	}
	return results
}

func callsOf(calls ...*apiv1.Call) *apiv1.CallBatch { return &apiv1.CallBatch{Calls: calls} }

func acquireCall(id uint64, wait time.Duration) *apiv1.Call {
	return &apiv1.Call{Id: id, AcquireLock: &apiv1.AcquireLockRequest{Name: "l", Holder: "h", Wait: durationpb.New(wait)}}
}

// Any server runs calls that have neither a request ID nor a timeout, as it does unary ones.
func TestPipeline_MinimalCalls(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		p := openRawPipeline(t, c, c.Others(c.Leader(nil))[0])
		got := p.exchange(callsOf(
			acquireCall(1, 0),
			&apiv1.Call{Id: 2, Lookup: &apiv1.LookupRequest{Kind: "cart", Key: "1"}},
			&apiv1.Call{Id: 3, Place: &apiv1.PlaceRequest{Kind: "no kind"}},
			&apiv1.Call{Id: 4}, // as a request of a later version appears
		), 4)
		if r := got[1].AcquireLock; !r.GetHeld() || r.Read.GetForwardedBy() == "" {
			t.Errorf("acquire: got %v, want the lock, through forwarding", got[1])
		}
		if r := got[2]; r.Error.GetReason() != string(apiv1.ReasonNotPlaced) || codes.Code(r.Code) != codes.NotFound {
			t.Errorf("lookup: got %v, want NOT_PLACED", r)
		}
		if got[3].Error.GetReason() != string(apiv1.ReasonInvalidArgument) || !got[4].Declined {
			t.Errorf("invalid call: %v; unknown call: %v, want INVALID_ARGUMENT and declined", got[3], got[4])
		}
	})
}

func TestPipeline_Cancel(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		p := openRawPipeline(t, c, c.Leader(nil))
		p.exchange(callsOf(acquireCall(1, 0)), 1)
		p.exchange(callsOf(acquireCall(2, 10*time.Second)), 0)
		time.Sleep(time.Second)
		begin := time.Now()
		got := p.exchange(&apiv1.CallBatch{Cancel: []uint64{2, 99}}, 1)
		if got[2].GetError() == nil || time.Since(begin) > 2*time.Second {
			t.Errorf("got %v after %v, want an error for call 2 within 2s", got, time.Since(begin))
		}
	})
}

func TestPipeline_ProtocolErrors(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		tooMany := callsOf()
		for id := range uint64(apiv1.BatchMax + 1) {
			tooMany.Calls = append(tooMany.Calls, &apiv1.Call{Id: id})
		}
		for name, batch := range map[string]*apiv1.CallBatch{
			"too many calls":         tooMany,
			"too many cancellations": {Cancel: make([]uint64, apiv1.BatchMax+1)},
			"an ID in use":           callsOf(acquireCall(1, time.Second), acquireCall(1, time.Second)),
		} {
			p := openRawPipeline(t, c, c.Leader(nil))
			err := p.Send(batch)
			for err == nil {
				_, err = p.Recv()
			}
			if reason, _, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonInvalidArgument {
				t.Errorf("%s: got %v, want INVALID_ARGUMENT", name, err)
			}
		}
	})
}

// A server that stops finishes the calls that it has started, declines later ones, and ends the
// stream with status OK. An idle stream does not delay it.
func TestPipeline_ServerStops(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Others(c.Leader(nil))[0]
		busy, idle := openRawPipeline(t, c, s), openRawPipeline(t, c, s)
		busy.exchange(callsOf(acquireCall(1, 0)), 1)
		busy.exchange(callsOf(acquireCall(2, time.Second)), 0)
		synctest.Wait()
		begin, stopped := time.Now(), make(chan struct{})
		go func() { s.Stop(); close(stopped) }()
		if _, err := idle.Recv(); err != io.EOF {
			t.Errorf("idle stream: got %v, want EOF", err)
		}
		synctest.Wait()
		got := busy.exchange(callsOf(acquireCall(3, 0)), 2)
		if got[2].GetError().GetReason() != string(apiv1.ReasonLockHeld) || !got[3].GetDeclined() {
			t.Errorf("results: got %v, want LOCK_HELD for call 2, and call 3 declined", got)
		}
		if _, err := busy.Recv(); err != io.EOF {
			t.Errorf("busy stream: got %v, want EOF", err)
		}
		<-stopped
		if time.Since(begin) > 2*time.Second {
			t.Errorf("stopping took %v, want at most 2s", time.Since(begin))
		}
	})
}
