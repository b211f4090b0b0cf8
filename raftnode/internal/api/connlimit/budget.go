package connlimit

import (
	"math"
	"syscall"
)

// reserveMax is the number of file descriptors that client connections leave to the server, if the
// process may open at least twice as many.
const reserveMax = 1024

// Budget divides the file descriptors of a process. The remainder is for the data directory, the
// connections to other servers, name resolution and exporters.
type Budget struct {
	// Clients is the number of connections on the gRPC and HTTP ports together.
	Clients int
	// Handshakes is the number of connections on the Raft port that have not identified themselves.
	Handshakes int
}

// BudgetFor returns the budget of a process that may open this many files.
func BudgetFor(files int) Budget {
	reserve := min(files/2, reserveMax)
	return Budget{Clients: max(1, files-reserve), Handshakes: max(1, reserve/4)}
}

// ProcessBudget returns the budget for the current limit of this process, which an operator can
// change while it runs.
func ProcessBudget() Budget {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return BudgetFor(math.MaxInt32)
	}
	return BudgetFor(int(min(limit.Cur, math.MaxInt32)))
}
