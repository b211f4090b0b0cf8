package workload

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient/apiv1"
)

// oneMember is a fake cluster that places everything on one member: the target of the last move
// that it allowed.
type oneMember struct {
	apiv1.PlacementsClient
	at      atomic.Pointer[string]
	mayMove atomic.Bool
}

func (p *oneMember) answer() *apiv1.Placement {
	return &apiv1.Placement{Member: *p.at.Load(), Incarnation: 1, Epoch: 7}
}

func (p *oneMember) Place(context.Context, *apiv1.PlaceRequest, ...grpc.CallOption) (*apiv1.PlaceResponse, error) {
	return &apiv1.PlaceResponse{Placement: p.answer()}, nil
}

func (p *oneMember) Move(_ context.Context, r *apiv1.MoveRequest, _ ...grpc.CallOption) (*apiv1.MoveResponse, error) {
	if p.mayMove.Load() {
		p.at.Store(&r.To)
	} else {
		time.Sleep(r.Wait.AsDuration())
	}
	return &apiv1.MoveResponse{Done: p.mayMove.Load(), Placement: p.answer()}, nil
}

func TestKept_NeedsEveryPinnedIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := history.NewRecorder(io.Discard, func() int64 { return 0 })
		w := NewClients(ClientsConfig{Count: 1, Members: []string{"m1", "m2"}, Kind: "room", Identities: 1, Every: time.Second, Recorder: r})
		ctx, cancel := context.WithCancel(t.Context())
		fakes := map[string]*oneMember{}
		for i, m := range w.config.Members {
			fakes[m] = &oneMember{}
			fakes[m].at.Store(&w.config.Members[0])
			a := &worker{Clients: w, Caller: &Caller{Name: "k-" + m, API: fakes[m], Journal: w.journal, Random: w.random(i), Patient: true}}
			go a.keepPinned(ctx, m)
		}
		time.Sleep(10 * time.Second)
		if w.Kept() {
			t.Error("Kept with the identity of m2 on m1 = true, want false")
		}
		fakes["m2"].mayMove.Store(true)
		time.Sleep(10 * time.Second)
		if !w.Kept() {
			t.Error("Kept = false, want true")
		}
		cancel()
		time.Sleep(10 * time.Second)
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
}
