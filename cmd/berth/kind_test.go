package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// kindFile writes a file for berth kind apply, and returns its path. Each kind is in YAML's flow style.
func kindFile(t *testing.T, kinds ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kinds.yaml")
	if err := os.WriteFile(path, []byte("kinds:\n- "+strings.Join(kinds, "\n- ")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestKind_WarnsOfUnmetRequire(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("web-1", lookupclient.Kind{}, map[string]string{"zone": "a"})
		defer stop()
		const warning = "warning: no member that hosts cart has the labels zone=A"
		for _, command := range []string{
			"kind apply --dry-run " + kindFile(t, "{name: cart, require: {zone: A}}"),
			"kind apply " + kindFile(t, "{name: cart, require: {zone: A}}"),
			"kind set cart --require zone=A",
		} {
			l.expect(command+allServers, 0, warning)
			l.expect(command+" -o json"+allServers, 0, "!warning")
		}
		l.expect("member cordon web-1"+allServers, 0) // it still has its labels
		l.expect("kind set cart --require zone=a"+allServers, 0, "!warning")
		l.expect("kind apply "+kindFile(t, "{name: cart, require: {zone: a}}", "{name: room, require: {zone: b}}")+allServers, 0,
			"!warning", "no live member hosts room")
	})
}

func TestKindApply_ExitCode(t *testing.T) {
	t.Setenv("BERTH_EXIT_CODE", "true") // for berth snapshot diff
	withStatusLab(t, nil, func(l *statusLab) {
		apply := "kind apply " + kindFile(t, "{name: cart, attempts: 7}") + allServers
		l.expect(apply+" --dry-run", 0, "created")
		l.expect(apply+" --dry-run --exit-code", 1, "created", "!error")
		l.expect(apply+" --exit-code -o jsonl", 1, `"changed":true`, "!error")
		l.expect(apply+" --dry-run --exit-code", 0, "unchanged")
	})
}

// roomOnlyServer has no kinds and no members, and a caller that is limited to the kind room.
type roomOnlyServer struct {
	apiv1.UnimplementedKindsServer
	apiv1.UnimplementedMembersServer
}

func (roomOnlyServer) ListKinds(context.Context, *apiv1.ListKindsRequest) (*apiv1.ListKindsResponse, error) {
	return &apiv1.ListKindsResponse{}, nil
}

func (roomOnlyServer) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	return &apiv1.ListMembersResponse{}, nil
}

func (roomOnlyServer) SetKind(_ context.Context, req *apiv1.SetKindRequest) (*apiv1.SetKindResponse, error) {
	if req.Name != "room" {
		return nil, apiv1.Status(apiv1.ReasonPermissionDenied, "limited to room; nothing was changed", nil, 0).Err()
	}
	return &apiv1.SetKindResponse{}, nil
}

func TestKindApply_ErrorAfterChange(t *testing.T) {
	register := func(g *grpc.Server) {
		apiv1.RegisterKindsServer(g, roomOnlyServer{})
		apiv1.RegisterMembersServer(g, roomOnlyServer{})
	}
	for first, wantUnchanged := range map[string]bool{"room": false, "user": true} {
		status, _, stderr := runAgainst(t, register, "kind", "apply", kindFile(t, "{name: "+first+"}", "{name: cart}"))
		if status != cli.ExitNotAllowed || strings.Contains(stderr, "nothing was changed") != wantUnchanged {
			t.Errorf("%s first: got the status %d and %q, want 7 and \"nothing was changed\": %t", first, status, stderr, wantUnchanged)
		}
	}
}
