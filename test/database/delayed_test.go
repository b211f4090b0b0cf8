//go:build linux

package database

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lib/pq"
	"github.com/redis/go-redis/v9"

	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// delayingNetwork holds back the first packet that contains marker. To the client, that connection
// is broken. To the server, it stays open until deliver is called.
type delayingNetwork struct {
	marker  string
	holding atomic.Bool
	held    chan func()
}

func newDelayingNetwork(marker string) *delayingNetwork {
	return &delayingNetwork{marker: marker, held: make(chan func(), 1)}
}

func (n *delayingNetwork) Dial(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return &delayingConn{Conn: c, network: n}, nil
}

func (n *delayingNetwork) DialTimeout(network, address string, _ time.Duration) (net.Conn, error) {
	return n.Dial(network, address)
}

// deliver sends the packet, and waits until the server has responded.
func (n *delayingNetwork) deliver(t *testing.T) {
	t.Helper()
	select {
	case send := <-n.held:
		send()
	case <-time.After(time.Minute):
		t.Fatalf("no packet contained %q", n.marker)
	}
}

type delayingConn struct {
	net.Conn
	network *delayingNetwork
	broken  atomic.Bool
}

func (c *delayingConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(c.network.marker)) && c.network.holding.CompareAndSwap(false, true) {
		c.broken.Store(true)
		packet := slices.Clone(p)
		c.network.held <- func() {
			defer c.Conn.Close()
			_ = c.Conn.SetDeadline(time.Now().Add(time.Minute))
			_, _ = c.Conn.Write(packet)
			_, _ = c.Conn.Read(make([]byte, 1))
		}
	}
	if c.broken.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *delayingConn) Read(p []byte) (int, error) {
	if c.broken.Load() {
		return 0, io.EOF
	}
	return c.Conn.Read(p)
}

func (c *delayingConn) Close() error {
	if c.broken.Load() {
		return nil
	}
	return c.Conn.Close()
}

func evalOf(client *redis.Client) fence.Eval {
	return func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return client.Eval(ctx, script, keys, args...).Result()
	}
}

// emptyRedis returns a client of an empty database.
func emptyRedis(t *testing.T) *redis.Client {
	client := redisClient(t)
	if err := client.FlushAll(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	return client
}

// go-redis repeats a call whose connection broke. The first copy arrives after the next write.
func TestRedis_DelayedCopy(t *testing.T) {
	emptyRedis(t)
	network := newDelayingNetwork("first")
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: databasePaths["redis"], Dialer: func(_ context.Context, kind, address string) (net.Conn, error) {
		return network.Dial(kind, address)
	}})
	defer client.Close()
	d := redisDocument(t.Context(), &redisStore{client})
	for _, body := range []string{"first", "second"} {
		if err := d.write(7, body); err != nil {
			t.Fatal(err)
		}
	}
	network.deliver(t)
	if got, err := d.claim(8); got != "second" || err != nil {
		t.Errorf("claim = %q, %v; want second", got, err)
	}
}

func TestLua_Order(t *testing.T) {
	client := emptyRedis(t)
	for i, step := range []struct {
		token, writer, number string
		runs                  bool
	}{
		{"7", "a", "9", true},
		{"7", "a", "9", true}, // the reply was lost
		{"7", "a", "10", true},
		{"7", "a", "9", false},
		{"7", "b", "1", true}, // another process with the same token
		{"7", "a", "10", false},
		{"7", "a", "11", true},
		{"7", "b", "1", false},
		{"7", "b", "2", true},
		{"7", "a", "11", false},
		{"8", "a", "2", true},
		{"7", "a", "12", false},
	} {
		err := client.Eval(t.Context(), fence.FenceLua+fence.OrderLua+"return 1", []string{"r", "order"}, step.token, step.writer, step.number).Err()
		if (err == nil) != step.runs {
			t.Errorf("step %d, %+v: got error %v, want one only if it must not run", i, step, err)
		}
	}
	if got, want := client.Get(t.Context(), "order").Val(), fence.RedisToken(8)+" a=2"; got != want {
		t.Errorf("the key holds %q, want %q: a new token discards the earlier writers", got, want)
	}
}

