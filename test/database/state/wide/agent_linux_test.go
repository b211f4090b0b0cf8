package wide

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// This file has the agent as a proxy. Only the proxies count, and their floor is nginx.

// serveEcho responds to a request with its body, and to a WebSocket's message with one of the same size.
func serveEcho(port string) error {
	return http.ListenAndServe("127.0.0.1:"+port, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			body, _ := io.ReadAll(r.Body) // the caller checks the length
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			_, _ = w.Write(body)
			return
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		size, _ := strconv.Atoi(r.FormValue("size"))
		incoming, outgoing := frame(size, true), frame(size, false)
		_, err = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		for err == nil {
			if _, err = io.ReadFull(buffered, incoming); err == nil {
				_, err = conn.Write(outgoing)
			}
		}
	}))
}

// frame returns a binary message of a WebSocket, with at least 126 bytes. A client's has a mask.
func frame(size int, isMasked bool) []byte {
	const finalBinary, twoByteLength, eightByteLength, masked = 0x82, 126, 127, 0x80
	header := binary.BigEndian.AppendUint64([]byte{finalBinary, eightByteLength}, uint64(size))
	if size < 1<<16 {
		header = binary.BigEndian.AppendUint16([]byte{finalBinary, twoByteLength}, uint16(size))
	}
	if isMasked {
		header[1] |= masked
		header = append(header, "mask"...)
	}
	return append(header, bytes.Repeat([]byte{'x'}, size)...)
}

// proxy is a way to the echo service.
type proxy struct {
	address string
	pids    []int
}

// startAgent starts an agent with TLS, or a gateway if command is nil.
func (s *site) startAgent(name string, command proctest.Service, flags ...string) *proctest.Agent {
	if command != nil {
		flags = append(flags, "--peer-listen", s.Address())
	}
	a := s.NewAgent(name, command, slices.Concat(flags, s.tlsFlags)...)
	a.Start()
	a.AwaitReady()
	return a
}

func (s *site) startNginx(upstream string) proxy {
	address := s.Address()
	s.Must(os.WriteFile(s.Path("nginx.conf"), fmt.Appendf(nil, `
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	keepalive_requests 1000000; client_max_body_size 0; proxy_request_buffering off; proxy_max_temp_file_size 0;
	map $http_upgrade $hop { default upgrade; "" ""; }
	upstream service { server %s; keepalive 64; keepalive_requests 1000000; }
	server {
		listen %s;
		location / {
			proxy_pass http://service; proxy_http_version 1.1;
			proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $hop;
		}
	}
}`, upstream, address), 0o600))
	p := s.Command("nginx", "nginx", "-e", "stderr", "-p", s.Dir, "-c", s.Path("nginx.conf")).Start()
	s.AwaitListener("tcp", address)
	return proxy{address, []int{p.PID()}}
}

func (s *site) timeRequests(p proxy, callers, n, size int) time.Duration {
	body := strings.Repeat("x", size)
	send := func(i int) error {
		echo, err := s.request("POST", fmt.Sprint("http://", p.address, "/echo/", i%callers), body)
		if err == nil && len(echo) != size {
			return fmt.Errorf("got %d bytes, want %d", len(echo), size)
		}
		return err
	}
	s.Must(inParallel(callers, callers, send)) // it places the keys, and opens the connections
	return s.timeOf(p.pids, n, func() { s.Must(inParallel(callers, n, send)) })
}

func (s *site) timeMessages(p proxy, n, size int) time.Duration {
	conn, err := net.Dial("tcp", p.address)
	s.Must(err)
	defer func() { _ = conn.Close() }()
	s.Must(conn.SetDeadline(time.Now().Add(proctest.Timeout)))
	s.Must(errorOf(fmt.Fprintf(conn, "GET /echo/0?size=%d HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", size, p.address)))
	buffered := bufio.NewReader(conn)
	resp, err := http.ReadResponse(buffered, nil)
	s.Must(err)
	if resp.StatusCode != http.StatusSwitchingProtocols {
		s.T.Fatalf("open a WebSocket: got %s, want 101", resp.Status)
	}
	outgoing, incoming := frame(size, true), frame(size, false)
	return s.timeOf(p.pids, n, func() {
		for range n {
			s.Must(errorOf(conn.Write(outgoing)))
			s.Must(errorOf(io.ReadFull(buffered, incoming)))
		}
	})
}

func agentRows(b *testing.B) (rows []row) {
	const route = "--route=echo=/echo/{key}"
	var s *site
	proxies := lazily(func() map[string]proxy {
		s = newSite(b)
		agent := s.startAgent("agent", func(port string) []string { return append(ownCommand(b, "echo"), port) }, route)
		gateway := s.startAgent("gateway", nil, route)
		return map[string]proxy{
			"agent":             {agent.Listen, []int{agent.PID()}},
			"gateway and agent": {gateway.Listen, []int{gateway.PID(), agent.PID()}},
			"nginx":             s.startNginx(agent.Upstream),
		}
	})
	for _, via := range []string{"agent", "gateway and agent"} {
		for _, input := range []struct{ size, n int }{{800, 800}, {800_000, 32}} {
			add := func(feature string, measure func(proxy) time.Duration) {
				rows = append(rows, row{
					feature: feature, via: via, input: sizeText(input.size), floorName: "nginx",
					cost:  func() time.Duration { return measure(proxies()[via]) },
					floor: func() time.Duration { return measure(proxies()["nginx"]) },
				})
			}
			add("Request of one caller", func(p proxy) time.Duration { return s.timeRequests(p, 1, input.n, input.size) })
			add("Request of 16 callers", func(p proxy) time.Duration { return s.timeRequests(p, 16, input.n, input.size) })
			add("WebSocket message", func(p proxy) time.Duration { return s.timeMessages(p, input.n, input.size) })
		}
	}
	return rows
}
