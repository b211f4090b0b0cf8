//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/lookupclient/httproute"
)

// TestMain lets the test binary run as the service.
func TestMain(m *testing.M) {
	if os.Getenv("CART_PROCESS") == "" {
		os.Exit(m.Run())
	}
	go func() { // standard input closes when the test's process ends
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	main()
}

// process is one running cart service.
type process struct {
	*child.Process
	url string
}

var readyLine = regexp.MustCompile(`serving .*url=(http://\S+)`)

// start starts a process on a free port, and waits until it has joined.
func start(t *testing.T, args ...string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0], append([]string{"-listen", "127.0.0.1:0"}, args...)...)
	cmd.Env = append(os.Environ(), "CART_PROCESS=1")
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	ready := make(chan string, 1)
	cmd.Stderr = &child.Lines{OnLine: func(line string) {
		t.Log(line)
		if m := readyLine.FindStringSubmatch(line); m != nil {
			ready <- m[1] + "/carts/"
		}
	}}
	started, err := child.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	p := &process{Process: started}
	t.Cleanup(func() { _ = p.Kill() })
	select {
	case p.url = <-ready:
	case <-p.Done():
		t.Fatalf("cart %q exited before it was ready", args)
	}
	return p
}

// stop sends a signal, and returns how the process exited.
func (p *process) stop(signal syscall.Signal) error {
	_ = p.Signal(signal) // it may have exited
	return p.Wait()
}

// statusError is a response other than 200.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.text) }

var httpClient = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// call makes one request for a cart.
func (p *process) call(method, key, body string) (view cartView, err error) {
	req, err := http.NewRequest(method, p.url+httproute.EscapeKey(key), strings.NewReader(body))
	if err != nil {
		return view, err
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return view, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		return view, &statusError{resp.StatusCode, string(text)}
	}
	err = json.NewDecoder(resp.Body).Decode(&view)
	return view, err
}
