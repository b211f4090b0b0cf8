package runrecord

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/placement"
)

var shop = Record{Cluster: "c", Name: "shop", Incarnation: 7}

// The test binary is also a process that holds a record.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "holder" {
		runHolder(os.Args[2])
		return
	}
	m.Run()
}

// runHolder does what could release a lock by accident, and then panics at the end of its input.
func runHolder(path string) {
	d, err := Open(path, slog.Default())
	if err != nil {
		panic(err)
	}
	held := make(chan struct{})
	go func() {
		runtime.LockOSThread() // the thread exits with this goroutine
		d.Hold(shop)
		close(held)
	}()
	<-held
	d.scan() // closes another descriptor of the file, which would release a POSIX lock
	runtime.GC()
	child := exec.Command("cat") // outlives a kill of this process, and must not inherit the lock
	child.Stdin = os.Stdin
	if err := child.Start(); err != nil {
		panic(err)
	}
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	panic("crash")
}

type fixture struct {
	*testing.T
	dir *Dir
	log bytes.Buffer
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t}
	path, err := os.MkdirTemp("/dev/shm", "runrecord-") // a container's /tmp may be an overlay
	f.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(path) })
	f.dir, err = Open(path, slog.New(slog.NewTextHandler(&f.log, nil)))
	f.must(err)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) wantDead(when string, want int) {
	f.Helper()
	if got := f.dir.scan(); len(got) != want {
		f.Errorf("%s: got the dead records %v, want %d", when, got, want)
	}
}

func (f *fixture) wantLogged(text string, want int) {
	f.Helper()
	if got := strings.Count(f.log.String(), text); got != want {
		f.Errorf("got %q %d times, want %d; log:\n%s", text, got, want, &f.log)
	}
}

// writeDead leaves a record as a crash does.
func (f *fixture) writeDead(r Record) (path string) {
	file, err := os.CreateTemp(f.dir.path, "*"+suffix)
	f.must(err)
	f.must(errors.Join(write(int(file.Fd()), f.dir.boot, r), file.Close()))
	return file.Name()
}

// beforeLock calls do just before the next flock.
func (f *fixture) beforeLock(do func()) {
	flock = func(fd, how int) error {
		flock = unix.Flock
		do()
		return flock(fd, how)
	}
}

// The kernel releases the lock at the end of the process, and at no other time.
func TestKernel_LockEndsWithProcess(t *testing.T) {
	for _, end := range []string{"kill", "panic"} {
		f := newFixture(t)
		input, feed, err := os.Pipe()
		f.must(err)
		t.Cleanup(func() { _ = errors.Join(input.Close(), feed.Close()) })
		cmd := exec.CommandContext(t.Context(), os.Args[0], "holder", f.dir.path)
		cmd.Stdin = input
		output, err := cmd.StdoutPipe()
		f.must(errors.Join(err, cmd.Start()))
		_, err = bufio.NewReader(output).ReadString('\n')
		f.must(err)
		await := func(state int) { f.must(unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, state|unix.WNOWAIT, nil)) }
		f.wantDead("running", 0)

		f.must(cmd.Process.Signal(unix.SIGSTOP))
		await(unix.WSTOPPED)
		f.wantDead("paused", 0)
		f.must(cmd.Process.Signal(unix.SIGCONT))

		if end == "kill" {
			f.must(cmd.Process.Kill())
		} else {
			f.must(feed.Close())
		}
		await(unix.WEXITED)
		// The child closes its descriptors during exec, slightly after Start has returned.
		for begin := time.Now(); len(f.dir.scan()) == 0 && time.Since(begin) < 10*time.Second; {
			time.Sleep(time.Millisecond)
		}
		f.wantDead("a zombie after a "+end, 1)
		f.wantLogged("WARN", 0)
		_ = cmd.Wait()
	}
}

func TestHold_NeverLooksDead(t *testing.T) {
	f := newFixture(t)
	f.beforeLock(func() { f.wantDead("before the lock", 0) })
	withdraw := f.dir.Hold(shop)
	f.wantDead("held", 0)
	f.beforeLock(withdraw)
	f.wantDead("withdrawn between a reader's read and its lock", 0)
	if names, err := f.dir.list(); len(names) != 0 || err != nil {
		t.Errorf("got the files %v, %v; want none", names, err)
	}
}

func TestHold_WarnsOfFailure(t *testing.T) {
	f := newFixture(t)
	f.must(os.Remove(f.dir.path))
	f.dir.Hold(shop)()
	f.wantLogged("cannot write a run record", 1)
}

