package agent

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/streams"
)

// A peer's dial must fail at the limit, so that it knows that it has sent no request.
func TestMaxConnections_LimitsStreams(t *testing.T) {
	ca, _, caErr := mtls.OpenAuthority(t.TempDir())
	files, issueErr := ca.IssueProfile("agent", time.Hour, mtls.Profile{Role: role.Member})
	trust, trustErr := (&Config{TLS: files}).OpenTrust(nil)
	port, listenErr := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(caErr, issueErr, trustErr, listenErr); err != nil {
		t.Fatal(err)
	}
	l := &streamLimitListener{Listener: trust.Listener(port), limit: 1, report: newReporter(slog.New(slog.DiscardHandler))}
	defer l.Close()
	accepted := make(chan net.Conn, 2)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.(*streams.Stream).HandshakeContext(t.Context())
			accepted <- conn
		}
	}()
	transport := trust.Transport()
	dial := func() error {
		conn, err := transport.DialTLSContext(t.Context(), "tcp", port.Addr().String())
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err
	}

	if first, second := dial(), dial(); first != nil || second == nil {
		t.Fatalf("got %v and %v, want only the second dial to fail", first, second)
	}
	_ = (<-accepted).Close()
	if err := dial(); err != nil {
		t.Fatalf("after a stream has closed: %v", err)
	}
	_ = (<-accepted).Close()
}
