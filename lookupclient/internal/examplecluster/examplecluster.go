// Package examplecluster starts a cluster for the examples of the client's packages. The server runs in
// a child process, because `go mod tidy` reads the examples of every package that a program imports. If
// they imported the server, Raft and Bolt would be in that program's go.sum.
//
// An application's own tests use package lookuptest instead.
package examplecluster

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"testing"
)

// Run runs a package's tests and examples with a cluster in $BERTH_SERVER. The examples read only that
// variable, so that a copy also runs against berth dev. They share the cluster, so each needs its own
// kinds and members, and none of the kinds that berth dev hosts.
func Run(m *testing.M) {
	servers, stop := Start()
	defer stop()
	exitOn(os.Setenv("BERTH_SERVER", servers[0]))
	m.Run()
}

// Start starts a cluster of one server, or ends the process. The server stops when stop is called or
// the process ends.
func Start() (servers []string, stop func()) {
	// The go command caches the executable, so only the first example waits for the linker.
	server := exec.Command("go", "run", "github.com/berth/berth/test/exampleserver")
	server.Stderr = os.Stderr
	input, err := server.StdinPipe()
	exitOn(err)
	output, err := server.StdoutPipe()
	exitOn(err)
	exitOn(server.Start())

	var address string
	_, err = fmt.Fscanln(output, &address)
	exitOn(err)
	return []string{address}, func() { exitOn(errors.Join(input.Close(), server.Wait())) }
}

func exitOn(err error) {
	if err != nil {
		log.Fatalf("the example's server: %v", err)
	}
}
