package differential

import (
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptrace"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/httproute"
)

// This file runs the program ./pages, and compares the responses of a key's owner and of another process.

var middlewareNames = strings.Fields(`none logs timeout chi early late late-checks late-bare late-deflate labels labels-early
	copies copies-chi caches caches-late early-caches session token envelope footer addresses combined`)

// pagePaths returns the paths that work without a hop.
func pagePaths() (paths []string) {
	// There, the middleware's own mistake corrupts the response.
	broken := regexp.MustCompile(`^/(late|late-bare|late-deflate|caches-late|envelope|footer)/precompressed|` +
		`^/(late-checks|late-bare|footer)/declared/|^/(.*caches.*|footer)/(address|precompressed-trailer)/`)
	for _, middleware := range middlewareNames {
		for _, page := range []string{"short", "long", "address", "declared", "precompressed", "precompressed-trailer"} {
			if path := "/" + middleware + "/" + page + "/"; !broken.MatchString(path) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

var (
	acceptsGzip = http.Header{"Accept-Encoding": {"gzip, deflate"}}
	behindProxy = http.Header{"X-Forwarded-For": {"192.0.2.1"}} // it accepts no encoding
)

// getPage returns what a client gets. That has USER for the client's address, and TOKEN for its cookie.
func getPage(t *testing.T, address, path string, header http.Header) observation {
	t.Helper()
	var random []string
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		random = append(random, info.Conn.LocalAddr().String(), "USER")
	}}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), http.MethodGet, "http://"+address+path, nil)
	check(t, err)
	req.Header = header
	resp, err := http1.RoundTrip(req)
	if err != nil {
		return observation{"status": "no response"}
	}
	defer resp.Body.Close()
	if cookies := resp.Cookies(); len(cookies) > 0 {
		random = append(random, cookies[len(cookies)-1].Value, "TOKEN") // the last one wins
	}
	replace := strings.NewReplacer(random...).Replace

	text, err := decodeBody(resp)
	text = replace(text)
	seen := observation{"status": fmt.Sprint(resp.StatusCode), "trailer": fmt.Sprint(resp.Trailer)}
	seen["body"] = fmt.Sprintf("%d bytes %.30q, CRC %x, error %v", len(text), text, crc32.ChecksumIEEE([]byte(text)), err)
	delete(resp.Header, "Date")
	if !strings.Contains(path, "/declared/") || resp.Header.Get("Content-Encoding") != "" {
		delete(resp.Header, "Content-Length") // see the table of exceptions
	}
	for name, values := range resp.Header {
		seen["header "+name] = replace(fmt.Sprint(values))
	}
	return seen
}

// decodeBody undoes one encoding.
func decodeBody(resp *http.Response) (_ string, err error) {
	var body io.Reader = resp.Body
	switch resp.Header.Get("Content-Encoding") {
	case "gzip":
		body, err = gzip.NewReader(body)
	case "deflate":
		body, err = zlib.NewReader(body)
	}
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(body)
	return string(text), err
}

// buildPages builds some files of the program with the library in the repository at root.
func buildPages(t *testing.T, root string, files ...string) string {
	program := filepath.Join(t.TempDir(), "pages")
	build := exec.Command("go", "-C", filepath.Join(root, "test/differential"), "build", "-buildvcs=false", "-o", program)
	for _, file := range files {
		build.Args = append(build.Args, proctest.RepoPath("test/differential/pages/"+file))
	}
	if log, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, log)
	}
	return program
}

// pages is a process of the program.
type pages struct {
	*proctest.Process
	address string
}

// pagesConfig describes the processes of one kind.
type pagesConfig struct {
	kind, server string
	hasPeerPort  bool
}

// startPages returns a new process, once it has joined.
func (c *cluster) startPages(t *testing.T, program string, config pagesConfig) pages {
	address, peerAddress := c.Address(), ""
	if config.hasPeerPort {
		peerAddress = c.Address()
	}
	command := []string{program, config.server, address, peerAddress, strings.Join(c.Servers, ","), config.kind}
	p := c.Command("pages-"+proctest.Port(address), command...).Start()
	proctest.Await(t, "the start of "+p.Name, func() bool { return strings.Contains(p.Log(), "serving") })
	return pages{p, address}
}

