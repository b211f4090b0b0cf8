//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// memberProgram is the name of the binary of ./member.
const memberProgram = "peers-member"

// memberCommand returns the command line of a member process. berth is the servers' binary, and
// servers is comma-separated.
type memberCommand func(berth, name, servers string) (program string, args []string)

// demoMember is `berth host`, whose kinds have no callbacks.
func demoMember(berth, name, servers string) (string, []string) {
	return berth, []string{"host", "--name", name, "--kinds", confirmedKind + "," + onPlaceKind, "--server", servers}
}

// activatingMember is the memberProgram in the directory of the servers' binary. If there is none, it
// is this version's. With an idleTimeout of zero, it keeps its keys.
func activatingMember(idleTimeout time.Duration) memberCommand {
	return func(berth, name, servers string) (string, []string) {
		program := filepath.Join(filepath.Dir(berth), memberProgram)
		if _, err := os.Stat(program); err != nil {
			fmt.Fprintf(os.Stderr, "  %s uses this version's library: %v\n", name, err)
			program = binary(memberProgram)
		}
		return program, []string{"-name", name, "-servers", servers, "-kind", confirmedKind, "-idle-timeout", idleTimeout.String()}
	}
}
