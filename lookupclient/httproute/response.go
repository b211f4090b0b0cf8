package httproute

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient/internal/route"
)

// watchBody makes reads of the response fail if they wait for an owner whose placement has ended.
// The body releases the attempt.
func (a *attempt) watchBody(resp *http.Response) {
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		t := &tunnel{ReadWriteCloser: conn, owners: a.owners, target: a.target}
		t.wait.Target, t.wait.Call = &t.target, t
		a.owners.Waits.Begin(&t.wait)
		resp.Body = t
		if a.stock {
			a.release() // net/http has handed the connection over, so nothing need retain the request
		} else {
			t.cancel = a.cancel
		}
	} else if resp.Body == nil || resp.Body == http.NoBody {
		a.release()
	} else {
		a.response = responseBody{resp.Body, a}
		resp.Body = &a.response
	}
}

// responseBody is the body of an owner's response.
type responseBody struct {
	source  io.ReadCloser
	attempt *attempt
}

func (b *responseBody) Read(p []byte) (int, error) {
	a := b.attempt
	a.owners.Waits.Begin(&a.wait)
	n, err := b.source.Read(p)
	a.owners.Waits.End(&a.wait)
	if err == nil {
		return n, nil
	}
	a.release()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.aborted && err != io.EOF {
		err = a.unknown(route.ErrOwnerEnded)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.attempt.release()
	return b.source.Close()
}

// tunnel is an upgraded connection to an owner. It is closed after the placement has ended even if
// it is in use, because a frozen owner leaves it open.
type tunnel struct {
	io.ReadWriteCloser
	owners  *route.Owners
	target  route.Target
	wait    route.Wait
	cancel  context.CancelCauseFunc // of the attempt, unless that is released
	aborted atomic.Bool
}

// Abort closes the connection in the background, because closing TLS can block.
func (t *tunnel) Abort() {
	t.aborted.Store(true)
	go t.Close()
}

func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.ReadWriteCloser.Read(p)
	return n, t.explain(err)
}

func (t *tunnel) Write(p []byte) (int, error) {
	n, err := t.ReadWriteCloser.Write(p)
	return n, t.explain(err)
}

func (t *tunnel) explain(err error) error {
	if err != nil && t.aborted.Load() {
		return fmt.Errorf("%w: %w", httpproxy.ErrServerGone, err)
	}
	return err
}

func (t *tunnel) Close() error {
	t.owners.Waits.End(&t.wait)
	if t.cancel != nil {
		defer t.cancel(nil)
	}
	return t.ReadWriteCloser.Close()
}

// CloseWrite lets a forwarder pass on a half-close.
func (t *tunnel) CloseWrite() error { return httpproxy.CloseWrite(t.ReadWriteCloser) }
