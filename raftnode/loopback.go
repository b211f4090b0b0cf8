package raftnode

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	loopbackInterval      = 5 * time.Second
	loopbackLookupTimeout = 2 * time.Second
)

// loopbackCheck finds listeners that other machines cannot reach although the server has peers
// there. Debian and Ubuntu map a machine's own name to 127.0.1.1 in /etc/hosts, so a server that
// listens on that name listens on loopback.
type loopbackCheck struct {
	suspects []string // describes the listeners; constant once run has started
	cause    atomic.Pointer[string]
}

// add records a listener that was opened for the configured address. An explicit loopback address
// is intended, except on the Raft port of a server that also advertises it.
func (l *loopbackCheck) add(c *Config, flag, configured string, listening net.Addr) {
	host, _, _ := net.SplitHostPort(configured)
	bound, err := netip.ParseAddrPort(listening.String())
	switch {
	case err != nil || !bound.Addr().IsLoopback():
	case !isLoopback(host):
		l.suspects = append(l.suspects, fmt.Sprintf("%s %s resolves to the loopback address %s", flag, configured, bound.Addr()))
	case flag == "--raft-addr" && c.Advertise == "":
		l.suspects = append(l.suspects, fmt.Sprintf("%s %s is a loopback address", flag, configured))
	}
}

// run waits until a peer turns out to be on another machine, and then reports the cause in every
// logInterval until ctx is canceled. The peers' names may appear late.
func (l *loopbackCheck) run(ctx context.Context, c *Config) {
	for len(l.suspects) > 0 && len(c.Join) > 0 {
		interval := loopbackInterval
		if peer := remotePeer(ctx, c); peer != "" {
			l.report(peer, c.Logger)
			interval = logInterval
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

func (l *loopbackCheck) report(peer string, logger hclog.Logger) {
	cause := fmt.Sprintf("%s, but the peer %s is not on loopback", strings.Join(l.suspects, "; "), peer)
	l.cause.Store(&cause)
	logger.Error("other machines cannot reach this server: "+
		"listen on :PORT and pass the host in --advertise, or correct /etc/hosts", "cause", cause)
}

// explain adds the cause, if there is one, to the detail of a failed readiness check.
func (l *loopbackCheck) explain(detail string) string {
	if cause := l.cause.Load(); cause != nil {
		return detail + "; " + *cause
	}
	return detail
}

// remotePeer returns an address in Join that has an IP address other than loopback, or "".
func remotePeer(ctx context.Context, c *Config) string {
	for _, address := range c.Join {
		host, _, _ := net.SplitHostPort(address)
		found := []string{host}
		if net.ParseIP(host) == nil && c.Seams.LookupHost != nil {
			ctx, cancel := context.WithTimeout(ctx, loopbackLookupTimeout)
			found, _ = c.Seams.LookupHost(ctx, host) // discovery reports the error
			cancel()
		}
		for _, text := range found {
			if ip := net.ParseIP(text); ip != nil && !ip.IsLoopback() && !ip.IsUnspecified() {
				return address
			}
		}
	}
	return ""
}
