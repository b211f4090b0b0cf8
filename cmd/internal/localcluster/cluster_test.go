package localcluster

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/must"
)

// TestMain makes the test binary act as an idle server if it is started as one.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		_, _ = io.Copy(io.Discard, os.NewFile(3, "starter"))
		return
	}
	os.Exit(m.Run())
}

func TestStart_ConcurrentCallsStartOne(t *testing.T) {
	const many = 8
	dir := filepath.Join(t.TempDir(), "dev")
	must.Succeed(t, errors.Join(os.Mkdir(dir, 0o700), (&State{Directory: dir, Servers: []Server{{Name: "s1"}}}).save()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // the server never becomes ready
	defer cancel()
	errs := make([]error, many)
	var starting sync.WaitGroup
	for i := range many {
		starting.Go(func() { _, errs[i] = Start(ctx, Config{Dir: dir, Servers: 1, Port: PortAny}) })
	}
	starting.Wait()
	refused := 0
	for _, err := range errs {
		if errors.Is(err, ErrRunning) {
			refused++
		}
	}
	if refused != many-1 {
		t.Errorf("%d of %d calls got ErrRunning, want all but one: %v", refused, many, errors.Join(errs...))
	}
}

func TestStart_InterruptRemovesEphemeral(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "ephemeral")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Start(ctx, Config{Dir: dir, Servers: 1, Port: PortAny, Ephemeral: true}); !errors.Is(err, context.Canceled) {
		t.Errorf("Start = %v, want context.Canceled", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the directory = %v, want ErrNotExist", err)
	}
}

// A process can fail to start because of a full disk or a process limit. The cluster can then still
// be started or reset later.
func TestStart_RecoversFromExecFailure(t *testing.T) {
	config := Config{Dir: filepath.Join(t.TempDir(), "dev"), Servers: 1, Hosts: 1, Kinds: []string{"\x00"}, Port: PortAny} // exec rejects a NUL byte
	if _, err := Start(t.Context(), config); err == nil {
		t.Fatal("Start succeeded, want an exec error")
	}
	if _, err := config.prepare(); err != nil {
		t.Errorf("the next start: %v", err)
	}
	if err := Reset(config.Dir); err != nil {
		t.Errorf("reset: %v", err)
	}
}

func TestStart_OverridesEphemeral(t *testing.T) {
	for _, ephemeral := range []bool{true, false} {
		dir := t.TempDir()
		// left by an interrupted start or a machine crash
		was := &State{Directory: dir, Servers: []Server{{Name: "s1"}}, Ephemeral: !ephemeral}
		must.Succeed(t, was.save())
		if s, err := (&Config{Dir: dir, Servers: 1, Port: PortAny, Ephemeral: ephemeral}).prepare(); err != nil || s.Ephemeral != ephemeral {
			t.Errorf("prepare with Ephemeral %v = %+v, %v; want that setting", ephemeral, s, err)
		}
	}
}

// The next Start clears the files of a crashed ephemeral cluster, while it holds the directory
// lock.
func TestStart_ClearsCrashedEphemeral(t *testing.T) {
	dir := t.TempDir()
	left := filepath.Join(dir, "s2")
	must.Succeed(t, errors.Join(os.Mkdir(left, 0o700), (&State{Directory: dir, Servers: []Server{{Name: "s1"}, {Name: "s2"}}, Ephemeral: true}).save()))
	s, err := (&Config{Dir: dir, Servers: 1, Port: PortAny, Ephemeral: true}).prepare()
	if err != nil || len(s.Servers) != 1 {
		t.Errorf("prepare = %+v, %v; want one server", s, err)
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(%s) = %v, want ErrNotExist", left, err)
	}
}