// startPair starts the owner of the key 1, and another process.
func (c *cluster) startPair(t *testing.T, ownerProgram, otherProgram string, config pagesConfig) (owner, other pages) {
	owner = c.startPages(t, ownerProgram, config)
	if got := getPage(t, owner.address, "/none/short/1", acceptsGzip); got["status"] != "200" {
		t.Fatalf("the first request got %v", got)
	}
	return owner, c.startPages(t, otherProgram, config)
}

// compareHop compares the owner's response for a path of the key 1 with those at another address. It passes
// each difference to report, with the state of any caches.
func compareHop(t *testing.T, owner pages, address, path string, tolerated []string, report func(what string, got observation, diff string)) {
	t.Helper()
	isPrecompressed := strings.Contains(path, "/precompressed")
	for i, header := range []http.Header{acceptsGzip, behindProxy} {
		direct, other := fmt.Sprint(path, "1?direct=", address, "&", i), fmt.Sprint(path, "1?other=", address, "&", i)
		want := getPage(t, owner.address, direct, header)
		if want["status"] != "200" || !strings.Contains(want["body"], "hello") || !strings.HasSuffix(want["body"], "<nil>") {
			t.Errorf("%s with %v: the owner's own response is %v, want a greeting", path, header, want)
		}
		steps := [][2]string{{"new", other}}
		if strings.Contains(path, "caches") {
			steps = append(steps, [2]string{"repeated", other}, [2]string{"cached by the owner", direct})
		}
		for _, step := range steps {
			got := getPage(t, address, step[1], header)
			tolerated := tolerated
			if step[0] == "repeated" && isPrecompressed {
				tolerated = []string{"header Content-Encoding"} // the forwarder's cache has stored it decoded
			}
			if diff := differences(got, want, tolerated); diff != "" {
				report(fmt.Sprintf("%s with %v, %s", path, header, step[0]), got, diff)
			}
		}
	}
}

func TestMiddleware(t *testing.T) {
	earlier := exec.Command(".ci/scripts/earlier-source")
	earlier.Dir = proctest.RepoPath(".")
	source, err := earlier.Output()
	check(t, err)
	released := buildPages(t, strings.TrimSpace(string(source)), "main.go", "middleware.go")
	current := buildPages(t, proctest.RepoPath("."), "main.go", "middleware.go")
	c := startCluster(t)
	fail := func(t *testing.T) func(string, observation, string) {
		return func(what string, _ observation, diff string) { t.Errorf("%s:\n%s", what, diff) }
	}

	for _, config := range []pagesConfig{{"one-port", "service", false}, {"two-ports", "service", true}, {"own-server", "outermost", false}} {
		t.Run(config.kind+": a hop changes nothing", func(t *testing.T) {
			owner := c.startPages(t, current, config)
			for i, path := range pagePaths() {
				if !strings.Contains(path, "/short/") {
					continue
				}
				keyed := fmt.Sprint(path, i+1) // the first is the key 1
				first := getPage(t, owner.address, keyed, acceptsGzip)
				if diff := differences(first, getPage(t, owner.address, keyed+"?again", acceptsGzip), nil); diff != "" {
					t.Errorf("%s: the first request differs from the second:\n%s", path, diff)
				}
			}
			other := c.startPages(t, current, config)
			router := httproute.Router{Client: c.client(t)}
			routes := http.NewServeMux()
			routes.Handle("/{middleware}/{page}/{key}", router.Forward(httproute.PathValue(config.kind, "key")))
			gateway := serve(t, listen(t), routes, 0)
			for _, path := range pagePaths() {
				compareHop(t, owner, other.address, path, nil, fail(t))
				if config.hasPeerPort { // elsewhere, a gateway cannot vouch for an address
					compareHop(t, owner, gateway, path, nil, fail(t))
				}
			}
		})

		if config.hasPeerPort {
			continue
		}
		t.Run(config.kind+": a hop from or to the last release changes nothing", func(t *testing.T) {
			for name, programs := range map[string][2]string{"old-owner": {released, current}, "old-forwarder": {current, released}} {
				mixed := pagesConfig{kind: name + "-" + config.kind, server: config.server}
				owner, other := c.startPair(t, programs[0], programs[1], mixed)
				for _, path := range pagePaths() {
					compareHop(t, owner, other.address, path, nil, fail(t))
				}
			}
		})
	}
}
