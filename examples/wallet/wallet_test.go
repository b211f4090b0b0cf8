package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/service/servicetest"
)

const secret = "test secret"

func openDatabase(t *testing.T) *sql.DB {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "wallets.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1) // SQLite has one writer
	return db
}

// startWallets starts two processes with one database.
func startWallets(t *testing.T) (first, second *servicetest.Process) {
	return startWalletsOn(t, openDatabase(t))
}

func startWalletsOn(t *testing.T, db *sql.DB) (first, second *servicetest.Process) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	start := func(name string) *servicetest.Process {
		s, err := newService(t.Context(), db, secret)
		if err != nil {
			t.Fatal(err)
		}
		return servicetest.Start(t, cluster, name, s)
	}
	return start("wallet-1"), start("wallet-2")
}

var client = &http.Client{Timeout: time.Minute}

// request sends a request as a user, or without credentials. With a body, it is a POST.
func request(url, user, body string, idempotencyKey ...string) (status int, response string, err error) {
	method := "GET"
	if body != "" {
		method = "POST"
	}
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if user != "" {
		req.SetBasicAuth(user, passwordOf(secret, user))
	}
	for _, key := range idempotencyKey {
		req.Header.Set("Idempotency-Key", key)
		req.GetBody = nil // or net/http would hide a failure by resending
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

// call sends a request that must succeed to a user's own wallet.
func call(base, user, path, body string, idempotencyKey ...string) (b balance, err error) {
	status, response, err := request(base+"/wallets/"+user+path, user, body, idempotencyKey...)
	if err != nil || status != http.StatusOK {
		return b, fmt.Errorf("%s of %s: got status %d, %q, %v", path, user, status, response, err)
	}
	return b, json.Unmarshal([]byte(response), &b)
}

func TestPayment_SurvivesAStop(t *testing.T) {
	first, second := startWallets(t)
	if _, err := call(first.URL, "ann", "/payments", `{"to": "bob", "amount": 30}`, "a"); err != nil {
		t.Fatal(err)
	}
	first.Stop()

	awaitBalance(t, second.URL, "ann", -30)
	awaitBalance(t, second.URL, "bob", 30)
}

func awaitBalance(t *testing.T, base, user string, want int64) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		got, err := call(base, user, "/balance", "")
		if err == nil && got.Balance == want {
			return
		}
		if err != nil || time.Now().After(deadline) { // the message has had enough time
			t.Fatalf("%s: got the balance %d, %v; want %d", user, got.Balance, err, want)
		}
	}
}

func TestPayment_IdempotencyKey(t *testing.T) {
	first, second := startWallets(t)
	expect := func(key string, amount, wantStatus int, want string) {
		t.Helper()
		body := fmt.Sprintf(`{"to": "bob", "amount": %d}`, amount)
		status, got, err := request(second.URL+"/wallets/ann/payments", "ann", body, key)
		if status != wantStatus || !strings.Contains(got, want) {
			t.Errorf("key %q: got status %d, %q, %v; want %d, %q", key, status, got, err, wantStatus, want)
		}
	}
	expect("a", 30, http.StatusOK, `{"balance":-30,"sent":1}`)
	expect("b", amountMax, http.StatusConflict, "too low")
	if _, err := call(first.URL, "bob", "/payments", `{"to": "ann", "amount": 30}`, "a"); err != nil {
		t.Fatal(err)
	}
	first.Stop()
	awaitBalance(t, second.URL, "ann", 0)

	expect("a", 30, http.StatusOK, `{"balance":-30,"sent":1}`)
	expect("b", amountMax, http.StatusConflict, "too low") // although the balance would now allow it
	expect("a", 31, http.StatusUnprocessableEntity, "another payment")
	expect("", 30, http.StatusBadRequest, "needs the header")
	expect("c", 1, http.StatusOK, `{"balance":-1,"sent":2}`)
}

func TestRequests_Rejected(t *testing.T) {
	first, _ := startWallets(t)
	const payment = `{"to": "bob", "amount": 1000000}`
	if got, response, err := request(first.URL+"/wallets/ann/payments", "ann", payment); got != http.StatusBadRequest {
		t.Errorf("without an idempotency key: got status %d, %q, %v; want 400", got, response, err)
	}
	for i, tt := range []struct {
		user, path, body string
		want             int
	}{
		{"", "/wallets/ann/payments", payment, http.StatusUnauthorized},
		{"bob", "/wallets/ann/payments", payment, http.StatusForbidden},
		{"ann", "/wallets/ann/payments", `{"to": "bob", "amount": -1}`, http.StatusBadRequest},
		{"ann", "/wallets/ann/payments", payment, http.StatusOK},
		{"ann", "/wallets/ann/payments", payment, http.StatusConflict},
	} {
		if got, response, err := request(first.URL+tt.path, tt.user, tt.body, fmt.Sprint(i)); got != tt.want {
			t.Errorf("%s as %q: got status %d, %q, %v; want %d", tt.path, tt.user, got, response, err, tt.want)
		}
	}
}

// A stored field that the type lacks may hold money, so the wallet must not load without it. That is why the
// example has no schema number: a higher number would drop such a field.
func TestWallet_UnknownFieldIsNotDropped(t *testing.T) {
	db := openDatabase(t)
	first, _ := startWalletsOn(t, db)
	const withTransfer = `{"Balance":-5,"Sent":1,"Outbox":[{"From":"ann","To":"bob","Number":1,"Amount":5}]}`
	const insert = "INSERT INTO berth_state VALUES ('wallet/ann', 0, 0, $1), ('wallet/bob', 0, 0, $2)"
	if _, err := db.Exec(insert, withTransfer, `{"Balance":7,"Sent":0}`); err != nil {
		t.Fatal(err)
	}
	awaitBalance(t, first.URL, "bob", 7)
	if _, err := call(first.URL, "ann", "/payments", `{"to": "bob", "amount": 1}`, "a"); err == nil {
		t.Error("a wallet with an unknown field has made a payment")
	}
	var stored string
	err := db.QueryRow("SELECT value FROM berth_state WHERE identity = 'wallet/ann'").Scan(&stored)
	if err != nil || stored != withTransfer {
		t.Errorf("got the row %s, %v; want it unchanged", stored, err)
	}
}
