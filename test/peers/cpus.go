//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// reserveCPU returns a CPU that is reserved for the members. It confines this process to the other CPUs, and
// the servers that this process starts inherit that. Members and servers then do not compete for a CPU, so a
// slow recovery can be attributed to one of the two.
func reserveCPU(ctx context.Context) (int, error) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return 0, err
	}
	if allowed.Count() < 2 {
		return 0, errors.New("-fleet needs at least two CPUs")
	}
	var others []string
	cpu := 0
	for ; len(others) < allowed.Count()-1 || !allowed.IsSet(cpu); cpu++ {
		if allowed.IsSet(cpu) {
			others = append(others, strconv.Itoa(cpu))
		}
	}
	confine := exec.CommandContext(ctx, "taskset", "--all-tasks", "--cpu-list", "--pid", strings.Join(others, ","), strconv.Itoa(os.Getpid()))
	if out, err := confine.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("taskset: %w: %s", err, out)
	}
	return cpu, nil
}
