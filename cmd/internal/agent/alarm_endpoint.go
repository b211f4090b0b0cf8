package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// alarmVariable is the environment variable in which the service finds the endpoint.
	alarmVariable = "BERTH_ALARM_URL"
	// alarmBytesMax limits a request to the endpoint.
	alarmBytesMax = 16 << 10
)

// alarmEndpoint is where one run of the service sets and ends alarms. Its random path keeps out the other
// users of the machine.
type alarmEndpoint struct {
	url, path string
	timeout   time.Duration // for the leader's response
	server    http.Server
	keys      *keys.Table
}

// alarmTarget identifies an activation.
type alarmTarget struct {
	identity placement.Identity
	epoch    placement.Epoch
}

func openAlarmEndpoint(h service.Host, c *Config, table *keys.Table, report *reporter) (*alarmEndpoint, error) {
	l, err := h.Listen("127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("--alarms: %w", err)
	}
	e := &alarmEndpoint{path: "/" + rand.Text(), timeout: c.HookTimeout, keys: table}
	e.url = "http://" + l.Addr().String() + e.path
	e.server = http.Server{
		Handler: e, ErrorLog: report.httpLog,
		ReadTimeout: headerTimeout, MaxHeaderBytes: headerBytesMax, IdleTimeout: keepAliveTimeout,
	}
	limited := &limitListener{Listener: l, limit: int64(c.MaxConnections), report: report}
	go func() { _ = e.server.Serve(limited) }() // the service sees a failure as a refused connection
	return e, nil
}

// alarmStatuses has the status for each error of WakeBy that is not 503.
var alarmStatuses = map[apiv1.Reason]int{
	apiv1.ReasonInvalidArgument:    http.StatusBadRequest,
	apiv1.ReasonEpochMismatch:      http.StatusConflict,
	apiv1.ReasonLimitReached:       http.StatusTooManyRequests,
	apiv1.ReasonUnsupportedVersion: http.StatusNotImplemented,
}

// ServeHTTP implements [http.Handler].
func (e *alarmEndpoint) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if subtle.ConstantTimeCompare([]byte(req.URL.Path), []byte(e.path)) != 1 {
		http.Error(w, "berth agent: post alarms to exactly $"+alarmVariable, http.StatusNotFound)
		return
	}
	if req.Method != http.MethodPost && req.Method != http.MethodDelete {
		w.Header().Set("Allow", "POST, DELETE")
		http.Error(w, "berth agent: the method must be POST or DELETE", http.StatusMethodNotAllowed)
		return
	}
	if err := e.change(req.Context(), req.Method == http.MethodDelete, http.MaxBytesReader(w, req.Body, alarmBytesMax)); err != nil {
		http.Error(w, "berth agent: "+err.Error(), alarmStatus(err))
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func alarmStatus(err error) int {
	if e, ok := errors.AsType[*lookupclient.Error](err); ok {
		return cmp.Or(alarmStatuses[e.Reason], http.StatusServiceUnavailable)
	}
	return http.StatusServiceUnavailable
}

// change sets or ends an alarm.
func (e *alarmEndpoint) change(ctx context.Context, end bool, body io.Reader) error {
	target, at, err := readAlarmRequest(body, !end)
	if err != nil {
		return &lookupclient.Error{Reason: apiv1.ReasonInvalidArgument, Message: err.Error()}
	}
	a := e.keys.Find(target.identity, target.epoch)
	if a == nil {
		message := fmt.Sprintf("this service does not own %v under epoch %d", target.identity, target.epoch)
		return &lookupclient.Error{Reason: apiv1.ReasonEpochMismatch, Message: message}
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	if end {
		return a.EndAlarm(ctx)
	}
	return a.WakeBy(ctx, at)
}

// readAlarmRequest ignores unknown fields, so that a service can add "at" to the body of any hook.
func readAlarmRequest(body io.Reader, needsTime bool) (target alarmTarget, at time.Time, err error) {
	text, err := io.ReadAll(body)
	if err != nil {
		return target, at, err
	}
	var request struct {
		Kind  string          `json:"kind"`
		Key   string          `json:"key"`
		Epoch json.Number     `json:"epoch"`
		At    json.RawMessage `json:"at"`
	}
	if err := json.Unmarshal(text, &request); err != nil {
		return target, at, fmt.Errorf("the body must be a JSON object with kind, key, epoch and at: %w", err)
	}
	epoch, err := strconv.ParseUint(request.Epoch.String(), 10, 64)
	if err != nil {
		return target, at, fmt.Errorf("invalid epoch %.40q: must be that of the activate hook", request.Epoch)
	}
	target = alarmTarget{placement.Identity{Kind: request.Kind, Key: request.Key}, placement.Epoch(epoch)}
	if err := target.identity.Validate(); err != nil || !needsTime {
		return target, at, err
	}
	at, err = parseAlarmTime("at", request.At)
	return target, at, err
}
