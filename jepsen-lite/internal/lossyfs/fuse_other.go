//go:build !linux

package lossyfs

import (
	"fmt"
	"os/exec"
	"runtime"
)

func unshareMounts(*exec.Cmd) {}

func mount(*volume) (string, error) {
	return "", fmt.Errorf("%w: requires Linux, not %s", ErrUnavailable, runtime.GOOS)
}
