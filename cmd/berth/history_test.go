package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// endlessHistory is a server that always has more events than it returns.
type endlessHistory struct {
	apiv1.UnimplementedPlacementsServer
}

func (endlessHistory) History(_ context.Context, req *apiv1.HistoryRequest) (*apiv1.HistoryResponse, error) {
	n := req.Limit
	if n == 0 {
		n = 50
	}
	return &apiv1.HistoryResponse{Events: make([]*apiv1.PlacementEvent, n), More: true, Read: &apiv1.Read{}}, nil
}

func TestHistory_SuggestsLargerLimit(t *testing.T) {
	address := serveLoopback(t, func(s *grpc.Server) { apiv1.RegisterPlacementsServer(s, endlessHistory{}) })
	for limit, want := range map[string]string{
		"0":    "older events exist: --limit 100 shows more than these 50",
		"10":   "older events exist: --limit 20 shows more than these 10",
		"600":  "older events exist: --limit 1000 shows more than these 600",
		"1000": "older events exist, but at most 1000 can be shown",
	} {
		var stderr bytes.Buffer
		a := &cli.App{In: strings.NewReader(""), Out: &bytes.Buffer{}, Err: &stderr}
		if status := run(t.Context(), a, []string{"lookup", "cart/1", "--history", "--limit", limit, "--server", address}); status != 0 {
			t.Fatalf("got exit status %d, want 0: %s", status, stderr.String())
		}
		if got := strings.TrimSpace(stderr.String()); got != want {
			t.Errorf("--limit %s: %q, want %q", limit, got, want)
		}
	}
}
