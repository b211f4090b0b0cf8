package connlimit

import (
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
)

// fakeConn is a connection that has a file descriptor until it is closed.
type fakeConn struct {
	net.Conn
	closed bool
}

type fakeFile struct {
	syscall.RawConn
	conn *fakeConn
}

func (c *fakeConn) SyscallConn() (syscall.RawConn, error) { return fakeFile{conn: c}, nil }
func (c *fakeConn) RemoteAddr() net.Addr                  { return nil }
func (c *fakeConn) Close() error                          { c.closed = true; return nil }

func (f fakeFile) Control(func(uintptr)) error {
	if f.conn.closed {
		return net.ErrClosed
	}
	return nil
}

// backlog is a listener that returns its connections and errors in order.
type backlog struct {
	net.Listener
	next []any
}

func (b *backlog) Accept() (net.Conn, error) {
	if len(b.next) == 0 {
		return nil, net.ErrClosed
	}
	x := b.next[0]
	b.next = b.next[1:]
	if err, ok := x.(error); ok {
		return nil, err
	}
	return x.(net.Conn), nil
}

func TestTable_Eviction(t *testing.T) {
	// Each letter is a connection: m of a member, b busy, i idle, c closed by its client, and u idle
	// but used after all others have connected. One more connection follows.
	for _, tt := range []struct {
		conns  string
		closed []int
	}{
		{"mbiiiii", nil},
		{"mbciiiii", nil},
		{"mbiiiiii", []int{2}},
		{"mbuiiiii", []int{3}},
		{"mmbbbbbi", []int{2}},
		{"mmmmmmmi", []int{7}},
		{"mmmmmmmm", []int{8}},
	} {
		reported := 0
		table := New(func() int { return 8 }, func(net.Addr) { reported++ })
		var conns []*fakeConn
		connect := func() *fakeConn {
			c := &fakeConn{}
			conns = append(conns, c)
			if got, _ := table.Listener(&backlog{next: []any{c}}).Accept(); (got == nil) != c.closed {
				t.Errorf("%s: Accept returned %v, want nil exactly if the connection was closed", tt.conns, got)
			}
			return c
		}
		for _, kind := range tt.conns {
			switch c := connect(); kind {
			case 'm', 'b':
				table.Usage(c).Begin(kind == 'm')
			case 'c':
				_ = c.Close()
			}
		}
		if i := slices.Index([]byte(tt.conns), 'u'); i >= 0 {
			table.Usage(conns[i]).Begin(true)
			table.Usage(conns[i]).End(true)
		}
		connect()
		var closed []int
		for i, c := range conns {
			if c.closed && (i == len(tt.conns) || tt.conns[i] != 'c') {
				closed = append(closed, i)
			}
		}
		if !slices.Equal(closed, tt.closed) || reported != len(closed) || table.Len() != 8 {
			t.Errorf("%s: closed %v, reported %d and kept %d; want %v closed and 8 kept", tt.conns, closed, reported, table.Len(), tt.closed)
		}
	}
}

func TestTable_DropsClosedConnections(t *testing.T) {
	table := New(func() int { return 1 << 30 }, nil)
	for range 1000 {
		table.admit(&fakeConn{closed: true})
	}
	if n := len(table.conns); n > 100 {
		t.Errorf("%d closed connections are tracked, want at most 100", n)
	}
}

func TestListener_RetriesWithoutMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := &fakeConn{}
		l := New(func() int { return 8 }, nil).Listener(&backlog{next: []any{syscall.ENOBUFS, syscall.ENOMEM, want}})
		if got, err := l.Accept(); got != want {
			t.Errorf("got %v, %v; want the connection", got, err)
		}
	})
}

func TestBudgetFor(t *testing.T) {
	for files, want := range map[int]Budget{256: {128, 32}, 2048: {1024, 256}, 65536: {64512, 256}} {
		if got := BudgetFor(files); got != want {
			t.Errorf("BudgetFor(%d) = %+v, want %+v", files, got, want)
		}
	}
}
