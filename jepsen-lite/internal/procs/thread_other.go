//go:build !linux

package procs

import "runtime"

// OnThread runs f in a new goroutine on a dedicated thread.
func OnThread(f func()) {
	go func() {
		runtime.LockOSThread()
		f()
	}()
}
