package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/berth/berth/cmd/internal/cli"
)

// identities returns n identities of a kind, sorted.
func identities(kind string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%s/%04d", kind, i))
	}
	return ids
}

// column returns one column of a table.
func column(table string, i int) (cells []string) {
	for line := range strings.Lines(table) {
		cells = append(cells, strings.Fields(line)[i])
	}
	return cells
}

func TestList_Order(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := startHosts(t).Config("cli")
		carts, rooms := identities("cart", 1100), identities("room", 20) // more than one page
		if got := query(t, config, "place --quiet", slices.Concat(carts, rooms)...); got.status != 0 {
			t.Fatalf("place: %+v", got)
		}
		for line, want := range map[string][]string{
			"list room":                                    slices.Concat([]string{"IDENTITY"}, rooms),
			"list room --no-headers":                       rooms,
			"list --kept --no-headers":                     nil,
			"list --no-headers --sort identity":            carts[:50],
			"list cart --no-headers --sort identity --all": carts,
		} {
			if got := query(t, config, line); got.status != 0 || !slices.Equal(column(got.stdout, 0), want) {
				t.Errorf("berth %s: got %+v, want %v", line, got, want)
			}
		}
		if got, want := query(t, config, "list --sort epoch").stderr, "1,070 more"; !strings.Contains(got, want) {
			t.Errorf("--sort epoch: got %q, want %q", got, want)
		}
		members := column(query(t, config, "list room --no-headers --sort member").stdout, 2)
		if len(members) != len(rooms) || !slices.IsSorted(members) {
			t.Errorf("--sort member: got %v, want %d sorted members", members, len(rooms))
		}
		for _, line := range []string{
			"list cart room", "list cart/1", "list cart --kind room",
			"list --sort age", "list --sort member --page x", "list --sort member --kept",
		} {
			if got := query(t, config, line); got.status != cli.ExitUsage {
				t.Errorf("berth %s: got %+v, want a usage error", line, got)
			}
		}
	})
}

func TestLists_EmptyInJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := startHosts(t).Config("cli")
		for line, field := range map[string]string{
			"list": "placements", "list --kept": "kept", "lock list": "locks", "lock sessions": "sessions", "alarm list": "alarms",
			"block list": "blocks", "place --stdin": "results", "lookup --stdin": "results", "status": "problems",
		} {
			if got, want := query(t, config, line+" -o json"), fmt.Sprintf("%q: []", field); !strings.Contains(got.stdout, want) {
				t.Errorf("berth %s -o json: got %+v, want %s", line, got, want)
			}
		}
	})
}

func TestPlace_CountsSimilarErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := startHosts(t).Config("cli")
		input := strings.Join(slices.Concat(identities("teapot", 400), []string{"kettle/1", "cart/1"}), "\n")
		place := func(format string) (got queryResult) {
			var stdout, stderr strings.Builder
			a := &cli.App{In: strings.NewReader(input), Out: &stdout, Err: &stderr, Dial: config.Dial}
			status := run(t.Context(), a, []string{"place", "--stdin", "-o", format, "--server", strings.Join(config.Servers, ",")})
			return queryResult{status, stdout.String(), stderr.String()}
		}
		got := place("table")
		if got.status != cli.ExitOther || strings.Count(got.stderr, "teapot/") != 3 {
			t.Errorf("got %+v, want exit status 1 and three errors for teapot", got)
		}
		for _, want := range []string{"kettle/1", "NO_ELIGIBLE_MEMBER  and 397 more of the kind teapot", "401 of the identities failed"} {
			if !strings.Contains(got.stderr, want) {
				t.Errorf("got %q, want %q", got.stderr, want)
			}
		}
		if got := strings.Count(place("jsonl").stdout, `"NO_ELIGIBLE_MEMBER"`); got != 401 {
			t.Errorf("-o jsonl: got %d errors, want 401", got)
		}
	})
}
