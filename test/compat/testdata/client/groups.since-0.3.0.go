package main

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"log"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
)

func init() { pipelineSteps = append(pipelineSteps, placeInGroup, lockInGroup) }

func placeInGroup(p *pipeline, name string) {
	// The first call of the group has the request ID derived.
	const base, derived = "01ARZ3NDEK0000000000000000", "01ARZ3NDEK000G000000000000"
	unique := fmt.Sprintf("%010d", crc32.ChecksumIEEE([]byte(name)))
	place := &apiv1.PlaceRequest{Retry: &apiv1.Retry{RequestId: base[:16] + unique}}
	placed := p.group(name, &apiv1.CallGroup{Common: &apiv1.Call{Place: place}})
	found := p.group(name, &apiv1.CallGroup{Common: &apiv1.Call{Lookup: &apiv1.LookupRequest{}}})
	if slices.Contains(placed, 0) || !slices.Equal(found, placed) {
		log.Fatalf("a group found the epochs %v, want the placed ones, %v", found, placed)
	}
	retry := &apiv1.PlaceRequest{Kind: name, Key: "a", Retry: &apiv1.Retry{RequestId: derived[:16] + unique, Again: true}}
	if r := p.call(&apiv1.Call{Place: retry}); !r.Place.GetCreated() {
		log.Fatalf("the retry of a group's call: got %v, want its first result", r)
	}
}

func lockInGroup(p *pipeline, name string) {
	open := &apiv1.AcquireLockRequest{Name: name, Holder: name, Ttl: durationpb.New(time.Minute)}
	session := p.call(&apiv1.Call{AcquireLock: open}).AcquireLock.GetSession()
	sessions := []uint64{session, session}
	tokens := p.group(name, &apiv1.CallGroup{Common: &apiv1.Call{AcquireLock: &apiv1.AcquireLockRequest{}}, Sessions: sessions})
	if slices.Contains(tokens, 0) {
		log.Fatalf("a group got the tokens %v, want two", tokens)
	}
	release := &apiv1.Call{ReleaseLock: &apiv1.ReleaseLockRequest{}}
	p.group(name, &apiv1.CallGroup{Common: release, Sessions: sessions, Tokens: tokens, Cancels: make([]byte, 32)})
}

// group sends g for NAME/a and NAME/b. Both calls must succeed. It returns their epochs or tokens.
func (p *pipeline) group(name string, g *apiv1.CallGroup) []uint64 {
	p.id++
	first := p.id * 1024
	g.Common.Id, g.Names = first, []byte(name+"/a"+name+"/b")
	g.NameLengths = slices.Repeat([]uint32{uint32(len(name) + 2)}, 2)
	g.TimeoutsMicros = slices.Repeat([]uint64{uint64(timeout.Microseconds())}, 2)
	check(p.stream.Send(&apiv1.CallBatch{Groups: []*apiv1.CallGroup{g}}))
	got := map[uint64]uint64{}
	for len(got) < 2 {
		batch := must(p.stream.Recv())
		for _, r := range batch.Results {
			if r.Error != nil {
				log.Fatalf("%v: %v", g, r.Error)
			}
			got[r.Id] = cmp.Or(r.Place.GetPlacement().GetEpoch(), r.Lookup.GetPlacement().GetEpoch(), r.AcquireLock.GetToken())
		}
		for i, id := range batch.Settled.GetIds() {
			got[id] = batch.Settled.Epochs[i]
		}
		for i, id := range batch.Granted.GetIds() {
			got[id] = batch.Granted.Tokens[i]
		}
		for _, id := range batch.Released {
			got[id] = 0
		}
	}
	return []uint64{got[first], got[first+1]}
}
