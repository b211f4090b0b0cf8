//go:build system && linux

package agent

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/websocket"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/placement"
)

// The test binary is also the service that agents run, and the benchmark's plain proxy.
func init() {
	switch {
	case len(os.Args) == 3 && os.Args[1] == "doc-service":
		runDocService(os.Args[2])
	case len(os.Args) == 4 && os.Args[1] == "plain-proxy":
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: os.Args[3]})
		proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 1024}
		log.Fatal(http.ListenAndServe(os.Args[2], proxy))
	}
}

// docService returns the command of a service for docRoute. port may be the path of a socket.
func docService(port string) []string {
	self, _ := os.Executable()
	return []string{self, "doc-service", port}
}

// nestedDocService runs the service as the command's child, in another session.
func nestedDocService(port string) []string {
	return append([]string{"sh", "-c", `setsid "$@" & wait`, "sh"}, docService(port)...)
}

const docRoute = "--route=doc=/docs/{key}"

func docID(key string) placement.Identity { return placement.Identity{Kind: "doc", Key: key} }

// docReply is what the service knows about a request.
type docReply struct {
	PID    int
	URI    string
	Header http.Header
}

// docEvent is a line of events.log, which all services of a test share.
type docEvent struct {
	What, Key, Epoch string // What is a hook's name, "finished" or "sigterm"
	Save             bool
	PID              int
	// Rivals is how many other processes that had started the key were alive at a start.
	Rivals int
}

func readDocEvents(text string) (events []docEvent) {
	for decoder := json.NewDecoder(strings.NewReader(text)); ; {
		var e docEvent
		if decoder.Decode(&e) != nil {
			return events
		}
		events = append(events, e)
	}
}

func recordDocEvent(e docEvent) {
	e.PID = os.Getpid()
	if f, err := os.OpenFile("events.log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644); err == nil {
		_ = json.NewEncoder(f).Encode(e)
		_ = f.Close()
	}
}

// runDocService serves until SIGTERM. The key "crash" makes it exit, and so on: see serveDocHook.
func runDocService(port string) {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	go func() {
		<-terminated
		recordDocEvent(docEvent{What: "sigterm"})
		os.Exit(0)
	}()
	mux := http.NewServeMux()
	mux.HandleFunc("POST /berth/{hook}", serveDocHook)
	mux.HandleFunc("/docs/crash", func(http.ResponseWriter, *http.Request) { os.Exit(3) })
	mux.HandleFunc("/docs/{key}/ok", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") })
	mux.HandleFunc("/docs/{key}/missing", http.NotFound)
	mux.Handle("/docs/{key}/socket", websocket.Handler(func(c *websocket.Conn) { _, _ = io.Copy(c, c) }))
	mux.HandleFunc("/docs/{key}/sleep/{duration}", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("type") {
			w.Header().Set("Content-Type", r.URL.Query().Get("type"))
			_, _ = io.WriteString(w, "begun\n")
			_ = http.NewResponseController(w).Flush()
		}
		d, _ := time.ParseDuration(r.PathValue("duration"))
		time.Sleep(d)
		recordDocEvent(docEvent{What: "finished", Key: r.PathValue("key")})
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(docReply{os.Getpid(), r.RequestURI, r.Header})
	})
	network, address := "unix", port
	if _, err := strconv.Atoi(port); err == nil {
		network, address = "tcp", "127.0.0.1:"+port
	}
	l, err := net.Listen(network, address)
	if err == nil {
		err = http.Serve(l, mux)
	}
	log.Fatal(err)
}

// serveDocHook records a hook. The keys refuse-HOOK, hang-HOOK and crash-HOOK make it fail.
func serveDocHook(w http.ResponseWriter, r *http.Request) {
	e := docEvent{What: r.PathValue("hook")}
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	earlier, _ := os.ReadFile("events.log")
	for _, old := range readDocEvents(string(earlier)) {
		if e.What == "start" && old.What == "start" && old.Key == e.Key && old.PID != os.Getpid() && proctest.Runs(old.PID) {
			e.Rivals++
		}
	}
	recordDocEvent(e)
	switch e.Key {
	case "refuse-" + e.What:
		http.Error(w, "refused", http.StatusInternalServerError)
	case "hang-" + e.What:
		time.Sleep(time.Hour)
	case "crash-" + e.What:
		os.Exit(3)
	}
}

// docEvents returns the events of a key, and those of no key.
func (l *agentLab) docEvents(key string) (events []docEvent, names string) {
	for _, e := range readDocEvents(l.Read("events.log")) {
		if e.Key == key || e.Key == "" {
			events, names = append(events, e), strings.TrimSpace(names+" "+e.What)
		}
	}
	return events, names
}

// awaitDocEvents waits until a key has exactly the named events, and returns them.
func (l *agentLab) awaitDocEvents(key, want string) (events []docEvent) {
	l.T.Helper()
	l.Await("the events of "+key, func() error {
		var got string
		events, got = l.docEvents(key)
		return wantEqual("events", got, want)
	})
	return events
}

func (l *agentLab) getDoc(address, path string, header ...string) (reply docReply) {
	l.T.Helper()
	resp := labRequest("GET", address, path, header...)
	l.Must(resp.want(200))
	l.Must(json.Unmarshal([]byte(resp.body), &reply))
	return reply
}

// openSocket opens a WebSocket for a key, and checks that it echoes.
func (l *agentLab) openSocket(address, key string) *websocket.Conn {
	l.T.Helper()
	c, err := websocket.Dial(fmt.Sprintf("ws://%s/docs/%s/socket", address, key), "", "http://"+address)
	l.Must(err)
	l.T.Cleanup(func() { _ = c.Close() })
	l.Must(c.SetDeadline(time.Now().Add(proctest.Timeout)))
	var got string
	l.Must(websocket.Message.Send(c, "hello"))
	l.Must(websocket.Message.Receive(c, &got))
	l.Must(wantEqual("echo", got, "hello"))
	return c
}

// closesWithin reports whether the other end closes a socket within d.
func closesWithin(c *websocket.Conn, d time.Duration) bool {
	_ = c.SetDeadline(time.Now().Add(d))
	_, err := io.Copy(io.Discard, c)
	return !os.IsTimeout(err)
}
