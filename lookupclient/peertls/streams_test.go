package peertls

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/mtls"
)

// describeCaller responds with what a handler can learn about its connection.
func describeCaller(w http.ResponseWriter, req *http.Request) {
	_, _ = fmt.Fprint(w, req.Proto, " ", req.TLS.PeerCertificates[0].Subject.CommonName)
}

func bodyOf(resp *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	return string(must(io.ReadAll(resp.Body)))
}

func TestNegotiation(t *testing.T) {
	f := newFleet(t)
	keyPair := func(name string) []tls.Certificate {
		files := f.issue(name)
		return []tls.Certificate{must(tls.LoadX509KeyPair(files.Cert, files.Key))}
	}
	withoutStreams := func(l net.Listener) net.Listener { return f.owner.keys.Listener(l, mtls.Members) }
	proxy := func(l net.Listener) net.Listener {
		return tls.NewListener(l, &tls.Config{
			Certificates: keyPair("proxy"), ClientAuth: tls.RequireAnyClientCert, NextProtos: []string{"h2", "http/1.1"},
		})
	}
	ownTransport := &http.Transport{
		TLSClientConfig: &tls.Config{Certificates: keyPair("caller"), InsecureSkipVerify: true}, ForceAttemptHTTP2: true,
	}
	for name, x := range map[string]struct {
		transport *http.Transport
		listener  func(net.Listener) net.Listener
	}{
		"streams":                     {f.caller.Transport(), f.owner.Listener},
		"a caller without streams":    {unsharedTransport(f.caller), f.owner.Listener},
		"a caller that offers HTTP/2": {ownTransport, f.owner.Listener},
		"a server without streams":    {f.caller.Transport(), withoutStreams},
		"a server that offers HTTP/2": {f.caller.Transport(), proxy},
	} {
		url, _ := startServer(t, x.listener, describeCaller)
		if got, want := bodyOf(clientOf(t, x.transport).Get(url)), "HTTP/1.1 caller"; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// serveEcho upgrades a connection, and returns its data. After a half-close, it sends "end".
func serveEcho(w http.ResponseWriter, req *http.Request) {
	if req.Header["Upgrade"] == nil {
		_, _ = fmt.Fprint(w, req.TLS.PeerCertificates[0].SerialNumber)
		return
	}
	conn, buffers, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
	_, _ = io.Copy(conn, buffers)
	_, _ = io.WriteString(conn, "end")
}

func openEcho(t *testing.T, client *http.Client, url string) io.ReadWriteCloser {
	req := must(http.NewRequest("GET", url, nil))
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
	echo := must(client.Do(req)).Body.(io.ReadWriteCloser)
	t.Cleanup(func() { _ = echo.Close() })
	return echo
}

func wantEchoUntilEnd(t *testing.T, echo io.ReadWriter) {
	t.Helper()
	_, writeErr := io.WriteString(echo, "the ")
	closeErr := httpproxy.CloseWrite(echo)
	got, readErr := io.ReadAll(echo)
	if err := errors.Join(writeErr, closeErr, readErr); string(got) != "the end" || err != nil {
		t.Errorf("got %q and %v, want \"the end\"", got, err)
	}
}

func TestStreams_RenewalCutsNoRequest(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	url, _ := startServer(t, f.owner.Listener, serveEcho)
	client := clientOf(t, f.caller.Transport())
	echo := openEcho(t, client, url)

	renewed := must(mtls.ReadCertificate(f.issue("caller").Cert)).SerialNumber.String()
	f.caller.Status() // reloads the files without waiting for a second
	if got := bodyOf(client.Get(url)); got != renewed {
		t.Errorf("a new stream has the certificate %s, want %s", got, renewed)
	}
	wantEchoUntilEnd(t, echo)
}

func TestStreams_EndWithTheirCertificate(t *testing.T) {
	for _, revoked := range []string{"caller", "owner"} {
		t.Run(revoked, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t)
			url, _ := startServer(t, f.owner.Listener, serveEcho)
			client := clientOf(t, f.caller.Transport())
			echoes := []io.Reader{openEcho(t, client, url), openEcho(t, client, url)}

			certificate, _, err := f.ca.Issued(revoked)
			if err != nil {
				t.Fatal(err)
			}
			must(f.ca.Revoke(certificate.SerialNumber))
			for _, echo := range echoes {
				if got, _ := io.ReadAll(echo); len(got) > 0 {
					t.Errorf("got %q, want a connection that is cut", got)
				}
			}
			if isSent, err := post(t.Context(), client, url); !mtls.Failed(err) || isSent {
				t.Errorf("got %v, and may have sent the request: %t; want an error of TLS and false", err, isSent)
			}
		})
	}
}

// post sends a write. Like a router, it assumes that a request may have been sent once it has a connection.
func post(ctx context.Context, client *http.Client, url string) (mayBeSent bool, _ error) {
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { mayBeSent = true }}
	req := must(http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), "POST", url, strings.NewReader("write")))
	resp, err := client.Do(req)
	if err == nil {
		err = resp.Body.Close()
	}
	return mayBeSent, err
}

func TestStreams_Shutdown(t *testing.T) {
	f := newFleet(t)
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	url := "https://" + l.Addr().String()
	finish, stopping, stopped := make(chan struct{}), make(chan struct{}), make(chan error)
	var handled atomic.Int64
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		handled.Add(1)
		_ = http.NewResponseController(w).Flush()
		<-finish
		_, _ = io.WriteString(w, "finished")
	})}
	server.RegisterOnShutdown(func() { close(stopping) })
	go func() { _ = server.Serve(f.owner.Listener(l)) }()
	client := clientOf(t, f.caller.Transport())
	running := must(client.Get(url))

	go func() { stopped <- server.Shutdown(t.Context()) }()
	<-stopping
	if isSent, err := post(t.Context(), client, url); err == nil || isSent {
		t.Errorf("a new request got %v, and may have been sent: %t; want an error and false", err, isSent)
	}
	close(finish)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if got := bodyOf(running, nil); got != "finished" || handled.Load() != 1 {
		t.Errorf("got %q after %d requests, want \"finished\" after 1", got, handled.Load())
	}
}

func TestListener_ServerReportsFailedHandshake(t *testing.T) {
	url, _ := startServer(t, newFleet(t).owner.Listener, describeCaller)
	conn := must(net.DialTimeout("tcp", strings.TrimPrefix(url, "https://"), time.Minute))
	defer conn.Close()
	must(io.WriteString(conn, "GET / HTTP/1.1\r\nHost: owner\r\n\r\n"))
	if got := must(http.ReadResponse(bufio.NewReader(conn), nil)).StatusCode; got != http.StatusBadRequest {
		t.Errorf("a request without TLS got status %d, want 400", got)
	}
}
