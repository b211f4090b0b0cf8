//go:build system && linux

package switchnet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/must"
)

// TestMain runs the tests, or acts as a helper process that a test has started.
func TestMain(m *testing.M) {
	switch os.Getenv("SWITCHNET_TEST_OWNER") {
	case "own":
		own()
	case "without":
		without()
	default:
		os.Exit(m.Run())
	}
}

// without hides /dev/net/tun in this process's private mount namespace, opens a network, and prints
// what it supports.
func without() {
	err := errors.Join(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""), syscall.Mount("/dev/null", "/dev/net/tun", "", syscall.MS_BIND, ""))
	if err != nil {
		panic(err)
	}
	_, err = Open(TAP, []string{"a", "b"}, 1)
	fmt.Println(err)
	n, err := Open("", []string{"a", "b"}, 1)
	if err != nil {
		panic(err)
	}
	fmt.Println("shapes", n.Shapes())
	if err := n.Close(); err != nil {
		panic(err)
	}
}

// own creates a network, starts and pauses a process in it, prints its PID, and waits to be killed.
func own() {
	n, err := Open("", []string{"a", "b"}, 1)
	if err != nil {
		panic(err)
	}
	sleep := exec.Command("sleep", "600")
	sleep.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := n.Host("b").Do(sleep.Start); err != nil {
		panic(err)
	}
	if err := sleep.Process.Signal(syscall.SIGSTOP); err != nil {
		panic(err)
	}
	fmt.Println(sleep.Process.Pid)
	select {}
}

// network opens a network, and fails the test if the user lacks the privileges.
func network(t *testing.T, kind Kind, names ...string) *Network {
	t.Helper()
	n, err := Open(kind, names, 1)
	if err != nil {
		t.Fatalf("this test makes network namespaces: %v", err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// echo starts an echo server on a host.
func echo(t *testing.T, h *Host) string {
	t.Helper()
	var l net.Listener
	err := h.Do(func() (err error) {
		l, err = net.Listen("tcp", net.JoinHostPort(h.Address(), "0"))
		return err
	})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			}()
		}
	}()
	return l.Addr().String()
}

// ping dials from a host and returns the round-trip time of one byte.
func ping(t *testing.T, h *Host, address string, timeout time.Duration) (time.Duration, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	c, err := h.Dial(ctx, "tcp", address)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return 0, err
	}
	begin := time.Now()
	if _, err := c.Write([]byte("x")); err != nil {
		return 0, err
	}
	_, err = io.ReadFull(c, make([]byte, 1))
	return time.Since(begin), err
}

var kinds = []Kind{TAP, Veth}

func TestNetwork_ConnectsHosts(t *testing.T) {
	for _, kind := range kinds {
		n := network(t, kind, "a", "b", "c")
		address := echo(t, n.Host("b"))
		for _, from := range []string{"a", "b", "c"} {
			if took, err := ping(t, n.Host(from), address, 5*time.Second); err != nil {
				t.Errorf("%s, from %s: %v", kind, from, err)
			} else {
				t.Logf("%s, from %s: %v", kind, from, took)
			}
		}
		if n.Host("d") != nil {
			t.Error("Host returned a host for an unknown name")
		}
	}
}

// cut cuts or heals only the link from a to b.
func cut(t *testing.T, n *Network, cut bool) {
	t.Helper()
	must.Succeed(t, n.Change(func(from, to string, l *Link) { l.Cut = cut && from == "a" && to == "b" }))
}

func TestNetwork_CutAndHeal(t *testing.T) {
	for _, kind := range kinds {
		n := network(t, kind, "a", "b")
		address := echo(t, n.Host("b"))
		cut(t, n, true)
		var late net.Error
		if _, err := ping(t, n.Host("a"), address, 300*time.Millisecond); !errors.As(err, &late) || !late.Timeout() {
			t.Errorf("%s: over a cut: %v, want a timeout", kind, err)
		}
		cut(t, n, false)
		if _, err := ping(t, n.Host("a"), address, 5*time.Second); err != nil {
			t.Errorf("%s: healed: %v", kind, err)
		}
	}
}

// datagrams opens a UDP socket on a host.
func datagrams(t *testing.T, n *Network, name string) *net.UDPConn {
	t.Helper()
	h := n.Host(name)
	var c *net.UDPConn
	err := h.Do(func() (err error) {
		c, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(h.Address())})
		return err
	})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// arrives reports whether a datagram gets from one socket to another.
