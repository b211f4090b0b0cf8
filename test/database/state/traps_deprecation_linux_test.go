package state

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// deprecationTraps check that no statement uses what MySQL has deprecated, because a later version may reject it.
// They are not for MariaDB.
var deprecationTraps = []trap{{"no-deprecated-statement", onMySQL, noDeprecatedStatement}}

func noDeprecatedStatement(s *session) {
	s = s.newSession(s.t, newTableName())
	s.record()
	s.openAs(unprivilegedUser, "").wantSuccess()
	s.add("a").wantItems("a")
	s.do("list").wantSuccess()
	want := []string{"CREATE TABLE", "GREATEST", "SET value", "ORDER BY"}
	if s.is(mysql2) {
		s.timeOutWrite(timedOut)
		want = append(want, "processlist", "KILL QUERY")
	}
	s.wantNoDeprecation(s.database, want...)
}

func noDeprecatedStatementInGo(t *testing.T, d *database) {
	l := proctest.New(t)
	network := newProxy(t, d)
	network.record()
	db, err := sql.Open("mysql", d.user+"@tcp("+network.address.String()+")/test")
	l.Must(err)
	t.Cleanup(func() { _ = db.Close() })
	counters, err := sqlstate.OpenWith[int](t.Context(), db, sqlstate.Options{Table: newTableName()})
	l.Must(err)

	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: proctest.Timeout})
	kinds := map[string]lookupclient.Kind{"counter": counters.Kind(lookupclient.Kind{})}
	member := cluster.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})
	set := func(ctx context.Context, a *lookupclient.Activation) error { return counters.Set(ctx, a, 1) }
	id := placement.Identity{Kind: "counter", Key: "1"}
	l.Must(cluster.Client().Reach(t.Context(), id, func(ctx context.Context, p lookupclient.Placement) error {
		return member.Do(ctx, p.Identity, p.Epoch, set)
	}))
	for _, err := range counters.List(t.Context(), "counter") {
		l.Must(err)
	}
	network.wantNoDeprecation(d, "CREATE TABLE", "GREATEST", "SET value", "ORDER BY")
}

// wantNoDeprecation sends each recorded statement to the server, and checks the warnings.
// Each of the parts must occur in a statement, so that the check cannot pass for lack of statements.
func (p *proxy) wantNoDeprecation(d *database, parts ...string) {
	statements := p.statementsOfMySQL()
	for _, part := range parts {
		if !strings.Contains(strings.Join(statements, "\n"), part) {
			p.t.Errorf("got the statements %q, want one with %q", statements, part)
		}
	}
	for _, statement := range statements {
		for _, warning := range warningsOf(p.t, d, statement) {
			if strings.Contains(warning, "deprecated") {
				p.t.Errorf("%s: got the warning %q, want none", statement, warning)
			}
		}
	}
}

// statementsOfMySQL returns the distinct statements in the recorded packets.
func (p *proxy) statementsOfMySQL() (statements []string) {
	const comQuery, comPrepare = 0x03, 0x16
	for _, packet := range splitMySQLPackets(p.recordedPackets()) {
		// A command has 3 bytes of length, the sequence number 0, and its type.
		isCommand := len(packet) > 5 && packet[3] == 0
		if isCommand && (packet[4] == comQuery || packet[4] == comPrepare) {
			// mysql2 sends an empty list of query attributes before the text.
			statements = append(statements, strings.TrimPrefix(packet[5:], "\x00\x01"))
		}
	}
	slices.Sort(statements)
	return slices.Compact(statements)
}

// splitMySQLPackets separates the packets that have arrived in one read. That happens after the command that closes a
// prepared statement, because that command has no response.
func splitMySQLPackets(reads []string) (packets []string) {
	const headerBytes = 4
	for _, rest := range reads {
		for len(rest) >= headerBytes {
			length := int(rest[0]) | int(rest[1])<<8 | int(rest[2])<<16
			end := min(headerBytes+length, len(rest))
			packets, rest = append(packets, rest[:end]), rest[end:]
		}
	}
	return packets
}

func warningsOf(t testing.TB, d *database, statement string) (warnings []string) {
	must := func(err error) {
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	conn, err := d.Conn(t.Context())
	must(err)
	defer conn.Close()
	// A deprecated table causes its warning only when it is read. Other statements must not take effect again.
	isRead := strings.HasPrefix(statement, "SELECT") || strings.HasPrefix(statement, "SHOW")
	if isRead && !strings.Contains(statement, "?") {
		_, err := conn.ExecContext(t.Context(), statement)
		must(err)
	} else {
		prepared, err := conn.PrepareContext(t.Context(), statement)
		must(err)
		defer prepared.Close()
	}
	rows, err := conn.QueryContext(t.Context(), "SHOW WARNINGS")
	must(err)
	defer rows.Close()
	for rows.Next() {
		var level, code, message string
		must(rows.Scan(&level, &code, &message))
		warnings = append(warnings, message)
	}
	must(rows.Err())
	return warnings
}
