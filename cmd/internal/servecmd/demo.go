package servecmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/berth/berth/cmd/internal/admincmd"
	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/idlist"
	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Demo returns the command berth demo.
func Demo(a *cli.App) *cobra.Command {
	d := &demoCmd{App: a, placed: map[placement.Identity]owner{}}
	c := cli.NewCommand("demo", "Run a demo: place real files, kill the leader and a member, verify that nothing was lost",
		cobra.NoArgs, func(ctx context.Context, _ []string) error {
			return d.run(ctx)
		})
	c.Long = `Run three servers and three demo members as separate processes, place every file in Go's source
tree, and query the placement snapshot. Then kill the leader with SIGKILL while lookups and
placements are running, restart it with the same command line, and verify that all servers have the
same state and that no acknowledged placement is missing. Finally, kill a member, and measure how
long its keys are unserved.

All data is in a temporary directory that is removed at the end. If a step fails, the demo names it
and exits with a non-zero status. If Go is not installed, the demo places 10,000 built-in sample
paths instead.`
	c.Flags().StringVar(&d.tree, "tree", "", "directory whose files are placed (default: Go's source tree, or built-in samples without Go)")
	return c
}

// owner is the member and epoch of an acknowledged placement.
type owner struct {
	member string
	epoch  uint64
}

// demoCmd implements berth demo.
type demoCmd struct {
	*cli.App
	tree string

	dir     string
	berth   string
	cluster *localcluster.Cluster
	client  *lookupclient.Client
	placed  map[placement.Identity]owner
	result  demoResult
}

// demoResult is the JSON output of berth demo.
type demoResult struct {
	Files               int            `json:"files"`
	PlacedInSeconds     float64        `json:"placedInSeconds"`
	Spread              map[string]int `json:"spread"`
	Killed              string         `json:"killed"`
	LongestLookup       float64        `json:"longestLookupGapSeconds"`
	LongestPlacement    float64        `json:"longestPlacementGapSeconds"`
	PlacedDuringTheKill int            `json:"placedDuringTheKill"`
	Index               uint64         `json:"index,string"`
	Digest              string         `json:"digest"`
	Checked             int            `json:"acknowledgedPlacementsChecked"`
	KilledMember        string         `json:"killedMember"`
	Unserved            float64        `json:"unservedSeconds"`
	Seconds             float64        `json:"seconds"`
}

// demoTimeout stops a demo that hangs.
const demoTimeout = 3 * time.Minute

func (d *demoCmd) run(ctx context.Context) (err error) {
	begin := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, demoTimeout, fmt.Errorf("demo timed out after %v", demoTimeout))
	defer cancel()
	files, source, err := demoFiles(ctx, d.tree)
	if err != nil {
		return fmt.Errorf("--tree: %w", err)
	}
	if d.berth, err = os.Executable(); err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "berth-demo-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.cleanUp()) }()
	for i, step := range []struct {
		title string
		do    func(context.Context) error
	}{
		{"three servers form a cluster, three members join", d.start},
		{"place " + source, func(ctx context.Context) error { return d.place(ctx, files) }},
		{"query the placement snapshot", d.query},
		{"kill the leader while lookups and placements run", d.kill},
		{"all servers agree", d.compareDigests},
		{"no acknowledged placement is missing", d.verify},
		{"kill a member; the others take over its keys", d.killMember},
	} {
		d.Logf("\n%d. %s", i+1, step.title)
		if err := step.do(ctx); err != nil {
			if cause := context.Cause(ctx); cause != nil && ctx.Err() != nil {
				err = errors.Join(cause, err)
			}
			return &cli.ExitError{Status: cli.ExitOther, Err: fmt.Errorf("step %d, %s: %w", i+1, step.title, err)}
		}
	}
	d.result.Seconds = time.Since(begin).Seconds()
	return d.Printer.Print(&d.result, d.summary)
}

