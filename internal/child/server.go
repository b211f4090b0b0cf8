package child

import (
	"strconv"
	"strings"
)

// Server holds the flags of berth serve that place a server in its cluster.
type Server struct {
	Name, DataDir    string
	Raft, GRPC, HTTP string   // listen addresses
	Join             []string // Raft addresses; may be empty
	Expect           int      // zero omits the flag
}

// Args returns the server's command line after the binary, with flags at its end.
func (s Server) Args(flags ...string) []string {
	args := []string{
		"serve", "--name", s.Name, "--data-dir", s.DataDir,
		"--raft-addr", s.Raft, "--grpc-addr", s.GRPC, "--http-addr", s.HTTP,
	}
	if len(s.Join) > 0 {
		args = append(args, "--join", strings.Join(s.Join, ","))
	}
	if s.Expect > 0 {
		args = append(args, "--expect", strconv.Itoa(s.Expect))
	}
	return append(args, flags...)
}
