package grpcroute_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// newInterceptor returns a function that passes a handler's result through the interceptor of a
// serial kind.
func newInterceptor(t *testing.T, metrics sdk.Reader) func(reply any, err error) (any, error) {
	config := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute}).Config("m0")
	config.MeterProvider = sdk.NewMeterProvider(sdk.WithReader(metrics))
	client, err := lookupclient.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	m, err := client.Join(t.Context(), lookupclient.MemberConfig{Name: "m0", Address: "m0:1", Kinds: map[string]lookupclient.Kind{"cart": {Serial: true}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	p, _, err := client.Place(t.Context(), placement.Identity{Kind: "cart", Key: "1"})
	if err != nil {
		t.Fatal(err)
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("berth-route", fmt.Sprintf("cart/1;epoch=%d", p.Epoch)))
	return func(reply any, err error) (any, error) {
		return grpcroute.UnaryInterceptor(m)(ctx, nil, nil, func(context.Context, any) (any, error) { return reply, err })
	}
}

func TestUnaryInterceptor_ReplyShowsItsTurn(t *testing.T) {
	t.Parallel()
	state := []byte{1}
	reply, err := newInterceptor(t, sdk.NewManualReader())(wrapperspb.Bytes(state), nil)
	state[0] = 2
	if err != nil || reply.(*wrapperspb.BytesValue).Value[0] != 1 {
		t.Errorf("got %v, %v; want the state of the call's turn", reply, err)
	}
}

func TestUnaryInterceptor_CountsServerErrors(t *testing.T) {
	t.Parallel()
	metrics := sdk.NewManualReader()
	call := newInterceptor(t, metrics)
	for _, code := range []codes.Code{codes.OK, codes.NotFound, codes.Internal} {
		if _, err := call(nil, status.Error(code, "")); status.Code(err) != code {
			t.Errorf("got %v, want code %v", err, code)
		}
	}
	var all metricdata.ResourceMetrics
	if err := metrics.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	outcomes := map[string]uint64{}
	for _, m := range all.ScopeMetrics[0].Metrics {
		if m.Name == "berth.member.handler.duration" {
			for _, point := range m.Data.(metricdata.Histogram[float64]).DataPoints {
				outcome, _ := point.Attributes.Value("outcome")
				outcomes[outcome.AsString()] += point.Count
			}
		}
	}
	if outcomes["ok"] != 2 || outcomes["error"] != 1 {
		t.Errorf("got %v, want 2 ok and 1 error", outcomes)
	}
}
