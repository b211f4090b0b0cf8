package connpool

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// newPipePool returns a pool that calls serve for the first request of each connection.
func newPipePool(t *testing.T, serve func(net.Conn, *http.Request)) *Pool {
	return &Pool{Timeout: time.Minute, IsUnaccepted: IsUnaccepted, Unread: Unread, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			if req, err := http.ReadRequest(bufio.NewReader(far)); err != nil {
				t.Error(err)
			} else {
				serve(far, req)
			}
		}()
		return near, nil
	}}
}

func TestUpload_ExpectContinue(t *testing.T) {
	for name, test := range map[string]struct {
		before, after, want string // what the service sends before and after it reads the body
		delay               time.Duration
	}{
		"accepted":            {"HTTP/1.1 100 Continue\r\n\r\n", okResponse, "body", 0},
		"ignored":             {"", okResponse, "body", continueTimeout},
		"early response":      {okResponse, "", "body", 0},
		"early last response": {"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", "", "body", 0},
		"declined":            {"HTTP/1.1 413 X\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", "", "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			received := make(chan string, 1)
			p := newPipePool(t, func(conn net.Conn, req *http.Request) {
				_, _ = io.WriteString(conn, test.before)
				body, _ := io.ReadAll(req.Body)
				received <- string(body)
				_, _ = io.WriteString(conn, test.after)
			})
			defer p.CloseIdleConnections()
			req, begin := httptest.NewRequestWithContext(t.Context(), "POST", "/", strings.NewReader("body")), time.Now()
			req.Header.Set("Expect", "100-Continue")
			resp, err := p.RoundTrip(req)
			if err != nil {
				t.Fatal(name, err)
			}
			if body, err := io.ReadAll(resp.Body); string(body) != "ok" {
				t.Errorf("%s: got the response %q, %v; want ok", name, body, err)
			}
			if got, took := <-received, time.Since(begin); got != test.want || took != test.delay {
				t.Errorf("%s: the service got %q after %v, want %q after %v", name, got, took, test.want, test.delay)
			}
		})
	}
}

// The service completes its response, and then reads a body that arrives byte by byte.
func TestUpload_OutlastsResponse(t *testing.T) {
	const accepted, gap = "202 Accepted", 300 * time.Millisecond
	for name, test := range map[string]struct {
		head         string
		length       int64
		sends, reads int
		took         time.Duration
	}{
		"accepted":         {accepted, 300, 300, 300, 300 * gap},
		"chunked":          {accepted, -1, 100, 100, 100 * gap},
		"endless stream":   {accepted, -1, 1000, 199, time.Minute},
		"the client stops": {accepted, 300, 3, 3, 2 * uploadStall},
		"rejected":         {"413 X", 300, 300, 0, uploadGrace},
		"last response":    {accepted + "\r\nConnection: close", 300, 300, 0, uploadGrace},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reads := make(chan int)
				p := newPipePool(t, func(conn net.Conn, req *http.Request) {
					_, _ = io.WriteString(conn, "HTTP/1.1 "+test.head+"\r\nContent-Length: 0\r\n\r\n")
					body, _ := io.ReadAll(req.Body)
					reads <- len(body)
				})
				defer time.Sleep(2 * time.Hour)
				body, client := io.Pipe()
				defer func() { _ = body.Close() }()
				go func() {
					time.Sleep(time.Nanosecond) // no byte coincides with a timeout
					for range test.sends {
						time.Sleep(gap)
						_, _ = client.Write([]byte{'b'})
					}
					if int64(test.sends) < test.length {
						time.Sleep(time.Hour)
					}
					_ = client.Close()
				}()
				req, begin := httptest.NewRequest("POST", "/", body), time.Now()
				req.ContentLength = test.length
				if _, err := p.RoundTrip(req); err != nil {
					t.Fatal(err)
				}
				took := time.Since(begin).Round(time.Millisecond)
				if got := <-reads; got != test.reads || took != test.took {
					t.Errorf("got %d bytes and a response after %v, want %d and %v", got, took, test.reads, test.took)
				}
			})
		})
	}
}

func TestUpload_ClientFails(t *testing.T) {
	for _, length := range []int64{-1, 9} {
		synctest.Test(t, func(t *testing.T) {
			p := newPipePool(t, func(_ net.Conn, req *http.Request) {
				if body, err := io.ReadAll(req.Body); string(body) != "part" || err == nil {
					t.Errorf("length %d: the service got %q, %v; want part and an error", length, body, err)
				}
			})
			req := httptest.NewRequest("POST", "/", io.MultiReader(strings.NewReader("part"), iotest.ErrReader(io.ErrUnexpectedEOF)))
			req.ContentLength = length
			if _, err := p.RoundTrip(req); !errors.Is(err, errBadRequest) {
				t.Errorf("length %d: got %v, want errBadRequest", length, err)
			}
			synctest.Wait()
		})
	}
}

// After its headers, the service reads nothing. The agent cannot see whether the client has left.
func TestUpload_StallsAfterResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipePool(t, func(conn net.Conn, _ *http.Request) {
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
			for range 10 {
				time.Sleep(time.Minute)
				_, _ = io.WriteString(conn, ".")
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		resp, err := p.RoundTrip(httptest.NewRequestWithContext(ctx, "POST", "/", strings.NewReader("body")))
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(resp.Body); len(body) != 10 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %q, %v; want 10 bytes and a timeout", body, err)
		}
	})
}

// The rest of the body and the new protocol must not share the connection.
func TestUpload_EndsBeforeUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipePool(t, func(conn net.Conn, _ *http.Request) {
			_, _ = io.WriteString(conn, "HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n")
			if got, _ := io.ReadAll(conn); string(got) != "body frame" {
				t.Errorf("the service got %q, want body frame", got)
			}
		})
		body, client := io.Pipe()
		time.AfterFunc(time.Second, func() { _, _ = io.WriteString(client, "body"); _ = client.Close() })
		req := httptest.NewRequest("POST", "/", body)
		req.ContentLength = 4
		resp, err := p.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(resp.Body.(io.Writer), " frame")
		_ = resp.Body.Close()
		time.Sleep(time.Minute)
	})
}
