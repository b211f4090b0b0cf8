package incident

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient"
)

// Listen serves the stage's database on a Unix socket, for [Remote], until stop is called.
func (s *Stage) Listen(path string) (stop func() error, err error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("serve the database of the jobs: %w", err)
	}
	server := &http.Server{Handler: http.HandlerFunc(s.handle)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l) // it always returns an error
	}()
	return func() error {
		defer func() { <-done }()
		return server.Close()
	}, nil
}

// handle serves one call of a Remote. A load ends if its caller cancels it or dies.
func (s *Stage) handle(w http.ResponseWriter, r *http.Request) {
	member, job := r.FormValue("member"), r.FormValue("job")
	epoch, err := strconv.ParseUint(r.FormValue("epoch"), 10, 64)
	switch {
	case !slices.Contains(s.names, member):
		err = fmt.Errorf("unknown member %.40q", member)
	case r.URL.Path == "/load":
		err = s.Load(r.Context(), member, job)
	case r.URL.Path == "/check":
		err = s.check(r.Context(), member)
	case err == nil:
		err = s.Write(r.Context(), member, job, epoch)
	}
	if errors.Is(err, lookupclient.ErrNoSuchIdentity) {
		http.NotFound(w, r)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// Remote is the [Database] of a [Stage] in another process.
type Remote struct{ client http.Client }

// NewRemote returns the database that listens on the Unix socket at path.
func NewRemote(path string) *Remote {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return &Remote{http.Client{Transport: &http.Transport{DialContext: dial}}}
}

// Load implements [Database].
func (r *Remote) Load(ctx context.Context, member, job string) error {
	return r.call(ctx, "load", url.Values{"member": {member}, "job": {job}})
}

// Write implements [Database].
func (r *Remote) Write(ctx context.Context, member, job string, epoch uint64) error {
	return r.call(ctx, "write", url.Values{"member": {member}, "job": {job}, "epoch": {strconv.FormatUint(epoch, 10)}})
}

func (r *Remote) call(ctx context.Context, method string, args url.Values) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/"+method+"?"+args.Encode(), nil)
	if err != nil {
		return err
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return lookupclient.ErrNoSuchIdentity
	}
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(strings.TrimSpace(string(text)))
	}
	return err
}
