package holdproxy

import (
	"encoding/binary"
	"slices"
	"testing"
)

func postgres(kind byte, body string) string {
	return string(binary.BigEndian.AppendUint32([]byte{kind}, uint32(4+len(body)))) + body
}

func mysql(sequence byte, body string) string {
	return string([]byte{byte(len(body)), 0, 0, sequence}) + body
}

func (d *Database) send(c *connection, statements ...string) {
	for _, text := range statements {
		d.inspect("app", c, []byte(text))
	}
}

func TestAttribute(t *testing.T) {
	poll := []string{"BEGIN", "SELECT * FROM jobs WHERE due < 1000", "COMMIT"}
	laterPoll := []string{"BEGIN", "SELECT * FROM jobs WHERE due < 2345", "COMMIT"}
	preparedCommit := postgres('B', "S_1") + postgres('E', "") + postgres('S', "")
	for name, x := range map[string]struct {
		send func(d *Database, a, b *connection)
		want []Position
	}{
		"an update by ID on another connection": {func(d *Database, a, b *connection) {
			d.send(a, "SELECT key")
			d.send(b, "UPDATE 7", "COMMIT")
		}, []Position{{1, 0}, {1, 1}, {1, 2}}},
		"a transaction among background ones": {func(d *Database, a, b *connection) {
			d.send(a, "BEGIN", "UPDATE key")
			d.send(b, laterPoll...)
			d.send(a, "COMMIT")
			d.send(a, laterPoll...)
		}, []Position{{1, 0}, {1, 1}}},
		"another key's transaction": {func(d *Database, a, _ *connection) { d.send(a, "UPDATE other", "COMMIT") }, nil},
		"a column that is no COMMIT": {func(d *Database, a, _ *connection) {
			d.send(a, "UPDATE repositories SET last_commit = 1 WHERE id = 7")
		}, []Position{{0, 1}}},
		"a new connection to PostgreSQL": {func(d *Database, a, _ *connection) {
			d.send(a, "\x00\x00\x00\x08\x04\xd2\x16\x2f", "\x00\x00\x00\x09\x00\x03\x00\x00\x00", postgres('p', "secret"))
			d.send(a, postgres('Q', "-- ping\x00"), postgres('P', "UPDATE")+postgres('S', ""))
			d.send(a, postgres('B', "7")+postgres('E', "")+postgres('S', ""), postgres('Q', "-- why\nUPDATE\x00"), postgres('X', ""))
		}, []Position{{0, 1}, {0, 2}}},
		"a new connection to MySQL": {func(d *Database, a, _ *connection) {
			d.send(a, mysql(1, "login"), mysql(0, "\x0e"), mysql(0, "\x16UPDATE"), mysql(0, "\x177"), mysql(0, "\x191"))
			d.send(a, mysql(0, "\x191")+mysql(0, "\x03COMMIT"), mysql(0, "\x01"))
		}, []Position{{0, 1}, {0, 2}}},
		"a background query with binary parameters": {func(d *Database, a, _ *connection) {
			d.send(a, mysql(0, "\x191")+mysql(0, "\x16SELECT due"), mysql(0, "\x17later"))
		}, nil},
		"a prepared COMMIT that the background uses too": {func(d *Database, a, _ *connection) {
			d.send(a, "UPDATE key")
			a.inTransaction.Store(endsInTransaction([]byte(postgres('C', "UPDATE 1\x00") + postgres('Z', "T"))))
			d.send(a, preparedCommit)
			a.inTransaction.Store(endsInTransaction([]byte(postgres('Z', "I"))))
			d.send(a, preparedCommit)
		}, []Position{{1, 0}, {1, 1}}},
		"a binary key that a driver has escaped": {func(d *Database, a, _ *connection) {
			d.send(a, `SELECT '\'\0\n\\'`, "SELECT '''\x00\n\\\\'")
		}, []Position{{1, 0}, {2, 0}}},
		"TLS": {func(d *Database, a, _ *connection) { d.send(a, "\x16\x03hello", "noise") }, nil},
	} {
		var d Database
		d.send(&connection{}, poll...)
		d.send(&connection{}, preparedCommit)
		d.send(&connection{}, mysql(0, "\x16SELECT due"), mysql(0, "\x17early"))
		d.StopLearning()
		d.Watch("other")
		w := d.Watch("key", "'\x00\n\\")
		w.Follow()
		x.send(&d, &connection{}, &connection{})
		if got := w.Trace(anySender, 0); !slices.Equal(got, x.want) {
			t.Errorf("%s: got the positions %v, want %v", name, got, x.want)
		}
	}
}

func TestTrap_CountsFromItsMark(t *testing.T) {
	var d Database
	d.StopLearning()
	c, w := &connection{}, d.Watch("key")
	w.Follow()
	d.send(c, "load key")
	mark := w.Mark()
	d.send(c, "a stray query", "update key")
	if _, inTime := w.Trap(anySender, mark, Position{Named: 1}); inTime {
		t.Error("a trap for a past statement is in time")
	}
	trap, inTime := w.Trap(anySender, mark, Position{Named: 1, Unnamed: 1})
	d.send(c, "COMMIT")
	if !inTime || !trap.Caught() {
		t.Errorf("in time: %t, caught: %t; want the COMMIT to be caught", inTime, trap.Caught())
	}
}

func TestDatabase_RecognizesMongoDB(t *testing.T) {
	hello := "\x15\x00\x00\x00" + "\x01\x00\x00\x00" + "\x00\x00\x00\x00" + "\xd4\x07\x00\x00" + "hello"
	for first, want := range map[string]bool{hello: true, mysql(1, "a login to the database"): false} {
		var d Database
		if d.send(&connection{}, first); d.MongoDB() != want {
			t.Errorf("after %q, MongoDB = %t, want %t", first, !want, want)
		}
	}
}
