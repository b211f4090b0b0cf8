package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
)

// scriptCommands lists the custom commands that scripts can use.
var scriptCommands = map[string]func(*testscript.TestScript, bool, []string){
	"berth":   berthScript,
	"cluster": clusterScript,
	"get":     getScript,
	"listen":  listenScript,
	"port":    portScript,
	"signal":  signalScript,
	"is":      isScript,
	"until":   untilScript,
	"damage":  damageScript,
	"gone":    goneScript,
	"history": historyScript,
	"norole":  noRoleScript,
}

// scriptTimeout is the timeout of the commands that wait for something.
const scriptTimeout = 30 * time.Second

// wantArgs fails the script if the command is negated or has fewer than n arguments.
func wantArgs(ts *testscript.TestScript, neg bool, args []string, n int, usage string) {
	if neg || len(args) < n {
		ts.Fatalf("usage: %s", usage)
	}
}

// berthScript implements `berth STATUS ARGS…`. It runs berth and expects the exit status.
func berthScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "berth STATUS ARGS…")
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec("berth", args[1:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit status %d, want %d", got, want)
	}
}

// clusterScript implements `cluster`. It sets $GRPC1, $HTTP1, $RAFT1, $PID1, $COMMAND1, $HOSTPID1
// and so on from the `berth dev` cluster.
func clusterScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 0, "cluster")
	s, err := localcluster.Load(filepath.Join(ts.Getenv("XDG_DATA_HOME"), "berth", "dev"))
	ts.Check(err)
	for i, x := range s.Servers {
		n := strconv.Itoa(i + 1)
		ts.Setenv("GRPC"+n, x.GRPC)
		ts.Setenv("HTTP"+n, x.HTTP)
		ts.Setenv("RAFT"+n, x.Raft)
		ts.Setenv("PID"+n, strconv.Itoa(x.PID))
		ts.Setenv("COMMAND"+n, localcluster.Command(x.Args))
	}
	for i, x := range s.Hosts {
		ts.Setenv("HOSTPID"+strconv.Itoa(i+1), strconv.Itoa(x.PID))
	}
}

// getScript implements `get STATUS URL`. It polls the URL until it returns the status, and prints
// the body. With "!" it sends one request and expects another status.
func getScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, false, args, 2, "get STATUS URL")
	for deadline := time.Now().Add(scriptTimeout); ; time.Sleep(20 * time.Millisecond) {
		resp, err := http.Get(args[1])
		ts.Check(err)
		b, err := io.ReadAll(resp.Body)
		ts.Check(errors.Join(err, resp.Body.Close()))
		switch got := strconv.Itoa(resp.StatusCode) == args[0]; {
		case neg && got || !neg && !got && time.Now().After(deadline):
			ts.Fatalf("got status %d, want %s (negated: %t)\n%s", resp.StatusCode, args[0], neg, b)
		case neg || got:
			_, err = ts.Stdout().Write(b)
			ts.Check(err)
			return
		}
	}
}

// portsPerScript is the number of consecutive ports in a reservation, enough for a `berth dev`
// cluster.
const portsPerScript = 30

// listenScript implements `listen VARIABLE`. It listens on a port until the script ends.
func listenScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "listen VARIABLE")
	portScript(ts, neg, args)
	l, err := net.Listen("tcp", "127.0.0.1:"+ts.Getenv(args[0]))
	ts.Check(err)
	ts.Defer(func() { _ = l.Close() })
}

// portScript implements `port VARIABLE…`. It reserves a range of free ports for each variable until
// the script ends.
func portScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "port VARIABLE…")
	for _, a := range args {
		p, err := freeport.Take(portsPerScript)
		ts.Check(err)
		ts.Defer(p.Close)
		ts.Setenv(a, strconv.Itoa(p.First))
	}
}

