package runner

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	goroutinesMetric  = "go_goroutines"
	descriptorsMetric = "process_open_fds"
	idleWorkerFrame   = "/worker.(*Pool).next("
)

// usage returns a server's resource usage. It leaves out idle workers, because their number depends
// on the peak load that this server has had since its last start.
func (k *cluster) usage(ctx context.Context, s *server) (*history.Usage, error) {
	metrics, err := k.getPage(ctx, s, "/metrics")
	if err != nil {
		return nil, err
	}
	u, err := readUsage(bytes.NewReader(metrics))
	if err != nil {
		return nil, fmt.Errorf("parse the metrics of %s: %w", s.Name, err)
	}
	u.Server = s.Name
	stacks, err := k.getPage(ctx, s, "/debug/pprof/goroutine?debug=2")
	if err != nil {
		return nil, err
	}
	u.Goroutines -= min(bytes.Count(stacks, []byte(idleWorkerFrame)), idleWorkersMax)
	return u, nil
}

// getPage returns a page of a server's HTTP port.
func (k *cluster) getPage(ctx context.Context, s *server, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, operateTimeout)
	defer cancel()
	scheme, security, err := k.certs.http()
	if err != nil {
		return nil, err
	}
	dial := k.dial(s.Name)
	transport := &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   security,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, "tcp", s.http) },
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+s.http+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("get %s of %s: %w", path, s.Name, err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s of %s: %s", path, s.Name, response.Status)
	}
	return io.ReadAll(response.Body)
}

// readUsage extracts the resource usage from metrics in the Prometheus text format.
func readUsage(r io.Reader) (*history.Usage, error) {
	u := &history.Usage{}
	fields := map[string]*int{goroutinesMetric: &u.Goroutines, descriptorsMetric: &u.Descriptors}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), " ")
		if field := fields[name]; field != nil {
			n, err := strconv.ParseFloat(value, 64)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			*field = int(n)
		}
	}
	for name, field := range fields {
		if *field <= 0 {
			return nil, fmt.Errorf("metric %s is missing: %w", name, lines.Err())
		}
	}
	return u, lines.Err()
}

const (
	// goroutineSlack and descriptorSlack are how far a server's final usage may exceed the
	// baseline, which is the leader's usage before clients started. Members are connected at both
	// times, and clients at neither. The slack allows for a snapshot or a call in progress, and for
	// the idle connections that servers keep to each other after faults.
	goroutineSlack, descriptorSlack = 20, 20
	// connectionGoroutines is how many goroutines gRPC runs for an outgoing connection.
	connectionGoroutines = 6
	// idleWorkersMax is how many goroutines a server's two worker pools keep after load.
	idleWorkersMax = 2 * 8
	// usageTimeout is how long a server may take to release the resources of clients and faults. It
	// takes seconds to notice that a peer has vanished.
	usageTimeout = 20 * time.Second
)

// goroutineGrowthMax returns how far a server's final goroutines may exceed the baseline. A server
// keeps the connection on which it has tested a leader, and each other server may have been one.
// The first leader has no such connection, so the baseline does not include them.
func (s *Scenario) goroutineGrowthMax() int {
	return goroutineSlack + connectionGoroutines*(s.Servers-1)
}

// recordBaselineUsage records each server's usage before clients start.
func (k *cluster) recordBaselineUsage(ctx context.Context) error {
	for _, s := range k.currentServers() {
		u, err := k.usage(ctx, s)
		if err != nil {
			return err
		}
		k.mu.Lock()
		k.mu.baseline.Goroutines = max(k.mu.baseline.Goroutines, u.Goroutines)
		k.mu.baseline.Descriptors = max(k.mu.baseline.Descriptors, u.Descriptors)
		k.mu.Unlock()
		k.rec.Record(history.Event{Usage: u})
	}
	return nil
}

// recordFinalUsage records each server's usage after the clients have left, as soon as it is within
// the slack or usageTimeout has passed. The checkers decide whether it is too high.
func (k *cluster) recordFinalUsage(ctx context.Context) error {
	settling, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	k.mu.Lock()
	most := k.mu.baseline
	k.mu.Unlock()
	most.Goroutines += k.config.Scenario.goroutineGrowthMax()
	most.Descriptors += descriptorSlack
	for _, s := range k.currentServers() {
		var u *history.Usage
		var err error
		k.await(settling, func() bool {
			u, err = k.usage(ctx, s)
			return err == nil && u.Goroutines <= most.Goroutines && u.Descriptors <= most.Descriptors
		})
		if err != nil {
			return err
		}
		u.Final = true
		k.rec.Record(history.Event{Usage: u})
	}
	return nil
}