func arrives(t *testing.T, from, to *net.UDPConn, timeout time.Duration) bool {
	t.Helper()
	if _, err := from.WriteTo([]byte("x"), to.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	must.Succeed(t, to.SetReadDeadline(time.Now().Add(timeout)))
	_, _, err := to.ReadFrom(make([]byte, 8))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return err == nil
}

func TestNetwork_CutOneWay(t *testing.T) {
	for _, kind := range kinds {
		n := network(t, kind, "a", "b", "c")
		a, b, c := datagrams(t, n, "a"), datagrams(t, n, "b"), datagrams(t, n, "c")
		for _, isCut := range []bool{false, true, false, true} {
			cut(t, n, isCut)
			if isCut && arrives(t, a, b, 100*time.Millisecond) {
				t.Errorf("%s: a datagram crossed a cut link", kind)
			}
			if !isCut && !arrives(t, a, b, 5*time.Second) {
				t.Errorf("%s: a healthy link delivers nothing", kind)
			}
			if !arrives(t, b, a, 5*time.Second) || !arrives(t, a, c, 5*time.Second) || !arrives(t, c, b, 5*time.Second) {
				t.Errorf("%s, cut %t: an unaffected link dropped a datagram", kind, isCut)
			}
		}
	}
}

// All links of the largest possible network can be cut and healed.
func TestNetwork_CutAllLinks(t *testing.T) {
	names := make([]string, HostsMax)
	for i := range names {
		names[i] = fmt.Sprint("h", i)
	}
	n := network(t, Veth, names...)
	first, last := datagrams(t, n, names[0]), datagrams(t, n, names[HostsMax-1])
	for _, isCut := range []bool{true, false} {
		begin := time.Now()
		must.Succeed(t, n.Change(func(_, _ string, l *Link) { l.Cut = isCut }))
		t.Logf("%d ways took %v", HostsMax*(HostsMax-1), time.Since(begin))
		timeout := 5 * time.Second
		if isCut {
			timeout = 200 * time.Millisecond // no datagram is expected
		}
		if arrives(t, first, last, timeout) == isCut || arrives(t, last, first, timeout) == isCut {
			t.Errorf("all links cut %t: delivery does not match", isCut)
		}
	}
}

func TestNetwork_VethSupportsOnlyCuts(t *testing.T) {
	n := network(t, Veth, "a", "b")
	if n.Shapes() {
		t.Error("Shapes of veth = true, want false")
	}
	for _, l := range []Link{{Delay: time.Millisecond}, {Loss: 1}, {Cut: true, Duplicate: 1}, {BytesPerSecond: RateMin}} {
		err := n.Change(func(_, _ string, x *Link) { *x = l })
		if _, ok := errors.AsType[*LinkError](err); !ok || !strings.Contains(err.Error(), "/dev/net/tun") {
			t.Errorf("%+v: %v, want a LinkError", l, err)
		}
	}
	if _, err := ping(t, n.Host("a"), echo(t, n.Host("b")), 5*time.Second); err != nil {
		t.Errorf("ping after a rejected change: %v", err)
	}
	if !network(t, TAP, "a", "b").Shapes() {
		t.Error("Shapes of TAP = false, want true")
	}
}

func TestOpen_FallsBackToVeth(t *testing.T) {
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), "SWITCHNET_TEST_OWNER=without")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if refusal, rest, _ := strings.Cut(string(out), "\n"); !strings.Contains(refusal, "needs a TAP device") || rest != "shapes false\n" {
		t.Errorf("output = %q, want a rejection of TAP and a network without shaping", out)
	}
}

func TestNetwork_Delay(t *testing.T) {
	n := network(t, TAP, "a", "b")
	address := echo(t, n.Host("b"))
	must.Succeed(t, n.Change(func(_, _ string, l *Link) { l.Delay = 20 * time.Millisecond }))
	if took, err := ping(t, n.Host("a"), address, 5*time.Second); err != nil || took < 40*time.Millisecond {
		t.Errorf("the round trip took %v (%v), want at least 40ms", took, err)
	}
	err := n.Change(func(_, _ string, l *Link) { l.Delay = -1 })
	if err == nil || !strings.Contains(err.Error(), "Delay") {
		t.Errorf("invalid link: got %v, want an error that names Delay", err)
	}
}

func TestNetwork_CleansUpIfOwnerKilled(t *testing.T) {
	owner := exec.Command(os.Args[0])
	owner.Env = append(os.Environ(), "SWITCHNET_TEST_OWNER=own")
	owner.Stderr = os.Stderr
	out, err := owner.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, owner.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	must.Succeed(t, err)
	var pid int
	if _, err := fmt.Sscan(line, &pid); err != nil {
		t.Fatal(err)
	}
	namespace, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	must.Succeed(t, err)
	if own, err := os.Readlink("/proc/self/ns/net"); err != nil || own == namespace {
		t.Fatalf("the process is in the machine's namespace (%v), want its own", err)
	}
	must.Succeed(t, owner.Process.Kill())
	_ = owner.Wait()
	proctest.Await(t, "the exit of the last process in "+namespace, func() bool { return !proctest.Runs(pid) })
}