// cleanUp stops the processes and removes the directory.
func (d *demoCmd) cleanUp() error {
	var errs []error
	if d.client != nil {
		errs = append(errs, d.client.Close())
	}
	if d.cluster != nil {
		errs = append(errs, d.cluster.Stop())
	}
	return errors.Join(append(errs, os.RemoveAll(d.dir))...)
}

func (d *demoCmd) start(ctx context.Context) error {
	begin := time.Now()
	c, err := localcluster.Start(ctx, localcluster.Config{
		Dir:       filepath.Join(d.dir, "cluster"),
		Servers:   3,
		Hosts:     3,
		Kinds:     []string{"file"},
		Port:      localcluster.PortAny,
		Ephemeral: true,
		Note:      d.Logf,
	})
	if err != nil {
		return err
	}
	d.cluster = c
	if d.client, err = c.Client(); err != nil {
		return err
	}
	for _, s := range slices.Concat(c.Servers, c.Hosts) {
		d.Logf("   %6d  %s", s.PID(), strings.ReplaceAll(s.Command(), d.dir, "$DIR"))
	}
	d.Logf("   ready after %v", time.Since(begin).Round(time.Millisecond))
	return nil
}

// command returns a berth subprocess that connects to the demo's cluster.
func (d *demoCmd) command(ctx context.Context, args ...string) *exec.Cmd {
	d.Logf("   $ berth %s", strings.ReplaceAll(localcluster.Command(args), d.dir, "$DIR"))
	state := d.cluster.State()
	cmd := exec.CommandContext(ctx, d.berth, args...)
	cmd.Env = append(child.Environment(), "BERTH_SERVER="+strings.Join(state.Addresses(), ","))
	cmd.Stderr = d.Err
	return cmd
}

// place streams all files to `berth place --stdin`.
func (d *demoCmd) place(ctx context.Context, files []string) error {
	begin := time.Now()
	cmd := d.command(ctx, "place", "--stdin", "--literal", "--total", fmt.Sprint(len(files)), "-o", "jsonl")
	cmd.Stdin = strings.NewReader(strings.Join(files, "\n") + "\n")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := errors.Join(d.collect(out), cmd.Wait()); err != nil {
		return err
	}
	d.result.Files, d.result.PlacedInSeconds = len(files), time.Since(begin).Seconds()
	if len(d.placed) != len(files) {
		return fmt.Errorf("only %d of %d files were acknowledged", len(d.placed), len(files))
	}
	d.result.Spread = map[string]int{}
	for _, o := range d.placed {
		d.result.Spread[o.member]++
	}
	for _, m := range slices.Sorted(maps.Keys(d.result.Spread)) {
		n := d.result.Spread[m]
		percent := 100 * float64(n) / float64(len(files))
		d.Logf("   %s  %6s  %4.1f%%  %s", m, humanize.Comma(int64(n)), percent, strings.Repeat("▇", 60*n/len(files)))
	}
	return nil
}

// collect records the acknowledged placements.
func (d *demoCmd) collect(r io.Reader) error {
	in := bufio.NewScanner(r)
	in.Buffer(nil, idlist.LineBytesMax)
	for in.Scan() {
		var resp apiv1.PlaceResponse
		if err := protojson.Unmarshal(in.Bytes(), &resp); err != nil {
			return fmt.Errorf("%s: %w", in.Text(), err)
		}
		p := resp.Placement
		d.placed[placement.Identity{Kind: p.Kind, Key: p.Key}] = owner{p.Member, p.Epoch}
	}
	return in.Err()
}

