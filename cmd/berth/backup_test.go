package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// scriptedSaver fails its first calls with the errors in before. It then sends state, and returns
// after.
type scriptedSaver struct {
	apiv1.UnimplementedSnapshotsServer
	before []error
	state  []byte
	pause  time.Duration // between the two halves of state
	after  error

	recorded atomic.Bool // a real server would have recorded a backup
}

func (s *scriptedSaver) register(g *grpc.Server) { apiv1.RegisterSnapshotsServer(g, s) }

func (s *scriptedSaver) Save(req *apiv1.SaveRequest, stream grpc.ServerStreamingServer[apiv1.SaveResponse]) (err error) {
	if req.Stored || !req.Transient {
		s.recorded.Store(true)
	}
	if req.Stored {
		return nil
	}
	if len(s.before) > 0 {
		err, s.before = s.before[0], s.before[1:]
		return err
	}
	_ = stream.Send(&apiv1.SaveResponse{Data: s.state[:len(s.state)/2]})
	time.Sleep(s.pause)
	_ = stream.Send(&apiv1.SaveResponse{Data: s.state[len(s.state)/2:]})
	return s.after
}

// sampleState returns a snapshot of the cluster "old".
func sampleState(t *testing.T) []byte {
	path := filepath.Join(t.TempDir(), "state.berth")
	writeSnapshot(t, path, 10)
	state, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func TestSave_StandardOutput(t *testing.T) {
	state := sampleState(t)
	flipped := slices.Clone(state)
	flipped[len(state)/3] ^= 1
	failure := func(r apiv1.Reason) error { return apiv1.Status(r, "x", nil, 0).Err() }
	for name, tt := range map[string]*struct {
		server scriptedSaver
		want   int
	}{
		"intact":              {scriptedSaver{state: state}, 0},
		"slower than timeout": {scriptedSaver{state: state, pause: 2 * fakeTimeout}, 0},
		"during an election":  {scriptedSaver{state: state, before: []error{failure(apiv1.ReasonNoLeader), failure(apiv1.ReasonOverloaded)}}, 0},
		"refused":             {scriptedSaver{state: state, before: []error{failure(apiv1.ReasonPermissionDenied)}}, cli.ExitNotAllowed},
		"corrupt":             {scriptedSaver{state: flipped}, cli.ExitCheckFailed},
		"truncated":           {scriptedSaver{state: state[:len(state)-1]}, cli.ExitCheckFailed},
		"interrupted":         {scriptedSaver{state: state[:20], after: failure(apiv1.ReasonOverloaded)}, cli.ExitUnavailable},
	} {
		status, stdout, stderr := runAgainst(t, tt.server.register, "snapshot", "save", "-")
		if status != tt.want {
			t.Errorf("%s: got exit status %d, want %d: %s", name, status, tt.want, stderr)
		}
		if got := tt.server.recorded.Load(); got != (status == 0) {
			t.Errorf("%s: got a recorded backup: %v, want one only after exit status 0", name, got)
		}
		if status == 0 && (stdout != string(state) || !strings.Contains(stderr, "10 settled")) {
			t.Errorf("%s: got %d bytes and %q, want the %d bytes of the state and a summary", name, len(stdout), stderr, len(state))
		}
	}
}

func TestSave_Keep(t *testing.T) {
	const (
		saved   = "new" // stands for the new backup, whose time in a synctest bubble is 2000-01-01
		oldest  = "19990101T000000.000Z-old.berth"
		older   = "19990102T000000.000Z-old.berth"
		future  = "20500101T000000.000Z-old.berth"
		other   = "19980101T000000.000Z-other.berth"
		partial = ".berth-saving-1"
	)
	state := sampleState(t)
	for name, tt := range map[string]struct {
		state        []byte
		keep         string
		status       int
		before, want []string
	}{
		"deletes the oldest": {state, "2", 0, []string{oldest, older, partial}, []string{older, saved}},
		"keeps other files":  {state, "1", 0, []string{other, older, "before.berth"}, []string{other, saved, "before.berth"}},
		"clock was set back": {state, "1", 0, []string{future}, []string{saved}},
		"name is taken":      {state, "1", 0, []string{"20000101T000000.000Z-old.berth"}, []string{saved}},
		"failed backup":      {state[:50], "1", cli.ExitCheckFailed, []string{oldest, older}, []string{oldest, older}},
		"keep nothing":       {state, "0", cli.ExitUsage, []string{older}, []string{older}},
	} {
		dir := t.TempDir()
		for _, file := range tt.before {
			path := filepath.Join(dir, file)
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, time.Time{}, time.Unix(1, 0))); err != nil {
				t.Fatal(err)
			}
		}
		server := &scriptedSaver{state: tt.state}
		status, _, stderr := runAgainst(t, server.register, "snapshot", "save", dir, "--keep", tt.keep)
		if got := server.recorded.Load(); got != (status == 0) {
			t.Errorf("%s: got a recorded backup: %v, want one only after exit status 0", name, got)
		}
		entries, _ := os.ReadDir(dir)
		var got []string
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), "20000101T") && strings.HasSuffix(e.Name(), "-old.berth") {
				got = append(got, saved)
			} else {
				got = append(got, e.Name())
			}
		}
		if status != tt.status || !slices.Equal(got, tt.want) {
			t.Errorf("%s: got exit status %d and %q, want %d and %q: %s", name, status, got, tt.status, tt.want, stderr)
		}
		// The other files are empty, so only the new backup passes.
		var out strings.Builder
		verified := run(t.Context(), &cli.App{Out: &out, Err: &out}, []string{"snapshot", "verify", dir})
		if (verified == 0) != (status == 0) {
			t.Errorf("%s: verify of the directory: got exit status %d after a save with %d: %s", name, verified, status, &out)
		}
	}
}
