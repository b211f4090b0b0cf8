package agentload

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// The faults for [Inject]. Each lasts until the service's process ends.
const (
	// Crash makes the service exit, and leave its counters to a child for slowExit. The child belongs to
	// another user, so that an agent without CAP_KILL has to wait for it.
	Crash = "crash-service"
	// FailHook makes the deactivate hook fail. Inject waits for the first failure.
	FailHook = "fail-hook"
	// AgentPaused announces that the agent will be paused for longer than its lease.
	AgentPaused = "agent-paused"
)

const (
	injectTimeout = 10 * time.Second
	nobody        = 65534 // a user ID
)

// Inject sends a fault directly to the service on the host of dial.
func Inject(ctx context.Context, dial Dial, fault string) error {
	status, body, err := post(ctx, &http.Transport{DialContext: dial, DisableKeepAlives: true}, Upstream+"/"+fault, injectTimeout)
	if err == nil && status != http.StatusOK {
		return fmt.Errorf("inject %s: status %d: %s", fault, status, body)
	}
	return err
}

func (s *service) expectPause(http.ResponseWriter, *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.agentPaused = true
}

func (s *service) failHook(_ http.ResponseWriter, req *http.Request) {
	failed, cancel := context.WithCancel(req.Context())
	s.mu.Lock()
	s.onFailure = cancel
	s.mu.Unlock()
	<-failed.Done()
}

func (s *service) crash(w http.ResponseWriter, _ *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	config := s.Config
	config.Inherited = map[string]uint64{}
	for id, c := range s.counters {
		if c.heldFrom != 0 && !s.agentPaused {
			config.Inherited[id] = c.epoch
		}
	}
	if err := startChild(config); err != nil {
		http.Error(w, "start a child as another user: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Length", "0")
	_ = http.NewResponseController(w).Flush()
	os.Exit(1)
}

// startChild runs this process's command with another configuration, and waits for its first output.
func startChild(c Config) error {
	args := slices.Clone(os.Args)
	args[len(args)-1] = c.Arg()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_, err = io.ReadFull(out, make([]byte, 1))
	return err
}

// outliveParent is the work of the child of a [Crash].
func (s *service) outliveParent() error {
	begin := s.journal.Now() // while the agent can still kill this process
	for id, epoch := range s.Inherited {
		s.counters[id] = &counter{epoch: epoch, heldFrom: begin}
	}
	if err := syscall.Setuid(nobody); err != nil {
		return fmt.Errorf("change to user %d: %w", nobody, err)
	}
	fmt.Println()
	s.workUntil(begin + int64(slowExit))
	return nil
}
