package main

import (
	"context"
	"log"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func init() {
	commands["pipeline"] = func(args []string) { runPipeline(args[0], args[1]) }
}

// pipelineSteps make the calls that later releases have added.
var pipelineSteps []func(p *pipeline, name string)

// runPipeline makes each kind of call on a server's pipeline. It does not use the library for that,
// which would fall back to unary calls and so hide a stream that no longer works.
func runPipeline(server, name string) {
	join(open(server), name, map[string]lookupclient.Kind{name: {}})
	conn := must(grpc.NewClient(server, grpc.WithTransportCredentials(insecure.NewCredentials())))
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	p := &pipeline{stream: must(apiv1.NewPipelineClient(conn).Exchange(ctx))}
	if first := must(p.stream.Recv()); len(first.Results) > 0 || first.Settled != nil {
		log.Fatalf("the first message is %v, want an empty one", first)
	}

	lookup := &apiv1.LookupRequest{Kind: name, Key: "1"}
	if r := p.call(&apiv1.Call{Lookup: lookup}); r.Error.GetReason() != "NOT_PLACED" {
		log.Fatalf("lookup: got %v, want NOT_PLACED", r)
	}
	placed := p.call(&apiv1.Call{Place: &apiv1.PlaceRequest{Kind: name, Key: "1"}}).Place
	epoch := placed.GetPlacement().GetEpoch()
	if !placed.GetCreated() || placed.Placement.GetMember() != name || epoch == 0 {
		log.Fatalf("place: got %v, want a new placement on %s", placed, name)
	}
	again := p.call(&apiv1.Call{Place: &apiv1.PlaceRequest{Kind: name, Key: "1", LookupFirst: true}}).Place
	if again.GetCreated() || again.GetPlacement().GetEpoch() != epoch {
		log.Fatalf("place with lookup_first: got %v, want the placement with epoch %d", again, epoch)
	}
	if r := p.call(&apiv1.Call{Lookup: lookup}); r.Lookup.GetPlacement().GetEpoch() != epoch {
		log.Fatalf("lookup: got %v, want epoch %d", r, epoch)
	}

	lock := p.call(&apiv1.Call{AcquireLock: &apiv1.AcquireLockRequest{Name: name, Holder: name, Ttl: durationpb.New(time.Minute)}})
	if lock.AcquireLock.GetToken() == 0 {
		log.Fatalf("acquire: got %v, want a token", lock)
	}
	release := &apiv1.ReleaseLockRequest{Name: name, Session: lock.AcquireLock.Session, Token: lock.AcquireLock.Token}
	if r := p.call(&apiv1.Call{ReleaseLock: release}); r.ReleaseLock == nil {
		log.Fatalf("release: got %v, want a response", r)
	}
	for _, step := range pipelineSteps {
		step(p, name)
	}
	emit("passed")
}

// pipeline is a stream with at most one call in flight.
type pipeline struct {
	stream apiv1.Pipeline_ExchangeClient
	id     uint64
}

// call sends a call and returns its result. It expands a result in the compact form.
func (p *pipeline) call(call *apiv1.Call) *apiv1.CallResult {
	p.id++
	call.Id, call.TimeoutMicros = p.id, uint64(timeout.Microseconds())
	check(p.stream.Send(&apiv1.CallBatch{Calls: []*apiv1.Call{call}}))
	batch := must(p.stream.Recv())
	if len(batch.Results) == 1 && batch.Results[0].Id == p.id {
		return batch.Results[0]
	}
	s := batch.Settled
	if !slices.Equal(s.GetIds(), []uint64{p.id}) {
		log.Fatalf("%v: got %v, want its result", call, batch)
	}
	found := s.Templates[s.TemplateIndexes[0]]
	found.Epoch = s.Epochs[0]
	return &apiv1.CallResult{
		Lookup: &apiv1.LookupResponse{Placement: found},
		Place:  &apiv1.PlaceResponse{Placement: found, Created: s.Created[0]},
	}
}
