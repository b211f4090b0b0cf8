package routes

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func validConfig() Config { return Config{Hooks: "/berth", Routes: []string{"doc=/docs/{key}"}} }

func TestInvalidRoutes(t *testing.T) {
	for route, want := range map[string]string{
		"/x/{key}":               "exactly one {key}",
		"a=/x/{id}":              "exactly one {key}",
		"a=/{key}/{key}":         "exactly one {key}",
		"a=/{key}?k={key}":       "exactly one {key}",
		"a b=/x/{key}":           "kind",
		"a=x/{key}":              "start with /",
		"a=/x//{key}":            `segment ""`,
		"a=/x/../{key}":          `segment ".."`,
		"a=/x-{key}":             `segment "x-{key}"`,
		"a=/{key...}/x":          "last segment",
		"a=/x?a=1&k={key}":       "must be KIND=",
		"a=/x?k={key...}":        "must be KIND=",
		"a=GET /x/{key}":         "must be KIND=",
		"a=/x Berth-Epoch:{key}": "cannot hold the key",
		"a=/x Host:a.{key}":      "must be KIND=",
		"a=/x Host:{key}.b:80":   "must be KIND=",
		"a=/x Cookie:={key}":     "must be KIND=",
		"a=/x/{key?}":            "cannot be optional",
		"a=/Docs/{key...}":       "same paths as --route",
		"a=/docs/{x}?k={key}":    "same paths as --route",
		"a=/berth/hooks/{key}":   "the path of the hooks",
	} {
		c := validConfig()
		c.Routes = append(c.Routes, route)
		if _, err := New(c); err == nil || !strings.HasPrefix(err.Error(), "invalid --route ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an invalid --route with %q", route, err, want)
		}
	}
}

func TestMatch(t *testing.T) {
	c := validConfig()
	c.Routes = append(c.Routes, "draft=/docs/drafts/{key}", "file=/t/{tenant}/files/{key...}", "room=/ws?room={key}", "cart=/api x-cart: {key}")
	c.Pass = []string{"/static/", "/docs/help"}
	checkMatches(t, c, map[string]string{
		"/docs/42":            "doc/42",
		"/docs/42/":           "doc/42",
		"/docs/42/edit?a;b":   "doc/42",
		"/%64ocs/a%20%C3%A9":  "doc/a é",
		"/docs/100%25":        "doc/100%",
		"/docs/42/a%2Fb":      "doc/42",
		"/docs/drafts/7":      "draft/7",
		"/t/x/files/a/b%2Fc":  "file/a/b/c",
		"/ws?x=1&room=a%26b":  "room/a&b",
		"/api/x\nX-Cart: 9":   "cart/9",
		"/static":             "pass",
		"/docs/help/x":        "pass",
		"http://host/docs/42": "doc/42",

		"/docs":                             "400",
		"/docs/":                            "400",
		"/docs//42":                         "400",
		"/docs/%FF":                         "400",
		"/docs/a%0Ab":                       "400",
		"/docs/a%2Fedit/|":                  "400",
		"/docs/a%2Fedit":                    "400",
		"/t/x%2Ffiles%2Fb/files/a":          "400",
		"/docs/a/../b":                      "400",
		"/docs/a/%2e%2E/b":                  "400",
		`/static/..\docs\b`:                 "400",
		"/static/..;/docs/b":                "400",
		"/docs/DRAFTS/7":                    "400",
		"/ws":                               "400",
		"/ws?room=":                         "400",
		"/ws?room=a&%72oom=b":               "400",
		"/ws?room=a;room=b":                 "400",
		"/api":                              "400",
		"/api\nX-Cart: 1\nX-Cart: 1":        "400",
		"/api\nX-Cart: 1\nX_Cart: 2":        "400",
		"/docs/" + strings.Repeat("k", 5e3): "400",

		"/": "404", "/documents/42": "404", "/staticx": "404", "*": "404",
	})
}

