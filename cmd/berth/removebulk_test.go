package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// removeServerByKind responds to Remove after 100ms, with the outcome that the kind names.
type removeServerByKind struct {
	apiv1.UnimplementedPlacementsServer
	calls atomic.Int32
}

func (s *removeServerByKind) Remove(_ context.Context, req *apiv1.RemoveRequest) (*apiv1.RemoveResponse, error) {
	s.calls.Add(1)
	time.Sleep(100 * time.Millisecond)
	switch req.Kind {
	case "cart":
		return &apiv1.RemoveResponse{Done: true}, nil
	case "stuck":
		return &apiv1.RemoveResponse{WaitsFor: "host-1"}, nil
	}
	return nil, apiv1.Status(apiv1.Reason(req.Kind), "x", nil, 0).Err()
}

func TestBulkRemoval(t *testing.T) {
	var carts []string
	for i := range 400 { // several times the number of concurrent removals
		carts = append(carts, fmt.Sprint("cart/", i))
	}
	for _, tt := range []struct {
		name    string
		args    []string
		status  int
		reasons []string // of the first results; the others succeed
		stops   bool
	}{
		{"all removed", carts, 0, nil, false},
		{"not placed", append([]string{"NOT_PLACED/1"}, carts...), cli.ExitNotFound, []string{"NOT_PLACED"}, false},
		{"owner is stuck", []string{"stuck/1", "stuck/2", "cart/1"}, cli.ExitUnsettled, []string{"UNSETTLED", "UNSETTLED"}, false},
		{"denied", append([]string{"PERMISSION_DENIED/1"}, carts...), cli.ExitNotAllowed, []string{"PERMISSION_DENIED"}, true},
		{"unknown outcome", []string{"PERMISSION_DENIED/1", "OUTCOME_UNKNOWN/1"}, cli.ExitUnknown, []string{"PERMISSION_DENIED", "OUTCOME_UNKNOWN"}, false},
	} {
		s := &removeServerByKind{}
		register := func(g *grpc.Server) { apiv1.RegisterPlacementsServer(g, s) }
		status, out, stderr, took := timeAgainst(t, register, append([]string{"remove", "--wait", "1s", "-o", "json"}, tt.args...)...)
		if status != tt.status || took > 5*time.Second {
			t.Errorf("%s: status %d after %v, want %d: %s", tt.name, status, took, tt.status, stderr)
		}
		type name struct{ Kind, Key string }
		var doc struct {
			Results []struct {
				Done      bool
				Placement name
				Error     struct {
					Reason   string
					Metadata name
				}
			}
		}
		if err := json.Unmarshal([]byte(out), &doc); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		if n := len(doc.Results); (n < len(tt.args)) != tt.stops || tt.stops && n != int(s.calls.Load()) {
			t.Errorf("%s: %d results for %d identities and %d calls; want a result for each identity, or for each call if it stops", tt.name, n, len(tt.args), s.calls.Load())
		}
		for i, r := range doc.Results {
			id, reason := r.Placement, ""
			if i < len(tt.reasons) {
				id, reason = r.Error.Metadata, tt.reasons[i]
			}
			if id.Kind+"/"+id.Key != tt.args[i] || r.Error.Reason != reason || r.Done != (reason == "") {
				t.Errorf("%s: result %d is %+v, want %s with reason %q", tt.name, i, r, tt.args[i], reason)
			}
		}
		if strings.Count(stderr, "waiting for host-1") > 1 {
			t.Errorf("%s: stderr = %q, want the wait reported at most once", tt.name, stderr)
		}
	}
}
