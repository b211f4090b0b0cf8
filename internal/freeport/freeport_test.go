package freeport

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

func TestTake_ErrorNamesBusyPort(t *testing.T) {
	p, err := Take(3)
	if err != nil {
		t.Fatal(err)
	}
	p.Close()
	for _, host := range []string{loopback, claimHost} {
		l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", host, p.First+1))
		if err != nil {
			t.Fatal(err)
		}
		again := &Ports{First: p.First, Count: 3}
		if err := again.claim(); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("port %d is taken", p.First+1)) {
			t.Errorf("with a listener on %s: got %v, want an error that names the port", host, err)
		}
		again.Close()
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A reserved port has no listener and a server can bind it, but Take does not return it again until
// it is released.
func TestTake_ReservesUntilClose(t *testing.T) {
	p, err := Take(2)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	server, err := net.Listen("tcp", fmt.Sprintf("%s:%d", loopback, p.First))
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Close(); err != nil {
		t.Fatal(err)
	}
	other := &Ports{First: p.First + 1, Count: 1}
	if err := other.claim(); err == nil {
		t.Errorf("port %d has two owners", other.First)
	}
	other.Close()
	p.Close()
	other = &Ports{First: p.First + 1, Count: 1}
	if err := other.claim(); err != nil {
		t.Errorf("claim of a released port: %v", err)
	}
	other.Close()
}

func TestAddress_CanBeBound(t *testing.T) {
	l, err := net.Listen("tcp", Address(t))
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}
