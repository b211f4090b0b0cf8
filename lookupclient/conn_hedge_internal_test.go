package lookupclient

import (
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestHedgeBudget(t *testing.T) {
	h := &hedgeBudget{}
	n := 0
	for range 1000 {
		h.countLookup()
		if h.tryHedge() {
			n++
		}
	}
	if n < 100 || n > hedgeBurst+1000/hedgeEvery {
		t.Errorf("%d of 1000 lookups were hedged, want 100 plus at most a burst", n)
	}
}

// Hedged methods are read-only: they have no request ID, and their requests state their consistency
// requirements.
func TestHedge_OnlyReads(t *testing.T) {
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	found := 0
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			name := fmt.Sprintf("/%s/%s", services.Get(i).FullName(), m.Name())
			if !rpcinfo.Of(name).Hedged {
				continue
			}
			found++
			request, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
			if err != nil {
				t.Fatal(err)
			}
			if _, isWrite := request.New().Interface().(apiv1.Retried); isWrite || rpcinfo.Of(name).Write || m.IsStreamingServer() {
				t.Errorf("%s is hedged, but is a write or a stream", name)
			}
			if m.Input().Fields().ByName("level") == nil || m.Input().Fields().ByName("min_index") == nil || m.Input().Fields().ByName("max_staleness") == nil {
				t.Errorf("%s is hedged, but its request lacks a consistency field", name)
			}
		}
	}
	if found != 2 {
		t.Errorf("%d methods are hedged, want Lookup and BatchLookup", found)
	}
}

func TestOnlyStaticOptions(t *testing.T) {
	if !onlyStaticOptions(nil) || !onlyStaticOptions([]grpc.CallOption{grpc.StaticMethod()}) || onlyStaticOptions([]grpc.CallOption{grpc.StaticMethod(), grpc.Header(&metadata.MD{})}) {
		t.Error("want true for no options and for StaticMethod, and false with Header")
	}
}

// A call that waits in a lock's queue must not fail over, because the server would cancel its
// claim.
func TestCanFailOver(t *testing.T) {
	for _, tt := range []struct {
		method string
		args   any
		want   bool
	}{
		{apiv1.Placements_Lookup_FullMethodName, &apiv1.LookupRequest{}, true},
		{apiv1.Placements_Place_FullMethodName, &apiv1.PlaceRequest{}, true},
		{apiv1.Cluster_TransferLeadership_FullMethodName, &apiv1.TransferLeadershipRequest{}, false},
		{apiv1.Locks_AcquireLock_FullMethodName, &apiv1.AcquireLockRequest{}, false},
		{apiv1.Locks_AcquireLock_FullMethodName, &apiv1.AcquireLockRequest{Stay: true}, true},
	} {
		if got := canFailOver(tt.method, tt.args); got != tt.want {
			t.Errorf("canFailOver(%s, %v) = %t, want %t", tt.method, tt.args, got, tt.want)
		}
	}
}