// With --pass /, nothing is rejected for lack of a route.
func TestMatch_PassAll(t *testing.T) {
	c := validConfig()
	c.Pass = []string{"/"}
	want := map[string]string{"/": "pass", "/docs/": "pass", "/berths": "pass", "/x/berth": "pass", "//docs/42": "400", "/DOCS/42": "400", "/docs%2F42": "400", "/docs;x/42": "400"}
	for _, path := range []string{
		"/berth", "/berth/activate", "//berth//activate", "/BERTH/activate", "/%62erth/activate", "/%2562erth/activate", "/berth%2Factivate", "/./berth/activate",
		"/docs/42/../../berth/activate", "/docs/42/%2e%2e%2f%2e%2e%2fberth/activate", `/berth\activate`, "/berth;x/activate", "/../berth/activate", "http://host/berth/activate",
	} {
		want[path] = "404"
	}
	checkMatches(t, c, want)
}

func TestMatch_Sources(t *testing.T) {
	c := validConfig()
	c.Routes = []string{"user=/me Cookie:sid={key?}", "shop=/shop Host:{key}.Example.com", "site=/site Host:{key}", "room=/ws?room={key?}"}
	checkMatches(t, c, map[string]string{
		"/me\nCookie: a=1; sid=s%3A7":         "user/s:7",
		"/me\nCookie: sid=\"7\"; sid=7":       "user/7",
		"/me\nCookie: sid = é%":               "user/é%",
		"/me\nCookie: sid=7\nCookie: sid=8":   "user/7",
		"/me\nCookie: xsid=7; sid=":           "pass",
		"/shop\nHost: ACME.example.com.:80":   "shop/acme",
		"/shop\nHost: a.b.example.com":        "400",
		"/shop\nHost: example.com":            "400",
		"/site\nHost: a.test:80":              "site/a.test",
		"/ws":                                 "pass",
		"/ws?room=7&fields=a;b&zoom=100%&%=1": "room/7",
		"/ws?room=7&a=1;room=8":               "400",
		"/ws?room=7%":                         "400",
		"/ws?room=7":                          "room/7",
		"/ws?room=&room=7":                    "400",
	})
}

func TestMatch_Endpoints(t *testing.T) {
	const preflight = "\nAccess-Control-Request-Method: POST"
	c := validConfig()
	c.Routes = append(c.Routes, "s=/mcp Id:{key}", "user=/app Cookie:sid={key}")
	c.Create = []string{
		"doc=POST /docs json:id={key}", "doc=POST /docs/new json:id={key}", "doc=POST /docs/{id}/copy json:id={key}",
		"s=POST /mcp Id:{key}", "user=/app/{path...} Set-Cookie:sid={key}",
	}
	c.Release = []string{"DELETE /docs/{key}"}
	checkMatches(t, c, map[string]string{
		"/docs":                       "pass creates",
		"/docs/":                      "pass creates",
		"/docs/new":                   "pass creates",
		"/docs/NEW":                   "400",
		"GET /docs/new":               "doc/new",
		"/docs/1/copy":                "doc/1 creates",
		"/docs/1/comments":            "doc/1",
		"/mcp":                        "pass creates",
		"/mcp\nId: 1":                 "s/1 creates",
		"GET /mcp":                    "400",
		"GET /app/a/b":                "pass creates",
		"DELETE /docs/1":              "doc/1 releases",
		"DELETE /docs/1/title":        "doc/1",
		"OPTIONS /mcp/x":              "400",
		"OPTIONS /mcp/x" + preflight:  "pass",
		"OPTIONS /docs" + preflight:   "pass",
		"OPTIONS /docs/1" + preflight: "doc/1",
	})
}

func TestMatch_Polls(t *testing.T) {
	c := Config{Routes: []string{"db=/db/{key}", "db=/io?db={key?}"}, Poll: []string{"/db/{key}/_changes", "GET /io"}}
	checkMatches(t, c, map[string]string{
		"GET /db/1/_changes?feed=longpoll": "db/1 polls",
		"POST /db/1/_changes":              "db/1 polls",
		"GET /db/1/_changes/x":             "db/1",
		"GET /db/1":                        "db/1",
		"GET /io/?db=1":                    "db/1 polls",
		"POST /io/?db=1":                   "db/1",
		"GET /io":                          "pass",
	})
}

