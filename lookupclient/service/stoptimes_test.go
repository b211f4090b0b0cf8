package service

import (
	"net"
	"testing"
	"time"
)

func TestShutdownDelay_DefaultIsOffOnLoopback(t *testing.T) {
	for host, want := range map[string]time.Duration{"127.0.0.1": 0, "::1": 0, "::": 5 * time.Second, "10.0.0.7": 5 * time.Second} {
		listen := &net.TCPAddr{IP: net.ParseIP(host), Port: 8080}
		if got := new(Service).shutdownDelay(listen).rest(0); got != want {
			t.Errorf("%s: got %v, want %v", host, got, want)
		}
	}
}
