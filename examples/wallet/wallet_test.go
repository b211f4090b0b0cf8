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

// startWallets starts two processes with one database.
func startWallets(t *testing.T) (first, second *servicetest.Process) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "wallets.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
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
func request(url, user, body string) (status int, response string, err error) {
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
	resp, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

// call sends a request that must succeed to a user's own wallet.
func call(base, user, path, body string) (b balance, err error) {
	status, response, err := request(base+"/wallets/"+user+path, user, body)
	if err != nil || status != http.StatusOK {
		return b, fmt.Errorf("%s of %s: got status %d, %q, %v", path, user, status, response, err)
	}
	return b, json.Unmarshal([]byte(response), &b)
}

func TestPayment_SurvivesAStop(t *testing.T) {
	first, second := startWallets(t)
	if _, err := call(first.URL, "ann", "/payments", `{"to": "bob", "amount": 30}`); err != nil {
		t.Fatal(err)
	}
	first.Stop()

	for user, want := range map[string]int64{"ann": -30, "bob": 30} {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			got, err := call(second.URL, user, "/balance", "")
			if err == nil && got.Balance == want {
				break
			}
			if err != nil || time.Now().After(deadline) { // the alarm has had enough time
				t.Fatalf("%s: got the balance %d, %v; want %d", user, got.Balance, err, want)
			}
		}
	}
}

func TestRequests_Rejected(t *testing.T) {
	first, _ := startWallets(t)
	const payment = `{"to": "bob", "amount": 1000000}`
	for _, tt := range []struct {
		user, path, body string
		want             int
	}{
		{"", "/wallets/ann/payments", payment, http.StatusUnauthorized},
		{"bob", "/wallets/ann/payments", payment, http.StatusForbidden},
		{"bob", "/credit/bob", payment, http.StatusNotFound},
		{"ann", "/wallets/ann/payments", `{"to": "bob", "amount": -1}`, http.StatusBadRequest},
		{"ann", "/wallets/ann/payments", payment, http.StatusOK},
		{"ann", "/wallets/ann/payments", payment, http.StatusConflict},
	} {
		if got, response, err := request(first.URL+tt.path, tt.user, tt.body); got != tt.want {
			t.Errorf("%s as %q: got status %d, %q, %v; want %d", tt.path, tt.user, got, response, err, tt.want)
		}
	}
}