func TestScan_IgnoresWhatIsNoProof(t *testing.T) {
	rewrite := func(change func([]byte) []byte) func(*fixture, string) error {
		return func(_ *fixture, path string) error {
			data, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(path, change(data), 0), os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
		}
	}
	replace := func(old, with string) func(*fixture, string) error { // with a valid checksum
		return rewrite(func(b []byte) []byte {
			line, _, _ := strings.Cut(string(b), "\n")
			return withChecksum([]byte(strings.Replace(line, old, with, 1)))
		})
	}
	for name, spoil := range map[string]func(f *fixture, path string) error{
		"empty":          rewrite(func([]byte) []byte { return nil }),
		"truncated":      rewrite(func(b []byte) []byte { return b[:len(b)-1] }),
		"corrupt":        rewrite(func(b []byte) []byte { return bytes.Replace(b, []byte(":7"), []byte(":8"), 1) }),
		"too large":      replace("shop", strings.Repeat("x", recordBytesMax)),
		"later version":  replace("{", `{"new":1,`),
		"another boot":   replace(`"boot":"`, `"boot":"0`),
		"another device": replace(`"device":`, `"device":1`),
		"copy": func(_ *fixture, path string) error {
			data, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(path+suffix, data, 0o600), os.Remove(path))
		},
		"link": func(_ *fixture, path string) error {
			return errors.Join(os.Rename(path, path+".target"), os.Symlink(path+".target", path))
		},
		"pipe": func(_ *fixture, path string) error { return errors.Join(os.Remove(path), unix.Mkfifo(path, 0o600)) },
		"another user": func(f *fixture, path string) error {
			if os.Geteuid() != 0 {
				f.Skip("needs root")
			}
			return os.Chown(path, 1, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			path := f.writeDead(shop)
			f.wantDead("intact", 1)
			f.must(spoil(f, path))
			f.wantDead("first scan", 0)
			f.wantDead("second scan", 0)
			f.wantLogged("ignoring", 1)
		})
	}
}

func TestScan_TooManyFiles(t *testing.T) {
	f := newFixture(t)
	for i := range filesMax + 1 {
		f.must(os.WriteFile(filepath.Join(f.dir.path, fmt.Sprint(i)), nil, 0o600))
	}
	f.wantDead("no records", 0)
	f.wantLogged("only the first 4096 files", 1)
}

func TestOpen_Rejects(t *testing.T) {
	for path, want := range map[string]string{"missing": "no such file", os.Args[0]: "not a directory", "/proc": "must be on tmpfs"} {
		if _, err := Open(path, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

func TestDeclarePredecessors(t *testing.T) {
	f := newFixture(t)
	for _, r := range []Record{
		{"c", "shop", 1, false}, {"c", "shop", 2, false},
		{"c", "shop", 3, true}, {"c", "other", 4, false}, {"other", "shop", 5, false}, {"c", "shop", 8, false},
	} {
		f.writeDead(r)
	}
	defer f.dir.Hold(Record{"c", "shop", 6, false})()
	var got []placement.Incarnation
	f.dir.DeclarePredecessors(t.Context(), shop, func(_ context.Context, inc placement.Incarnation) error {
		got = append(got, inc)
		return nil
	})
	if want := []placement.Incarnation{2, 1}; !slices.Equal(got, want) {
		t.Errorf("declared %v, want %v", got, want)
	}
	f.wantDead("afterwards", 4)
}

func TestReaper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, name := range []placement.MemberID{"dead", "agent", "connected", "denied", "retried"} {
			f.writeDead(Record{"c", name, 1, name == "agent"})
		}
		var recovered atomic.Bool
		time.AfterFunc(time.Second, func() { recovered.Store(true) })
		reaper := &Reaper{Dir: f.dir, Declare: func(ctx context.Context, _ string, name placement.MemberID, _ placement.Incarnation) error {
			switch {
			case name == "connected": // must not hold up the others
				<-ctx.Done()
				return ctx.Err()
			case name == "denied":
				return errors.New("denied")
			case name == "retried" && !recovered.Load():
				return errors.New("not yet")
			}
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), retryInterval+time.Second)
		defer cancel()
		reaper.run(ctx, cannotWatch)
		for text, want := range map[string]int{"member=dead": 1, "member=agent": 0, "member=retried": 1, "error=denied": 1, "WARN": 2} {
			f.wantLogged(text, want)
		}
		f.wantDead("afterwards", 3)
	})
}

// An idle reaper rarely scans, and still finds a lock that is released just after its file is closed.
func TestReaper_SleepsUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, closes := newFixture(t), make(chan struct{})
		var scans, declared atomic.Int64
		reaper := &Reaper{Dir: f.dir, Declare: func(context.Context, string, placement.MemberID, placement.Incarnation) error {
			declared.Add(1)
			return nil
		}}
		go reaper.run(t.Context(), func(timeout time.Duration) (bool, error) {
			scans.Add(1)
			select {
			case <-closes:
				return true, nil
			case <-time.After(timeout):
			case <-t.Context().Done():
			}
			return false, nil
		})
		time.Sleep(time.Minute)
		if got := scans.Load(); got > 25 {
			t.Errorf("got %d scans in an idle minute, want at most 25", got)
		}
		closes <- struct{}{}
		time.Sleep(20 * time.Millisecond)
		f.writeDead(Record{"c", "dead", 1, false})
		time.Sleep(30 * time.Millisecond)
		if got := declared.Load(); got != 1 {
			t.Errorf("got %d declarations 50ms after the close, want 1", got)
		}
	})
}

func TestWatchCloses(t *testing.T) {
	f := newFixture(t)
	f.writeDead(Record{"c", "first", 1, false})
	awaitClose := watchCloses(t.Context(), f.dir.path)
	for range 2 {
		if closed, err := awaitClose(10 * time.Millisecond); closed || err != nil {
			t.Fatalf("without a writer: got %v, %v, want false", closed, err)
		}
		f.dir.scan() // must not wake the reaper
	}
	f.writeDead(Record{"c", "second", 1, false})
	if closed, err := awaitClose(time.Minute); !closed || err != nil {
		t.Errorf("after a close: got %v, %v, want true", closed, err)
	}
}
