//go:build !linux

package runner

import "runtime"

// kernel returns the name of the operating system.
func kernel() string { return runtime.GOOS }
