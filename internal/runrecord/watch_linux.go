package runrecord

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// watchCloses watches a directory until ctx is done. A process that exits closes its record, but that
// is only a reason to scan: the proof is the lock.
func watchCloses(ctx context.Context, dir string) closeWaiter {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return cannotWatch
	}
	events, buffer := os.NewFile(uintptr(fd), "inotify"), make([]byte, 16<<10)
	raw, _ := events.SyscallConn() // fails only for a nil file
	context.AfterFunc(ctx, func() { _ = events.Close() })
	return func(timeout time.Duration) (bool, error) {
		var watchErr error
		// Each time, because the directory may have been replaced.
		err := raw.Control(func(fd uintptr) {
			_, watchErr = unix.InotifyAddWatch(int(fd), dir, unix.IN_CLOSE_WRITE|unix.IN_DELETE|unix.IN_MOVE_SELF|unix.IN_MASK_ADD)
		})
		if err := errors.Join(err, watchErr, events.SetReadDeadline(time.Now().Add(timeout))); err != nil {
			return false, err
		}
		_, err = events.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return false, nil
		}
		return err == nil, err
	}
}
