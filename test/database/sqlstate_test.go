//go:build linux

package database

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// TestStore checks what package sqlstate guarantees beyond the contract.
func TestStore(t *testing.T) {
	runCases(t, stores, map[string]func(*testing.T, *site){
		"keys":         testKeys,
		"values":       testValues,
		"invalid rows": testInvalidRows,
		"order":        testOrder,
		"serializable": testSerializable,

		"failover":               testFailover,
		"one timeout":            testResumesAfterOneTimeout,
		"idle timeout":           testIdleTimeout,
		"retry after a takeover": testRetryAfterTakeover,
		"connections":            testConnections,
		"pool settings":          testPoolSettings,
		"shapes":                 testShapes,
	})
}

func testKeys(t *testing.T, site *site) {
	s := site.start(t)
	keys := []string{"e", "E", "e ", "é", "e\u0301", "😀", "😁", "ß", "ss", "1", "1.0", "'; --", "\\", "?", "%"}
	for _, key := range keys {
		claim(t, s, key, 7, "")
		check(t, write(t, s, key, 7, key+"\x00"))
	}
	for _, key := range keys {
		claim(t, s, key, 8, key+"\x00")
	}
	longest := placement.Identity{Kind: strings.Repeat("k", placement.KindBytesMax), Key: strings.Repeat("x", placement.KeyBytesMax)}
	_, err := direct(s).Claim(t.Context(), longest, math.MaxInt64)
	check(t, err)
	check(t, direct(s).Write(t.Context(), longest, math.MaxInt64, nil))
}

func testValues(t *testing.T, site *site) {
	h := newHost(t, site.start(t))
	largest := strings.Repeat("x", sqlstate.ValueBytesMax-len(`[""]`))
	if _, err := h.add(t, 1, largest+"x"); !errors.Is(err, sqlstate.ErrValue) || !errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("an oversized value: got %v, want ErrValue and ErrNotWritten", err)
	}
	epoch, err := h.add(t, 1, largest)
	check(t, err)
	claim(t, h.carts, 1, epoch, largest)
	_, err = h.do(t, 1, h.carts.Delete)
	check(t, err)
	check(t, site.admin.QueryRow("SELECT epoch FROM berth_state WHERE value IS NULL").Scan(&epoch))
}

func testInvalidRows(t *testing.T, site *site) {
	s := site.start(t)
	claim(t, s, 1, 7, "")
	for _, value := range []string{"", "{}", `["a"`, `["a"] x`, `["a", 1]`, "[]" + strings.Repeat(" ", sqlstate.ValueBytesMax)} {
		site.exec(t, "UPDATE berth_state SET value = '"+value+"'")
		if _, err := direct(s).Claim(t.Context(), cart(1), 8); !errors.Is(err, sqlstate.ErrValue) {
			t.Errorf("%.20q: got %v, want ErrValue", value, err)
		}
		var after string
		if err := site.admin.QueryRow("SELECT value FROM berth_state WHERE identity = 'cart/1'").Scan(&after); after != value || err != nil {
			t.Errorf("%.20q has become %.20q, %v", value, after, err)
		}
	}
}

// A write arrives after the next one of the same owner.
func testOrder(t *testing.T, site *site) {
	m := site.machine(t)
	s := site.open(t, m)
	claim(t, s, 1, 7, "")
	m.cutAt.Store(new(func(packet []byte) bool { return bytes.Contains(packet, []byte("first")) }))
	check(t, write(t, s, 1, 7, "first")) // on another connection
	check(t, write(t, s, 1, 7, "second"))
	(<-m.held)()
	claim(t, s, 1, 8, "second")
}

// Owners of different rows never fail because of each other.
func testSerializable(t *testing.T, site *site) {
	concurrently(t, map[string]int{"1": 1, "2": 2, "3": 3, "4": 4}, func(t *testing.T, process int) {
		m := site.machine(t)
		if strings.HasPrefix(m.source, "postgres:") {
			m.source += "&default_transaction_isolation=serializable"
		}
		s := site.open(t, m)
		for n := range 25 {
			claim(t, s, fmt.Sprint(process, n), 7, "")
			check(t, write(t, s, fmt.Sprint(process, n), 7, "a"))
		}
	})
}

func TestStore_MySQLWithoutAutocommit(t *testing.T) {
	m := newSite(t, subject{driver: "mysql"}).machine(t)
	m.source += "?autocommit=0"
	if _, err := sqlstate.Open[int](t.Context(), m.db(t)); err == nil || !strings.Contains(err.Error(), "autocommit is off") {
		t.Errorf("got %v, want an error about autocommit", err)
	}
}

func TestStore_Types(t *testing.T) {
	site := newSite(t, subject{driver: "sqlite"})
	if got, err := roundTrip(t.Context(), site, 1, *big.NewInt(5)); err != nil || got.Int64() != 5 {
		t.Errorf("big.Int: got %v, %v; want 5", &got, err)
	}
	_, unexported := roundTrip(t.Context(), site, 2, struct{ n int }{1})
	_, unencodable := roundTrip(t.Context(), site, 3, math.NaN())
	_, undecodable := roundTrip(t.Context(), site, 4, struct{ S fmt.Stringer }{big.NewInt(1)})
	for _, err := range []error{unexported, unencodable, undecodable} {
		if !errors.Is(err, sqlstate.ErrValue) {
			t.Errorf("got %v, want ErrValue", err)
		}
	}
	claim(t, openStore(t, site.machine(t)), 4, 9, "")
}

func roundTrip[T any](ctx context.Context, site *site, key int, v T) (T, error) {
	s, err := sqlstate.Open[T](ctx, site.admin)
	if err != nil {
		return v, err
	}
	_, err = direct(s).Claim(ctx, cart(key), 7)
	if err := errors.Join(err, direct(s).Write(ctx, cart(key), 7, v)); err != nil {
		return v, err
	}
	return direct(s).Claim(ctx, cart(key), 8)
}