func TestInvalidEndpoints(t *testing.T) {
	for _, test := range []struct{ flag, value, want string }{
		{"create", "doc=POST /docs", "must be 'KIND="},
		{"create", "doc=POST /docs/{key}", "must be 'KIND="},
		{"create", "doc=POST /docs json:a..b={key}", "must be 'KIND="},
		{"create", "doc=POST /docs Location:{key}", "must be 'KIND="},
		{"create", "doc=POST docs Id:{key}", "start with /"},
		{"create", "dog=POST /docs Id:{key}", "no --route has the kind"},
		{"create", "doc=POST /berth/x Id:{key}", "the path of the hooks"},
		{"release", "/docs/{key}", "must be 'METHOD"},
		{"release", "DELETE /docs", "no --route matches"},
		{"poll", "GET /docs", "no --route matches"},
		{"poll", "GET /docs/{key} now", "must be '[METHOD]"},
		{"poll", "/docs/{key}/changes?feed=longpoll", "neither a plain name"},
		{"poll", "get /docs/{key}", "start with /"},
	} {
		c := validConfig()
		values := map[string]*[]string{"create": &c.Create, "release": &c.Release, "poll": &c.Poll}
		*values[test.flag] = []string{test.value}
		_, err := New(c)
		if err == nil || !strings.HasPrefix(err.Error(), "invalid --"+test.flag) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want an invalid --%s with %q", test.value, err, test.flag, test.want)
		}
	}
}

// checkMatches takes request targets, which header lines may follow, and their results.
func checkMatches(t *testing.T, c Config, cases map[string]string) {
	t.Helper()
	table, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	for request, want := range cases {
		target, header, _ := strings.Cut(request, "\n")
		if !methodPrefix.MatchString(target) {
			target = "POST " + target
		}
		req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(target + " HTTP/1.1\n" + header + "\n\n")))
		if err != nil {
			t.Fatalf("%q: %v", request, err)
		}
		to, rejected := table.Match(req)
		got := to.ID.String()
		if rejected != nil {
			got = strconv.Itoa(rejected.Status)
		} else if to.ID.Key == "" {
			got = "pass"
		}
		if to.Creation != nil {
			got += " creates"
		}
		if to.Releases {
			got += " releases"
		}
		if to.IsPoll {
			got += " polls"
		}
		if got != want {
			t.Errorf("%.80q: got %s, want %s", request, got, want)
		}
	}
}

func TestMatch_ServiceSeesOneCookie(t *testing.T) {
	table, err := New(Config{Routes: []string{"user=/ Cookie:sid={key}"}})
	if err != nil {
		t.Fatal(err)
	}
	req := httptest.NewRequest("GET", "/admin", nil)
	req.Header["Cookie"] = []string{"a=1; sid=7; sid=8;b=2", "c=3; sid=9"}
	table.Match(req)
	if got, want := req.Header["Cookie"], []string{"a=1; sid=7;b=2", "c=3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Whatever surrounds the key neither changes it nor causes a rejection.
func TestMatch_OnlyTheKeyIsJudged(t *testing.T) {
	c := Config{Routes: []string{"k=/path/{key}", "k=/query?id={key}", "k=/header Id:{key}", "k=/cookie Cookie:id={key}", "k=/host Host:{key}.test"}}
	cases := map[string]string{}
	for _, source := range []string{"path", "query", "header", "cookie", "host"} {
		for _, noise := range []string{"", "a", "a=1;b=2", "a=%", "%zz=1", "a=id=8", "xid=8", "a=é|[]", "a=1&&a=2", `a="`} {
			cases[fmt.Sprintf("/%s/7/x?%s&id=7&%[2]s\nId: 7\nOther: %[2]s\nCookie: %[2]s; id=7; %[2]s\nHost: 7.test", source, noise)] = "k/7"
		}
	}
	checkMatches(t, c, cases)
}

func TestTable_CookieKinds(t *testing.T) {
	table, err := New(Config{Routes: []string{"cart=/carts/{key}", "user=/users/{key}", "user=/me Cookie:sid={key?}"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := table.CookieKinds(); len(got) != 1 || got[0] != "user" {
		t.Errorf("got %q, want only user", got)
	}
}
