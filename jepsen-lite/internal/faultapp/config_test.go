package faultapp

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/freeport"
)

func validConfig(t *testing.T) Config {
	return Config{Write: "POST /{key}", Command: []string{"service", "{listen}"}, Lease: leaseMin, Logf: t.Logf}
}

func TestNewRun_NamesTheMistake(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"--write is required":       func(c *Config) { c.Write = "" },
		"without a host":            func(c *Config) { c.Write = "POST http://localhost/{key}" },
		"invalid path":              func(c *Config) { c.Write = "POST /%zz/{key}" },
		"{id} in --write":           func(c *Config) { c.Write = "POST /{id}" },
		"needs its own keys":        func(c *Config) { c.Write = "POST /42" },
		"{value} in --read":         func(c *Config) { c.Read = "GET /{key}/{value}" },
		"invalid --header":          func(c *Config) { c.Headers = []string{"Bearer s3cret"} },
		"at most one group":         func(c *Config) { c.Count = "(a)(b)" },
		"selects a set":             func(c *Config) { c.Write, c.Count = "POST /{key} {value}", "(.)" },
		"command is missing":        func(c *Config) { c.Command = nil },
		"lacks {listen}":            func(c *Config) { c.Command = c.Command[:1] },
		"{port} in the command":     func(c *Config) { c.Command[1] = ":{port}" },
		"--database is not set":     func(c *Config) { c.Command[0] = "{database}" },
		"must be HOST:PORT":         func(c *Config) { c.Database = "redis://:s3cret@localhost:1" },
		`invalid --faults "pauses"`: func(c *Config) { c.Faults = []string{"pauses"} },
		"invalid --lease":           func(c *Config) { c.Lease = 0 },
	} {
		c := validConfig(t)
		change(&c)
		_, err := newRun(t.Context(), c)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("got %v, want %q and no secret", err, want)
		}
	}
}

func TestCommand_KeepsWildcardsAndVariables(t *testing.T) {
	c := validConfig(t)
	c.Command = []string{"--route", "a=/{name}/{key}", "--create=a=POST /{game} json:id={key}", "${HOME}", "", "{listen}", "{name}"}
	if err := c.validate(); err != nil {
		t.Error(err)
	}
	want := append(slices.Clone(c.Command[:6]), "app-1")
	if got := c.fillCommand(strings.NewReplacer("{name}", "app-1")); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSecrets(t *testing.T) {
	for _, c := range []Config{
		{Headers: []string{"Authorization: Bearer s3cret"}},
		{Headers: []string{"Cookie: a=b; session=s3cret"}},
		{Write: "POST /{key}?api_key=s3cret&x=1"},
		{Write: `POST /{key} {"password": "s3cret"}`},
		{Prepare: "login --password s3cret"},
		{Command: []string{"redis://:s3cret@{database}"}},
		{Command: []string{"root:s3cret@tcp({database})/"}},
		{Command: []string{"env", "PGPASSWORD=s3cret"}},
		{Command: []string{"user=a password='s3cret too'"}},
		{Command: []string{"--db-password", "s3cret"}},
	} {
		var s secrets
		if got := s.extract(c).commandLine() + s.hide(" rejected s3cret"); strings.Contains(got, "s3cret") {
			t.Errorf("got %q, want no secret", got)
		}
		if got := c.commandLine(); !strings.Contains(got, "s3cret") {
			t.Errorf("the original has become %q", got)
		}
	}
}

func TestApplyPrepared(t *testing.T) {
	var k key
	err := k.applyPrepared("\ufeffCookie: a=b \r\n\r\nKEY=user-7")
	if err != nil || k.name != "user-7" || !slices.Equal(k.headers, []header{{"Cookie", "a=b"}}) {
		t.Errorf("got %q, %v, %v; want the key and the header", k.name, k.headers, err)
	}
	for _, output := range []string{"INSERT 0 1", `{"token":"x"}`, "KEY=", "KEY=a/../b"} {
		if err := (&key{name: "k"}).applyPrepared(output); err == nil {
			t.Errorf("%q was accepted, want an error", output)
		}
	}
}

// A partial body would look like lost writes.
func TestFetch_RejectsPartialBodies(t *testing.T) {
	for want, handler := range map[string]http.HandlerFunc{
		"more than": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, strings.Repeat("x", bodyBytesMax+1))
		},
		"unexpected EOF": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") },
	} {
		server := httptest.NewServer(handler)
		request, _ := http.NewRequest(http.MethodGet, server.URL, nil)
		if err := new(response).fetch(request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		server.Close()
	}
}

func TestNewRequest_TakesTheHeadersOfABrowser(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-None-Match") != "" {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		compressed := gzip.NewWriter(w)
		_, _ = io.WriteString(compressed, r.Header.Get("Cookie"))
		_ = compressed.Close()
	}))
	defer server.Close()
	c := validConfig(t)
	c.Read = "GET /{key}"
	c.Headers = []string{
		":authority: example.com", "accept-encoding: gzip, deflate, br, zstd", "Connection: keep-alive", "Content-Length: 17",
		`If-None-Match: W/"2a"`, `sec-ch-ua: "Not)A;Brand";v="8"`, "Cookie: a=b",
	}
	w, err := parseWorkload(&c)
	if err != nil {
		t.Fatal(err)
	}
	request, err := w.read.newRequest(t.Context(), server.Listener.Addr().String(), w.headers, strings.NewReplacer("{key}", "k"))
	if err != nil {
		t.Fatal(err)
	}
	var r response
	if err := r.fetch(request); err != nil || r.body != "a=b" {
		t.Errorf("got status %d, body %q, %v; want the cookie as text", r.Status, r.body, err)
	}
}

func TestExplainNotReady_NamesTheUpstreamOfAnAgent(t *testing.T) {
	ports, err := freeport.Take(portsEach)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close()
	for upstream, want := range map[string]string{
		loopback(ports.First + 1): "waits for its service, which does not listen at --upstream",
		"127.0.0.1:1":             "waits for its service at --upstream 127.0.0.1:1: give each instance its own address",
	} {
		in := instance{port: ports.First, process: process{args: []string{"berth", "agent", "--upstream", upstream}}}
		if got := in.explainNotReady(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWords_HaveEachFormOfAUUID(t *testing.T) {
	k := key{name: "6162636a-6566-6768-696a-6b6c6d6e6f70", prefix: "abcdefgh"}
	for _, want := range []string{k.name, "6162636A65666768696A6B6C6D6E6F70", "abcjefghijklmnop"} {
		if !slices.Contains(k.words(), want) {
			t.Errorf("got %q, want %q among them", k.words(), want)
		}
	}
	if k.name = "7"; slices.Contains(k.words(), "7") {
		t.Error("the key 7 is a word, but any statement may contain it")
	}
}