// query saves and verifies a snapshot, and looks up one identity in the cluster and in the file.
func (d *demoCmd) query(ctx context.Context) error {
	file := filepath.Join(d.dir, "demo.berth")
	sample := placement.Identity{Kind: "file", Key: "src/fmt/print.go"}
	if _, ok := d.placed[sample]; !ok {
		sample = slices.MinFunc(slices.Collect(maps.Keys(d.placed)), placement.Identity.Compare)
	}
	for _, args := range [][]string{
		{"lookup", sample.String()}, {"snapshot", "save", file}, {"snapshot", "verify", file},
		{"lookup", sample.String(), "--snapshot", file}, {"member", "list", "--snapshot", file},
	} {
		out, err := d.command(ctx, args...).Output()
		d.Logf("     %s", strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(string(out)), d.dir, "$DIR"), "\n", "\n     "))
		if err != nil {
			return fmt.Errorf("berth %s: %w", args[0], err)
		}
	}
	info, err := admincmd.ReadSnapshot(d.App, file)
	if err != nil {
		return err
	}
	if info.Settled != uint64(len(d.placed)) {
		return fmt.Errorf("the snapshot has %d settled placements, but %d were acknowledged", info.Settled, len(d.placed))
	}
	return nil
}

// compareDigests waits until all servers are at the same log index and compares their state
// digests.
func (d *demoCmd) compareDigests(ctx context.Context) error {
	for {
		resp, err := localcluster.Status(ctx, d.client)
		if err == nil && len(resp.Problems) > 0 {
			err = errors.New(strings.Join(resp.Problems, "; "))
		}
		if err == nil && sameIndex(resp.Servers) {
			for _, s := range resp.Servers {
				d.Logf("   %s  %-8s  index %d  digest %s", s.Name, strings.ToLower(s.Role.String()), s.Index, s.Digest)
				if s.Digest != resp.Servers[0].Digest {
					return fmt.Errorf("%s and %s have different states at index %d", s.Name, resp.Servers[0].Name, s.Index)
				}
			}
			d.result.Index, d.result.Digest = resp.Servers[0].Index, resp.Servers[0].Digest
			return nil
		}
		if !ctxtime.Wait(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

func sameIndex(list []*apiv1.ServerInfo) bool {
	return !slices.ContainsFunc(list, func(s *apiv1.ServerInfo) bool { return !s.Reachable || s.Index != list[0].Index })
}

// verify looks up every acknowledged placement on each server.
func (d *demoCmd) verify(ctx context.Context) error {
	ids := slices.Collect(maps.Keys(d.placed))
	state := d.cluster.State()
	for _, s := range state.Servers {
		if err := d.verifyOn(ctx, s.GRPC, ids); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	d.result.Checked = len(ids)
	d.Logf("   found all %s acknowledged placements, with the same member and epoch, on each of the %d servers",
		humanize.Comma(int64(len(ids))), len(state.Servers))
	return nil
}

func (d *demoCmd) verifyOn(ctx context.Context, server string, ids []placement.Identity) error {
	c, err := lookupclient.Open(lookupclient.Config{Servers: []string{server}, ServersOnly: true})
	if err != nil {
		return err
	}
	results, err := c.LookupAll(ctx, ids)
	if err = errors.Join(err, c.Close()); err != nil {
		return err
	}
	for i, id := range ids {
		r := results[i]
		if r.Err != nil {
			return fmt.Errorf("look up acknowledged placement %s: %w", id, r.Err)
		}
		if got := (owner{string(r.Placement.Member), uint64(r.Placement.Epoch)}); got != d.placed[id] {
			return fmt.Errorf("%s was acknowledged as %v but is now %v", id, d.placed[id], got)
		}
	}
	return nil
}

func (d *demoCmd) summary(r *output.Rows) {
	s := &d.result
	r.Line("")
	r.Line("%s files placed in %.1f s (%s/s), on three members, through three servers that sync every write to disk.",
		humanize.Comma(int64(s.Files)), s.PlacedInSeconds, humanize.Comma(int64(float64(s.Files)/s.PlacedInSeconds)))
	r.Line("The leader was killed: the longest gap was %.2f s in lookups and %.2f s in placements.", s.LongestLookup, s.LongestPlacement)
	r.Line("It restarted with the same command line. All servers have digest %s at index %d,", cli.ShortDigest(s.Digest), s.Index)
	r.Line("and none of %s acknowledged placements is missing.", humanize.Comma(int64(s.Checked)))
	r.Line("A member was killed: its keys were unserved for %.2f s. Total time: %.0f s.", s.Unserved, s.Seconds)
}
