// Noskips runs go test, and also fails if a test is skipped or a package runs no test. Only the
// tests that package longtest holds back may be skipped. It prints the output of what has failed.
//
//	noskips go test -json ./...
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
)

// longTest is in the message of longtest.Skip.
const longTest = "set TEST_LONG=1 to run it"

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal("usage: noskips go test -json ...")
	}
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		log.Fatal(err)
	}
	err = report(events, os.Stdout)
	_, _ = io.Copy(os.Stdout, events) // whatever is not JSON
	if err := errors.Join(err, cmd.Wait()); err != nil {
		log.Fatal(err)
	}
}

// report prints the events of go test -json, and returns an error for all that did not run.
func report(events io.Reader, out io.Writer) (skipped error) {
	running := map[string]map[string]string{} // the output of each test, by package
	for decoder := json.NewDecoder(events); ; {
		var e struct{ Action, Package, Test, Output string }
		if err := decoder.Decode(&e); err == io.EOF {
			return skipped
		} else if err != nil {
			return err
		}
		if running[e.Package] == nil {
			running[e.Package] = map[string]string{}
		}
		tests := running[e.Package]
		switch {
		case e.Test == "" && e.Action == "fail":
			for _, text := range tests { // a timeout or a crash has interrupted them
				fmt.Fprint(out, text)
			}
		case e.Test == "":
			fmt.Fprint(out, strings.TrimPrefix(e.Output, "PASS\n"))
			if strings.Contains(e.Output, "[no test") {
				skipped = errors.Join(skipped, fmt.Errorf("%s ran no test", e.Package))
			}
		case e.Action == "output":
			tests[e.Test] += e.Output
		case e.Action == "fail":
			fmt.Fprint(out, tests[e.Test])
			delete(tests, e.Test)
		case e.Action == "skip" && !strings.Contains(tests[e.Test], longTest):
			skipped = errors.Join(skipped, fmt.Errorf("%s skipped a test:\n%s", e.Package, tests[e.Test]))
		case e.Action == "skip", e.Action == "pass":
			delete(tests, e.Test)
		}
	}
}