// signalScript implements `signal NAME PID|TEXT`. It signals the process with that pid, or the
// background command whose space-joined arguments contain the text. STOP waits until the process
// has stopped.
func signalScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 2, "signal NAME PID|TEXT")
	number, ok := map[string]syscall.Signal{"KILL": syscall.SIGKILL, "TERM": syscall.SIGTERM, "INT": syscall.SIGINT, "STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT}[args[0]]
	if !ok {
		ts.Fatalf("unknown signal %s", args[0])
	}
	pid, err := strconv.Atoi(args[1])
	if err != nil {
		pid = findBackground(ts, args[1])
	}
	ts.Check(syscall.Kill(pid, number))
	if number == syscall.SIGSTOP {
		// otherwise a failing script would wait for the process forever
		ts.Defer(func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
	}
	for deadline := time.Now().Add(scriptTimeout); number == syscall.SIGSTOP && !proctest.Stopped(pid); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			ts.Fatalf("process %d has not stopped after %v", pid, scriptTimeout)
		}
	}
}

// findBackground returns the pid of the background command whose command line contains the text. It
// searches only this script's commands, because other scripts run similar ones.
func findBackground(ts *testscript.TestScript, text string) int {
	for _, c := range ts.BackgroundCmds() {
		if strings.Contains(strings.Join(c.Args, " "), text) {
			return c.Process.Pid
		}
	}
	ts.Fatalf("no background command has %q in its command line", text)
	return 0
}

// isScript implements `is VARIABLE PATH VALUE`. It checks the value at a path such as a.0.b in the
// JSON on the last standard output, and stores it in VARIABLE unless that is "-". A VALUE of "?"
// matches anything.
func isScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 3, "is VARIABLE|- PATH VALUE|?")
	var v any
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &v))
	for _, p := range strings.Split(args[1], ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[p]
		case []any:
			i, err := strconv.Atoi(p)
			ts.Check(err)
			if i >= len(x) {
				ts.Fatalf("%s: the array has only %d elements", args[1], len(x))
			}
			v = x[i]
		}
	}
	got := fmt.Sprint(v)
	if v == nil || args[2] != "?" && got != args[2] {
		ts.Fatalf("%s is %v, want %s", args[1], v, args[2])
	}
	if args[0] != "-" {
		ts.Setenv(args[0], got)
	}
}

// untilScript implements `until STATUS REGEXP ARGS…`. It runs berth until the exit status and
// standard output both match.
func untilScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 3, "until STATUS REGEXP ARGS…")
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	for deadline := time.Now().Add(scriptTimeout); ; time.Sleep(50 * time.Millisecond) {
		status := 0
		err := ts.Exec("berth", args[2:]...)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			status = exit.ExitCode()
		}
		if strconv.Itoa(status) == args[0] && want.MatchString(ts.ReadFile("stdout")) {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("timed out after %v waiting for status %s and output %q", scriptTimeout, args[0], args[1])
		}
	}
}

// damageScript implements `damage truncate|flip FILE`. It removes the last third of a file, or
// flips a bit in its middle.
func damageScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 2, "damage truncate|flip FILE")
	path := ts.MkAbs(args[1])
	b, err := os.ReadFile(path)
	ts.Check(err)
	if args[0] == "truncate" {
		b = b[:len(b)*2/3]
	} else {
		b[len(b)/2] ^= 0x10
	}
	ts.Check(os.WriteFile(path, b, 0o600))
}

// noRoleScript implements `norole NAME`. It issues certs/NAME.crt without a role, as other CAs do.
func noRoleScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "norole NAME")
	ca, _, err := mtls.OpenAuthority(ts.MkAbs("certs"))
	ts.Check(err)
	_, err = ca.IssueProfile(args[0], time.Hour, mtls.Profile{})
	ts.Check(err)
}

// goneScript implements `gone PID…`. It waits until the processes have exited.
func goneScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "gone PID…")
	for _, a := range args {
		pid, err := strconv.Atoi(a)
		ts.Check(err)
		for deadline := time.Now().Add(scriptTimeout); proctest.Runs(pid); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				ts.Fatalf("process %d still runs after %v", pid, scriptTimeout)
			}
		}
	}
}
