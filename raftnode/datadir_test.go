package raftnode_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestDataDir_RejectsOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := raftnodetest.NewCluster(t, 3, nil)
		defer a.Close()
		a.Leader(nil)
		b := raftnodetest.NewCluster(t, 1, nil)
		b.Leader(nil)
		dir := b.Servers[0].Dir
		b.Close()
		s := a.Add("s1") // the other cluster's server had this name
		a.Servers[0].Kill()
		s.Dir, s.Host = dir, "elsewhere"
		s.Start()
		wantRefusal(t, s, raftnode.ErrForeignCluster, "--data-dir")
	})
}

// Deleting only the files of a data directory leaves the snapshot directories. A new server must
// not use them.
func TestDataDir_RejectsLeftoverSnapshots(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		if err := s.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		s.Stop()
		files, _ := filepath.Glob(filepath.Join(s.Dir, "*.*"))
		for _, f := range append(files, filepath.Join(s.Dir, "LOCK")) {
			if err := os.Remove(f); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "there are snapshots, but no server.json") {
			t.Errorf("start: got %v, want ErrDataDir about the snapshots", err)
		}
	})
}

func TestDataDir_RejectsOtherName(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Servers[0].Kill()
		s := c.Add("other")
		s.Dir = c.Servers[0].Dir
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "--name s1") {
			t.Errorf("start: got %v, want ErrDataDir with the hint --name s1", err)
		}
	})
}

func TestDataDir_RejectsSecondProcess(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Add("s1")
		s.Dir, s.Host = c.Servers[0].Dir, "elsewhere"
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "in use by process") {
			t.Errorf("start: got %v, want ErrDataDir about the other process", err)
		}
	})
}

// A copy of a server's data directory would vote a second time. So would the directory that is left
// behind when a server is moved.
func TestDataDir_RejectsCopyOfRunningServer(t *testing.T) {
	for _, moved := range []bool{false, true} {
		nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Join = []string{"s1:7421", "s2:7421", "s3:7421"} }, func(t *testing.T, c *raftnodetest.Cluster) {
			first := c.Others(c.Leader(nil))[0]
			nodetest.AwaitConvergence(t, c, 3)
			second := c.Add(first.Name)
			second.Host, second.Dir = "elsewhere", filepath.Join(second.Dir, "copy")
			first.Stop() // to get a consistent copy
			if err := os.CopyFS(second.Dir, os.DirFS(first.Dir)); err != nil {
				t.Fatal(err)
			}
			if moved {
				first, second = second, first
			}
			first.Start()
			time.Sleep(10 * time.Second)
			second.Start()
			wantRefusal(t, second, raftnode.ErrDataDir, "under a new --name")
			second.Stop()
			time.Sleep(10 * time.Second)
			wantRunning(t, first)
			nodetest.AwaitConvergence(t, c, 3)
		})
	}
}

func TestDataDir_RejectsTruncatedLog(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		victim := c.Others(l)[0]
		victim.Kill()
		if err := os.Truncate(filepath.Join(victim.Dir, "log.db"), 10_000); err != nil {
			t.Fatal(err)
		}
		victim.Start()
		wantRefusal(t, victim, raftnode.ErrDataDir, "under a new --name")
	})
}

func TestDataDir_CreatedIfMissing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "var", "lib", "berth")
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) { c.DataDir = dir }, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		fi, err := os.Stat(dir)
		if err != nil || fi.Mode().Perm() != 0o700 {
			t.Errorf("the directory: %v, %v; want no access for other users", fi.Mode(), err)
		}
	})
}

func TestDataDir_RejectsUnusablePath(t *testing.T) {
	temp := t.TempDir()
	file := filepath.Join(temp, "file")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	withDirectory := func(name string) string {
		dir := filepath.Join(temp, "with-"+name)
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	dirs := map[string]string{
		"a file":                     file,
		"below a file":               filepath.Join(file, "data"),
		"with a NUL":                 filepath.Join(temp, "a\x00b"),
		"too long":                   filepath.Join(temp, strings.Repeat("x", 300)),
		"LOCK is a directory":        withDirectory("LOCK"),
		"server.json is a directory": withDirectory("server.json"),
	}
	if runtime.GOOS == "linux" { // not even root can write there
		dirs["below /proc"] = "/proc/self/berth"
		dirs["below /sys"] = "/sys/berth"
	}
	for name, dir := range dirs {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, nil)
			defer c.Close()
			s := c.Add("s1")
			s.Dir = dir
			err := s.TryStart()
			if r, ok := errors.AsType[*raftnode.RefusedError](err); !errors.Is(err, raftnode.ErrDataDir) || !ok || !strings.Contains(r.Next, "--data-dir") || !strings.Contains(r.Next, dir) {
				t.Errorf("%s: %v, want ErrDataDir with a hint", name, err)
			}
		})
	}
}

func TestDataDir_RejectsWrongFileType(t *testing.T) {
	for _, name := range []string{"log.db", "vote.db", "snapshots"} {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, nil)
			defer c.Close()
			s := c.Add("s1")
			var err error
			if path := filepath.Join(s.Dir, name); name == "snapshots" {
				err = os.WriteFile(path, nil, 0o600)
			} else {
				err = os.Mkdir(path, 0o700)
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := s.TryStart(); err != nil {
				if r, ok := errors.AsType[*raftnode.RefusedError](err); !errors.Is(err, raftnode.ErrDataDir) || !ok || r.Next == "" {
					t.Errorf("%s: got %v, want ErrDataDir with a hint", name, err)
				}
				return
			}
			wantRefusal(t, s, raftnode.ErrDataDir, "--data-dir")
		})
	}
}

// A shell turns the hint for an interrupted restore into the right directory.
func TestHint_QuotesDataDir(t *testing.T) {
	for _, name := range []string{"plain", "my data", "it's", "a&b $HOME"} {
		dir := filepath.Join(t.TempDir(), name)
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "RESTORING"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		_, err := raftnode.Open(raftnode.Config{Name: "s1", DataDir: dir})
		refusal, ok := errors.AsType[*raftnode.RefusedError](err)
		if !ok {
			t.Fatal(err)
		}
		_, words, _ := strings.Cut(refusal.Next, "--data-dir ")
		out, err := exec.Command("sh", "-c", `printf '%s\n' `+words).Output()
		if got := strings.Split(string(out), "\n"); err != nil || !slices.Equal(got, []string{dir, "again", ""}) {
			t.Errorf("%s: the shell parsed %q, %v; want the directory as one word", refusal.Next, got, err)
		}
	}
}
