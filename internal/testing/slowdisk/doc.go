// Package slowdisk delays the syncs of a benchmark's processes, as a network volume does. Concurrent
// syncs wait concurrently, as on separate disks.
//
// A seccomp filter reports each fsync and fdatasync to a process that delays it. Unlike a preloaded
// library, that works for Go programs. Unlike ptrace or FUSE, it leaves all other calls in the kernel.
// It needs Linux 5.19, but no privileges.
package slowdisk
