package runner

import "golang.org/x/sys/unix"

// dropKillCapability keeps the processes that this thread starts from killing those of other users.
func dropKillCapability() error { return unix.Prctl(unix.PR_CAPBSET_DROP, unix.CAP_KILL, 0, 0, 0) }
