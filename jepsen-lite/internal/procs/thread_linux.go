package procs

import (
	"os"
	"runtime"
	"syscall"
)

// OnThread runs f in a new goroutine on a dedicated thread, which exits when f returns. It never
// uses the main thread, because that thread exits only with the process.
func OnThread(f func()) {
	go func() {
		runtime.LockOSThread()
		if syscall.Gettid() != os.Getpid() {
			f() // the thread stays locked, so it exits with the goroutine
			return
		}
		defer runtime.UnlockOSThread()
		done := make(chan struct{})
		go func() { // runs on another thread, because this one is locked
			defer close(done)
			runtime.LockOSThread()
			f()
		}()
		<-done
	}()
}
