package differential

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
)

// observation is what a handler saw and what its client got, by the name of each fact.
type observation map[string]string

// exception is a row of the table in docs/routing.md.
type exception struct {
	row     string
	applies func(x exchange, p path) bool
	facts   []string // that may differ; nil if the path does not support the exchange
}

func isRelayed(_ exchange, p path) bool { return p.relayed }

// inMiddleware reports whether the request passes a framework's middleware before it is forwarded.
func inMiddleware(x exchange, p path, framework string) bool {
	return p.forwarder && x.site.inside && x.site.name == framework
}

var exceptions = []exception{
	{"Connection", isRelayed, []string{"request protocol", "request header Proxy-Authorization", "response header Connection"}},
	{"Connection", func(_ exchange, p path) bool { return p.secure }, []string{"request header Expect"}},
	{"Framing", func(x exchange, p path) bool {
		declared := x.declareLength && x.header.Get("Accept-Encoding") == "" // compression removes the header
		return p.relayed && !declared
	}, []string{"response header Content-Length"}},
	{"Framing", func(x exchange, p path) bool { return p.relayed && x.size == 0 }, []string{"request header Content-Length"}},
	{"Informational responses", func(x exchange, p path) bool {
		return (p.relayed || x.site.serial) && x.reading == readsNever
	}, []string{"status 100"}},
	{"Middleware around the router", func(x exchange, p path) bool {
		return inMiddleware(x, p, "echo") && x.content == gzipText
	}, nil},
	{"Middleware around the router", func(x exchange, p path) bool {
		return inMiddleware(x, p, "echo")
	}, []string{"request header Accept-Encoding"}},
	{"Middleware around the router", func(x exchange, p path) bool {
		return inMiddleware(x, p, "csrf") && (x.content == encodedForm || x.content == multipartForm)
	}, []string{"request header Content-Length"}},
	{"Middleware around the router", func(x exchange, p path) bool {
		_, removed := x.responseHeader["X-Frame-Options"]
		return p.forwarder && x.site.inside && removed
	}, []string{"response header X-Frame-Options"}},
	{"Middleware around the router", func(x exchange, p path) bool {
		return p.forwarder && x.site.inside && x.rest == "gorilla" // it ignores the headers of middleware
	}, []string{
		"response header X-Frame-Options", "response header X-Token", "response header Vary",
		"response header X-Content-Type-Options", "response header X-Xss-Protection", "response header Pragma",
		"response header Cache-Control", "response header Expires", "response header X-Accel-Expires",
	}},
	{"Middleware around the router", func(x exchange, p path) bool {
		compresses := inMiddleware(x, p, "chi") || inMiddleware(x, p, "echo")
		return compresses && x.header.Get("Accept-Encoding") != ""
	}, []string{"response header Content-Encoding", "response header Content-Length", "response header Vary"}},
	{"Middleware around the router", func(x exchange, p path) bool {
		return inMiddleware(x, p, "echo") && x.responseHeader.Get("Content-Type") == "" // Gzip guesses one
	}, []string{"response header Content-Type"}},
	{"The agent", func(x exchange, p path) bool { return p.agent && (x.http2 || strings.Contains(x.key, "%2F")) }, nil},
	{"The agent", func(_ exchange, p path) bool { return p.agent }, []string{
		"request header Berth-Identity", "request header Berth-Epoch", "request header X-Forwarded-For",
	}},
}

func TestExceptionsAreDocumented(t *testing.T) {
	manual, err := os.ReadFile("../../docs/routing.md")
	check(t, err)
	for _, e := range exceptions {
		if !strings.Contains(string(manual), "\n| "+e.row+" |") {
			t.Errorf("docs/routing.md has no row %q", e.row)
		}
	}
}

// compare runs send against the bare application and along each path, and reports the differences.
func compare(t *testing.T, bare string, paths []path, x exchange, send func(address string) observation) {
	t.Helper()
	want := send(bare)
	if want["handler runs"] != "1" || want["flush"] != "" {
		t.Errorf("the bare application failed: %v\n%+v", want, x)
		return
	}
	for _, p := range paths {
		tolerated, supported := tolerance(x, p)
		if !supported {
			continue
		}
		delete(want, "key")
		if !p.agent {
			want["key"], _ = url.PathUnescape(x.key)
		}
		if diff := differences(send(p.address), want, tolerated); diff != "" {
			t.Errorf("%s of %v:\n%s%+v", p.name, x.site, diff, x)
		}
	}
}

func tolerance(x exchange, p path) (facts []string, supported bool) {
	for _, e := range exceptions {
		if !e.applies(x, p) {
			continue
		}
		if e.facts == nil {
			return nil, false
		}
		facts = append(facts, e.facts...)
	}
	return facts, true
}

func differences(got, want observation, tolerated []string) string {
	all := maps.Clone(got)
	maps.Copy(all, want)
	var text strings.Builder
	for _, fact := range slices.Sorted(maps.Keys(all)) {
		if got[fact] != want[fact] && !slices.Contains(tolerated, fact) {
			fmt.Fprintf(&text, "%s: got <%s>, want <%s>\n", fact, got[fact], want[fact])
		}
	}
	return text.String()
}
