package scratch

import "golang.org/x/sys/unix"

// shmDir is Linux's tmpfs mount. It is often small in a container.
const shmDir = "/dev/shm"

// InMemory returns a writable tmpfs directory with at least minFreeBytes free, or "" if there is
// none. It is for files that need not survive a power loss.
func InMemory() string {
	var fs unix.Statfs_t
	if err := unix.Statfs(shmDir, &fs); err != nil || fs.Type != unix.TMPFS_MAGIC {
		return ""
	}
	if fs.Bavail*uint64(fs.Bsize) < minFreeBytes || unix.Access(shmDir, unix.W_OK) != nil {
		return ""
	}
	return shmDir
}
