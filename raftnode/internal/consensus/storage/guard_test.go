package storage

import (
	"bufio"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"
)

// When a paused process resumes, its timers fire immediately. That must not count as a stalled
// disk.
func TestGuard_SurvivesProcessPause(t *testing.T) {
	const stall = 500 * time.Millisecond
	if os.Getenv("BERTH_TEST_GUARD") != "" {
		g := NewGuard(stall, func(err error) {
			_, _ = os.Stdout.WriteString(err.Error())
			os.Exit(1)
		})
		_, _ = os.Stdout.WriteString("writes\n")
		for range 2 {
			_ = g.write("write", func() error {
				time.Sleep(stall / 2)
				return nil
			})
		}
		return
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for i := range 12 { // repeat, because the write may finish before the timer is handled
		// the second barely exceeds the stall timeout
		stopped := []time.Duration{2 * stall, stall + stall/16}[i%2]
		tasks.Go(func() {
			cmd := exec.Command(os.Args[0], "-test.run=^TestGuard_SurvivesProcessPause$")
			cmd.Env = append(os.Environ(), "BERTH_TEST_GUARD=1")
			pipe, err := cmd.StdoutPipe()
			if err != nil {
				t.Error(err)
				return
			}
			if err := cmd.Start(); err != nil {
				t.Error(err)
				return
			}
			out := bufio.NewReader(pipe)
			if _, err := out.ReadString('\n'); err != nil {
				t.Error(err)
			}
			for _, s := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
				if err := cmd.Process.Signal(s); err != nil {
					t.Error(err)
				}
				time.Sleep(stopped)
			}
			output, _ := out.ReadString('\n')
			if err := cmd.Wait(); err != nil {
				t.Errorf("the paused process exited with %v, %s; want it to continue", err, output)
			}
		})
	}
}
