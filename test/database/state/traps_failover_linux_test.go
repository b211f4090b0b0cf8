package state

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// failoverTraps check that a library needs no timeouts of its driver if the database's host vanishes without a reset.
var failoverTraps = []trap{
	// The other drivers have a limit for each statement, which hung-statement checks.
	{"vanished-during-write", threads, vanishedDuringWrite},
	{"vanished-before-write", threads, vanishedBeforeWrite},
	{"vanished-before-connect", batching | pymysql, vanishedBeforeConnect},
	{"slow-login", pg, slowLogin},
	{"own-tcp-timeout", threads, ownTCPTimeout},
}

// The host has acknowledged the statement, so TCP has nothing to retransmit.
func vanishedDuringWrite(s *session) {
	s.add("a").wantItems("a")
	lost, _ := s.addAndHold("lost")
	time.Sleep(300 * time.Millisecond) // Linux may delay the acknowledgment by 200 ms
	s.dropAllPackets()
	lost.wantError(databaseFailed)
	s.add("b").wantItems("a", "b")
}

// TCP sends no keepalives while it retransmits the statement.
func vanishedBeforeWrite(s *session) {
	s.add("a").wantItems("a")
	s.dropAllPackets()
	s.add("lost").wantError(databaseFailed)
	s.add("b").wantItems("a", "b")
}

// An attempt to connect must end soon after its call, because it takes a place in the pool.
func vanishedBeforeConnect(s *session) {
	s.add("a").wantItems("a")
	s.closeConnections()
	restore := s.dropNewConnections()
	s.add("lost").wantError(databaseFailed)
	s.eventually("the driver is still connecting", func() bool { return !s.isBeingDialed() })
	restore()
	s.add("b").wantItems("a", "b")
}

// A database that takes longer for a login than a call may wait still gets its connection.
func slowLogin(s *session) {
	s = s.another("one-connection")
	s.closeConnections()
	login := s.hold("user\x00")
	s.add("lost").wantError(timedOut)
	time.Sleep(time.Second) // a limit on the whole attempt would end it now
	accepted := s.accepted.Load()
	login.deliver()
	s.add("a").wantItems("a")
	if got := s.accepted.Load() - accepted; got != 0 {
		s.t.Errorf("got %d further connections, want 0", got)
	}
}

// The application has chosen 60 s: with tcp_user_timeout in psycopg, and with read_timeout in PyMySQL.
func ownTCPTimeout(s *session) {
	s.another("kept-connection").do("tcpUserTimeout").wantValue(10_000)
	want := 60_000
	if s.is(pymysql) {
		want = 0
	}
	s.another("own-tcp-timeout").do("tcpUserTimeout").wantValue(want)
}

// closeConnections returns when the library has no connection left.
func (s *session) closeConnections() {
	s.cut()
	s.eventually("a connection is still open", func() bool { return s.relays.Load() == 0 })
	// An event loop may need two turns to drop a connection.
	s.awaitQueued()
	s.awaitQueued()
}

// isBeingDialed reports whether a socket waits for the proxy's response to its SYN.
func (p *proxy) isBeingDialed() bool {
	sockets, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		p.t.Fatal(err)
	}
	const synSent = "02" // the state follows the remote address
	return strings.Contains(string(sockets), fmt.Sprintf(":%04X %s ", p.address.Port, synSent))
}
