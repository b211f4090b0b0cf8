//go:build linux

package database

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// A token smaller than an earlier one is rejected. An equal token is accepted any number of times.
func TestFence_StaleAndEqualTokens(t *testing.T) {
	each(t, func(t *testing.T, s store, _ string) {
		const large = math.MaxInt64 // larger than 2^53, the limit of exact integers in Lua
		for _, tt := range []struct {
			token uint64
			want  error
		}{{7, nil}, {7, nil}, {6, errStale}, {10, nil}, {9, errStale}, {7, errStale}, {10, nil}, {large - 1, nil}, {large - 2, errStale}, {large, nil}, {large - 1, errStale}} {
			if err := s.write(t.Context(), tt.token, true); !errors.Is(err, tt.want) || tt.want == nil && err != nil {
				t.Errorf("write with %d: %v, want %v", tt.token, err, tt.want)
			}
		}
		got, err := s.journal(t.Context())
		if want := []uint64{7, 7, 10, 10, large - 1, large}; err != nil || !slices.Equal(got, want) {
			t.Errorf("written: %v, %v; want %v", got, err, want)
		}
	})
}

// With eight concurrent writers and increasing tokens, the written tokens never decrease. Without
// the guard they do.
func TestFence_TokensNeverDecrease(t *testing.T) {
	each(t, func(t *testing.T, s store, _ string) {
		for _, guarded := range []bool{true, false} {
			if err := s.reset(t.Context()); err != nil {
				t.Fatal(err)
			}
			const writers, writes = 8, 40
			var all sync.WaitGroup
			var mu sync.Mutex
			accepted := 0
			for w := range uint64(writers) {
				all.Go(func() {
					for n := range uint64(writes) {
						token := n*3 + w%5 + 1
						err := s.write(t.Context(), token, guarded)
						if err != nil && !errors.Is(err, errStale) {
							t.Errorf("write with %d: %v", token, err)
							return
						}
						mu.Lock()
						if err == nil {
							accepted++
						}
						mu.Unlock()
					}
				})
			}
			all.Wait()
			got, err := s.journal(t.Context())
			if err != nil || len(got) != accepted || accepted == 0 {
				t.Errorf("%d were accepted, %d written, %v; want the same positive number", accepted, len(got), err)
			}
			if slices.IsSorted(got) != guarded {
				t.Errorf("guarded %t: written in order: %t, want that only with the guard: %v", guarded, slices.IsSorted(got), got)
			}
		}
	})
}

// A process is stopped between checking its lock and writing, and another process acquires the lock
// and writes. The first write is rejected when the process resumes. Without the guard it overwrites
// the second.
func TestFence_RejectsPausedWriter(t *testing.T) {
	const rounds = 10
	each(t, func(t *testing.T, s store, where string) {
		for _, guarded := range []bool{true, false} {
			if err := s.reset(t.Context()); err != nil {
				t.Fatal(err)
			}
			output := runPausedWriter(t, where, guarded, rounds, func(round uint64) {
				if err := s.write(t.Context(), 2*round+2, guarded); err != nil {
					t.Errorf("round %d: %v", round, err)
				}
			})
			got, err := s.journal(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			refused := strings.Count(output, "refused\n")
			if guarded && (refused != rounds || len(got) != rounds || !slices.IsSorted(got)) {
				t.Errorf("guarded: %d of %d late writes were rejected; written: %v; want all rejected, and the rest in order", refused, rounds, got)
			}
			if !guarded && (refused != 0 || len(got) != 2*rounds || slices.IsSorted(got)) {
				t.Errorf("unguarded: %d of %d late writes were rejected; written: %v; want none rejected, and writes out of order", refused, rounds, got)
			}
		}
	})
}

// runPausedWriter runs a writer that stops itself before each write, and calls meanwhile while it
// is stopped. It returns the writer's output.
func runPausedWriter(t *testing.T, where string, guarded bool, rounds uint64, meanwhile func(round uint64)) string {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), "FENCE_WRITER="+where, fmt.Sprintf("FENCE_ROUNDS=%d", rounds), fmt.Sprintf("FENCE_GUARDED=%t", guarded))
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Wait()
	defer c.Process.Kill()
	lines := bufio.NewScanner(out)
	var output strings.Builder
	for round := range rounds {
		var status syscall.WaitStatus
		if _, err := syscall.Wait4(c.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
			t.Fatalf("round %d: the writer did not stop: %v, %v", round, status, err)
		}
		meanwhile(round)
		if err := c.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		if !lines.Scan() {
			t.Fatalf("round %d: the writer printed nothing: %v", round, lines.Err())
		}
		output.WriteString(lines.Text() + "\n")
	}
	return output.String()
}

// writer is the main function of the process that stops itself.
func writer(where string) {
	runtime.LockOSThread()
	s, err := open(where)
	if err != nil {
		panic(err)
	}
	var rounds uint64
	fmt.Sscan(os.Getenv("FENCE_ROUNDS"), &rounds)
	for round := range rounds {
		// A real writer would have checked its lock here. Signal this thread, or it could keep
		// running while another thread is stopped first.
		if err := syscall.Tgkill(os.Getpid(), syscall.Gettid(), syscall.SIGSTOP); err != nil {
			panic(err)
		}
		err := s.write(context.Background(), 2*round+1, os.Getenv("FENCE_GUARDED") == "true")
		switch {
		case err == nil:
			fmt.Println("written")
		case errors.Is(err, errStale):
			fmt.Println("refused")
		default:
			fmt.Println(err)
		}
	}
}
