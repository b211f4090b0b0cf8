package runner

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient/apiv1"
)

// leaving reports an identity as unsettled for a given number of lookups.
type leaving struct {
	apiv1.UnimplementedPlacementsServer
	left atomic.Int64
}

func (l *leaving) BatchLookup(_ context.Context, r *apiv1.BatchLookupRequest) (*apiv1.BatchLookupResponse, error) {
	reason := apiv1.ReasonNotPlaced
	if l.left.Add(-1) >= 0 {
		reason = apiv1.ReasonUnsettled
	}
	resp := &apiv1.BatchLookupResponse{Read: &apiv1.Read{}}
	for range r.Identities {
		resp.Results = append(resp.Results, &apiv1.LookupResult{Error: &apiv1.Error{Reason: string(reason)}})
	}
	return resp, nil
}

// At the end every identity must become settled or absent. The error names one that does not.
func TestAwaitSettled_NamesStuckIdentity(t *testing.T) {
	api := &leaving{}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	serving := grpc.NewServer()
	apiv1.RegisterPlacementsServer(serving, api)
	go func() { _ = serving.Serve(l) }()
	defer serving.Stop()
	site := procs.OpenMachine()
	defer site.Close()
	s := &server{worker: &worker{Process: &procs.Process{Config: procs.Config{Name: "s1", Site: site}}}, grpc: l.Addr().String()}
	r := &run{rec: history.NewRecorder(io.Discard, func() int64 { return 0 })}
	r.cluster = &cluster{hosts: &hosts{machine: site}, config: &Config{Note: t.Logf}, rec: r.rec}
	for times, stuck := range map[int64]bool{0: false, 4: false, 1e9: true} {
		api.left.Store(times)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		unsettled, err := r.readAll(ctx, s, []string{"g1-7"})
		if err == nil {
			err = r.awaitSettled(ctx, s, unsettled)
		}
		cancel()
		if (err != nil) != stuck || stuck && !strings.Contains(err.Error(), "g1-7") {
			t.Errorf("unsettled for %d lookups: got %v, want an error that names g1-7: %t", times, err, stuck)
		}
	}
}

// After recovery every lock must change owner, not just one lock many times, and members must
// activate identities by themselves.
func TestMissingProgress_NamesStuckLock(t *testing.T) {
	rec := history.NewRecorder(io.Discard, func() int64 { return 0 })
	path := filepath.Join(t.TempDir(), "resource")
	resource, err := workload.ListenResource(path, rec, false)
	must.Succeed(t, err)
	defer func() { _ = resource.Close() }()
	r := &run{config: &Config{Lockers: 2}, resource: resource, clients: workload.NewClients(workload.ClientsConfig{Recorder: rec})}
	writer := workload.NewWriter(path)
	defer func() { _ = writer.Close() }()
	token := uint64(0)
	writes := func(name string, times int) {
		for range times {
			token++
			if accepted, err := writer.Write(name, "l1", token); err != nil || !accepted {
				t.Fatalf("Write with token %d = %t, %v; want it accepted", token, accepted, err)
			}
		}
	}
	for _, name := range lockNames {
		writes(name, minHandovers)
	}
	before := r.handovers()
	for _, name := range lockNames[1:] {
		writes(name, 3*minHandovers)
	}
	pending := fmt.Sprint(r.missingProgress(before))
	if !strings.Contains(pending, lockNames[0]) || strings.Contains(pending, lockNames[1]) || !strings.Contains(pending, "by themselves") {
		t.Errorf("missingProgress = %s, want only the first lock and the on-demand activations", pending)
	}
	writes(lockNames[0], minHandovers)
	writes(workload.OnDemandIdentities(onDemandKind)[1].String(), 1)
	if pending := r.missingProgress(before); len(pending) > 0 {
		t.Errorf("missingProgress = %s, want nothing", pending)
	}
}
