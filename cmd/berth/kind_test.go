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

func TestKindApply_KeepsAgentsCreate(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		apply := func(kinds ...string) string { return "kind apply " + kindFile(t, kinds...) + allServers }
		agent, stop := l.joinWithLabels("docs-1", lookupclient.Kind{}, map[string]string{"berth.create.1": "cart"})
		defer stop()
		l.expect(apply("{name: cart, strategy: rendezvous}"), 0, "cart  unchanged") // as listed before the first creation
		bare := apply("{name: cart, confirmWithin: 10s}", "{name: room}")
		l.expect(bare, 0, "cart  strategy: rendezvous -> prefer-local", "!room  strategy")
		l.expect(bare, 0, "cart  unchanged")
		l.expect(apply("{name: cart, confirmWithin: 10s, strategy: prefer-local, rebalance: false}"), 0, "cart  unchanged")
		for _, setting := range []string{"strategy: rendezvous", "strategy: balanced", "rebalance: true"} {
			rejected := apply("{name: room, attempts: 7}", "{name: cart, "+setting+"}")
			l.expect(rejected, cli.ExitUsage, "docs-1", "--create", "next: give such kinds strategy: prefer-local")
			l.expect(rejected+" --dry-run", cli.ExitUsage, "docs-1", "--create")
		}
		l.expect("member drain docs-1"+allServers, 0) // an undrain may follow
		l.expect(bare, 0, "cart  unchanged", "room  unchanged")

		l.must(agent.Leave(l.t.Context()))
		l.expect(bare, 0, "strategy: prefer-local -> rendezvous")
	})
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

func TestKind_WarnsOfBrokenCreate(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("web-1", lookupclient.Kind{}, map[string]string{"zone": "a"})
		defer stop()
		l.expect("kind set cart --strategy balanced --rebalance --require zone=a --min-members 3"+allServers, 0, "!warning")
		_, stop = l.joinWithLabels("docs-1", lookupclient.Kind{}, map[string]string{"berth.create.1": "cart", "zone": "b"})
		defer stop()
		l.expect("kind set cart --attempts 2"+allServers, 0, "!warning") // this command breaks nothing

		const warning = "warning: the agent docs-1 has --create for cart, "
		for flags, want := range map[string]string{
			"--strategy balanced": "which needs the strategy prefer-local and no rebalancing",
			"--rebalance":         "which needs the strategy prefer-local and no rebalancing",
			"--require zone=a":    "but lacks the labels zone=a",
			"--min-members 3":     "which fails while the kind waits for 3 eligible members",
		} {
			l.expect("kind set cart "+flags+allServers, 0, warning+want)
			l.expect("kind set cart -o json "+flags+allServers, 0, "!warning")
		}
		l.expect("kind set cart --strategy prefer-local --rebalance=false --require none --min-members 2"+allServers, 0, "!warning")

		for setting, want := range map[string]string{
			"require: {zone: a}": "but lacks the labels zone=a",
			"minMembers: 3":      "which fails while the kind waits for 3 eligible members",
		} {
			apply := "kind apply " + kindFile(t, "{name: cart, "+setting+"}") + allServers
			l.expect(apply+" --dry-run", 0, warning+want)
			l.expect(apply+" --dry-run -o json", 0, "!warning")
			l.expect(apply, 0, warning+want)
			l.expect(apply, 0, "unchanged", "!warning")
		}
		l.expect("kind apply "+kindFile(t, "{name: cart, require: {zone: b}}")+allServers, 0, "!warning")
	})
}
