package httproute_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

var serial = lookupclient.Kind{Serial: true, StopTimeout: time.Hour, QueueTimeout: 20 * time.Second}

func TestSerial_SlowClientHoldsNoTurn(t *testing.T) {
	t.Parallel()
	s := newService(t, serial, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		if r.Method == http.MethodGet {
			_, _ = w.Write(make([]byte, 12<<20))
		}
		echo(w, r, a)
	})
	p, owner, _ := s.place(t, "1")
	const upload = "POST /carts/1 HTTP/1.1\r\nHost: shop\r\nExpect: 100-continue\r\n"
	for _, request := range []string{
		upload + "Content-Length: 3",
		upload + fmt.Sprintf("Content-Length: 3\r\nBerth-Route: cart/1;epoch=%d", p.Epoch),
		upload + "Transfer-Encoding: chunked\r\nContent-Type: application/json",
		"GET /carts/1 HTTP/1.1\r\nHost: shop",
	} {
		// After the first status line, the server waits for this client.
		if _, err := bufio.NewReader(dial(t, owner.server, request+"\r\n\r\n")).ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if resp, err := post(t.Context(), s.router, "1", strings.NewReader("figs")); resp.body != "1:figs" {
			t.Fatalf("beside %q: got %+v, %v; want the echo", request, resp, err)
		}
	}
}

// The upload stalls for longer than a sender waits for an owner whose placement has ended.
func TestSerial_SlowUploadReachesNextOwner(t *testing.T) {
	t.Parallel()
	s := newService(t, serial, echo)
	body, w := io.Pipe()
	defer w.Close()
	result := make(chan string, 1)
	go func() {
		req, _ := http.NewRequest(http.MethodPost, "/carts/1", body)
		req.Header.Set("Content-Type", "application/json")
		resp, err := read(s.router.Do(cart("1"), req))
		result <- fmt.Sprint(resp.body, err)
	}()
	fmt.Fprint(w, "[")
	s.remove(t, "1")
	time.Sleep(2 * time.Second)
	fmt.Fprint(w, "]")
	_ = w.Close()
	if got, want := await(t, "the response", result), "1:[]<nil>"; got != want || s.handled.Load() != 1 {
		t.Errorf("got %q after %d calls, want %q after one", got, s.handled.Load(), want)
	}
}

func TestSerial_StalledClientLosesTurn(t *testing.T) {
	t.Parallel()
	started, failed := make(chan struct{}, 1), make(chan error, 1)
	kind := lookupclient.Kind{Serial: true, QueueTimeout: 200 * time.Millisecond}
	part := make([]byte, 17<<20)
	s := newService(t, kind, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		if r.Method == http.MethodPost {
			return
		}
		started <- struct{}{}
		if r.URL.Query().Has("flush") {
			w.(http.Flusher).Flush()
		}
		_, err := io.Copy(io.Discard, r.Body)
		for err == nil {
			_, err = w.Write(part)
		}
		failed <- err
	})
	_, owner, _ := s.place(t, "1")
	const upload = "PUT /carts/1 HTTP/1.1\r\nHost: shop\r\n"
	for _, request := range []string{
		upload + "Content-Length: 2000000",
		upload + "Transfer-Encoding: chunked",
		"GET /carts/1 HTTP/1.1\r\nHost: shop",
		"GET /carts/1?flush HTTP/1.1\r\nHost: shop",
	} {
		dial(t, owner.server, request+"\r\n\r\n")
		await(t, "the handler", started)
		time.Sleep(kind.QueueTimeout)
		if len(failed) > 0 {
			t.Fatalf("%q: got %v, although no request waited", request, <-failed)
		}
		// With so short a timeout, some requests give up first.
		for tries := 1; postTo(t, owner.server, "/carts/1", nil).status != http.StatusOK; tries++ {
			if tries == 100 {
				t.Fatalf("%q still holds the turn", request)
			}
		}
		if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: the handler got %v, want a timeout", request, err)
		}
	}
}
