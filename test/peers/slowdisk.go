//go:build linux

package main

import (
	"runtime"

	"github.com/berth/berth/internal/testing/slowdisk"
)

// withSlowDisk calls f. The processes that f starts on its own goroutine have slow syncs.
func withSlowDisk(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the filter cannot be removed, so the thread exits with this goroutine
		delayer, err := slowdisk.Start()
		if err == nil {
			err = f()
			_ = delayer.Kill()
		}
		result <- err
	}()
	return <-result
}
