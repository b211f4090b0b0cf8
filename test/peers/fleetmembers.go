//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/ctxtime"
)

const (
	// fleetProgram is the name of the binary of ./fleet.
	fleetProgram = "peers-fleet"
	// membersPerProcess keeps a process within the usual limits on open files.
	membersPerProcess = 1000
)

// fleetMembers are the processes that run a fleet's members.
type fleetMembers struct {
	count     int
	first     int // the number in the first member's name
	processes []*fleetProcess
}

// fleetProcess is a running fleetProgram.
type fleetProcess struct {
	*child.Process
	commands  io.Writer
	responses io.Reader
}

// start starts the processes on one CPU. Their members have not joined yet. The caller must call Close,
// even after an error.
func (m *fleetMembers) start(ctx context.Context, program string, b *berth, cpu int) error {
	for started := 0; started < m.count; started += membersPerProcess {
		cmd := exec.CommandContext(ctx, "taskset", b.withTLSFlags(
			"--cpu-list", strconv.Itoa(cpu), program,
			"-servers", strings.Join(b.servers, ","), "-kind", confirmedKind,
			"-first", strconv.Itoa(m.first+started), "-count", strconv.Itoa(min(membersPerProcess, m.count-started)),
		)...)
		cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		p := &fleetProcess{}
		var err error
		if p.commands, err = cmd.StdinPipe(); err != nil {
			return err
		}
		if p.responses, err = cmd.StdoutPipe(); err != nil {
			return err
		}
		if p.Process, err = child.Start(cmd); err != nil {
			return err
		}
		m.processes = append(m.processes, p)
	}
	return nil
}

// execute sends a command to one process after the other, and returns the sum of their responses.
func (m *fleetMembers) execute(command string) (sum int, err error) {
	for _, p := range m.processes {
		var n int
		if _, err = fmt.Fprintln(p.commands, command); err == nil {
			_, err = fmt.Fscanln(p.responses, &n)
		}
		if err != nil {
			return 0, fmt.Errorf("%s: %s: %w", fleetProgram, command, err)
		}
		sum += n
	}
	return sum, nil
}

// awaitRecovery returns the time after which all members have kept a lease and a stream for leaseWindow.
// It returns an error once that would exceed limit.
func (m *fleetMembers) awaitRecovery(ctx context.Context, limit time.Duration) (time.Duration, error) {
	begin := time.Now()
	calmSince := begin
	for time.Since(calmSince) < leaseWindow {
		joined, err := m.execute("joined")
		if err != nil {
			return 0, err
		}
		if joined < m.count {
			calmSince = time.Now()
		}
		if calmSince.Sub(begin) > limit {
			return 0, fmt.Errorf("after %v, %d of %d members have a lease", limit, joined, m.count)
		}
		if !ctxtime.Wait(ctx, 200*time.Millisecond) {
			return 0, ctx.Err()
		}
	}
	return calmSince.Sub(begin), nil
}

// cpu returns the CPU time that the processes have used.
func (m *fleetMembers) cpu() (sum time.Duration) {
	for _, p := range m.processes {
		sum += cpuOf(p.PID())
	}
	return sum
}

// sockets returns how many sockets the processes have open.
func (m *fleetMembers) sockets() (sum int) {
	for _, p := range m.processes {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID())) // the pattern is valid
		for _, path := range files {
			target, _ := os.Readlink(path) // the file may have been closed
			if strings.HasPrefix(target, "socket:") {
				sum++
			}
		}
	}
	return sum
}

func (m *fleetMembers) Close() {
	for _, p := range m.processes {
		_ = p.Kill()
	}
	m.processes = nil
}