// A call that another overtakes still runs, once, and sees only its own keys and arguments.
func TestRedis_ConcurrentCalls(t *testing.T) {
	client := emptyRedis(t)
	push := func(eval fence.Eval, item string) {
		script := fence.Script{Text: "return redis.call('RPUSH', KEYS[#KEYS], unpack(ARGV, 2))", Keys: []string{"list"}, Args: []any{item}}
		if _, err := fence.Redis(t.Context(), eval, "r", 7, script); err != nil {
			t.Errorf("push %s: %v", item, err)
		}
	}
	overtake := sync.OnceFunc(func() { push(evalOf(client), "fast") })
	push(func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		overtake()
		return evalOf(client)(ctx, script, keys, args...)
	}, "slow")
	if got, want := client.LRange(t.Context(), "list", 0, -1).Val(), []string{"fast", "slow"}; !slices.Equal(got, want) {
		t.Errorf("list = %q, want %q", got, want)
	}
}

// An application repeats a failed write. The first attempt's statement or commit arrives late.
func TestSQL_DelayedCopy(t *testing.T) {
	open := func(db *sql.DB) document { return sqlDocument(t.Context(), db) }
	for _, marker := range []string{"first", "COMMIT"} {
		t.Run(marker, func(t *testing.T) {
			direct := emptyPostgres(t)
			if _, err := open(direct).claim(7); err != nil {
				t.Fatal(err)
			}
			connector, err := pq.NewConnector(postgresSource(databasePaths["postgres"]))
			if err != nil {
				t.Fatal(err)
			}
			network := newDelayingNetwork(marker)
			connector.Dialer(network)
			db := sql.OpenDB(connector)
			defer db.Close()
			d, written := open(db), make(chan error, 1)
			go func() {
				_ = d.write(7, "first") // its connection breaks
				if err := d.write(7, "first"); err != nil {
					written <- fmt.Errorf("retry: %w", err)
					return
				}
				written <- d.write(7, "second")
			}()
			for len(written) == 0 && !waitsForLock(t, direct) {
				time.Sleep(5 * time.Millisecond)
			}
			network.deliver(t)
			if err := <-written; err != nil {
				t.Fatal(err)
			}
			if got, err := open(direct).claim(8); got != "second" || err != nil {
				t.Errorf("claim = %q, %v; want second", got, err)
			}
		})
	}
}

func emptyPostgres(t *testing.T) *sql.DB {
	t.Helper()
	s, err := openPostgres(databasePaths["postgres"])
	if err == nil {
		err = s.reset(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	db := emptyTable(t, s.(*sqlStore))
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// waitsForLock reports whether any session of PostgreSQL is waiting for a lock.
func waitsForLock(t *testing.T, db *sql.DB) (waits bool) {
	t.Helper()
	if err := db.QueryRow("SELECT count(*) > 0 FROM pg_locks WHERE NOT granted").Scan(&waits); err != nil {
		t.Fatal(err)
	}
	return waits
}

// A large write takes longer to send than the small ones beside it, so they always overtake it.
func TestRedis_SlowCallIsNotStarved(t *testing.T) {
	eval := evalOf(emptyRedis(t))
	var small sync.WaitGroup
	defer small.Wait()
	sends := 0
	err := fence.WriteRedis(t.Context(), func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		sends++
		if sends > 10 {
			return nil, fmt.Errorf("sent %d times", sends)
		}
		done := make(chan struct{})
		small.Go(func() {
			defer close(done)
			if err := fence.WriteRedis(ctx, eval, "r", 7, "progress", "x"); err != nil {
				t.Errorf("small write: %v", err)
			}
		})
		select {
		case <-done:
		case <-time.After(200 * time.Millisecond): // it waits for this call
		}
		return eval(ctx, script, keys, args...)
	}, "r", 7, "snapshot", "large")
	if err != nil {
		t.Errorf("large write: got %v, want nil", err)
	}
}

// In 0.2.0, a Redis user needed only these commands.
func TestRedis_MinimalACL(t *testing.T) {
	admin := emptyRedis(t)
	if err := admin.Do(t.Context(), "ACL", "SETUSER", "app", "on", ">secret", "~cart:*", "+@connection", "+eval", "+get", "+set").Err(); err != nil {
		t.Fatal(err)
	}
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: databasePaths["redis"], Username: "app", Password: "secret"})
	defer client.Close()
	for _, token := range []placement.Epoch{7, 7, 8} {
		if err := fence.WriteRedis(t.Context(), evalOf(client), "cart:epoch", token, "cart:items", "x"); err != nil {
			t.Errorf("write with token %d: got %v, want nil", token, err)
		}
	}
}
