package workload

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// ReadOne looks up one identity on one server and records the result, whatever it is.
func ReadOne(ctx context.Context, rec *history.Recorder, api apiv1.PlacementsClient, server, kind, key string) {
	_, _ = readBatch(ctx, rec, api, history.Call{Client: "probe-" + server, Server: server}, kind, []string{key})
}

// ReadAll looks up the given identities on one server and records them as final reads. It returns
// the keys whose placement is not settled. A timeout is an error, because the final state is then
// unknown.
func ReadAll(
	ctx context.Context, rec *history.Recorder, api apiv1.PlacementsClient, server, kind string, keys []string,
) (unsettled []string, err error) {
	for batch := range slices.Chunk(keys, lookupclient.BatchMax) {
		list, err := readBatch(ctx, rec, api, history.Call{Client: "final-" + server, Server: server, Final: true}, kind, batch)
		if err != nil {
			return nil, err
		}
		unsettled = append(unsettled, list...)
	}
	return unsettled, nil
}

// readTimeout limits one batch lookup.
const readTimeout = 5 * time.Second

// readBatch looks up the keys in one atomic batch and records each as an operation based on c. It
// returns the keys whose placement is not settled.
func readBatch(
	ctx context.Context, rec *history.Recorder, api apiv1.PlacementsClient, c history.Call, kind string, keys []string,
) (unsettled []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	req := &apiv1.BatchLookupRequest{Level: apiv1.Level_LEASED}
	var ops []uint64
	for _, key := range keys {
		req.Identities = append(req.Identities, &apiv1.Identity{Kind: kind, Key: key})
		c.F, c.Identity, c.Level = history.Lookup, kind+"/"+key, history.Leased
		ops = append(ops, rec.Invoke(c))
	}
	resp, err := api.BatchLookup(ctx, req)
	for i, op := range ops {
		var answer history.Answer
		e := err
		if e == nil {
			answer, e = resultOf(op, resp.Results[i:min(i+1, len(resp.Results))])
		}
		if e != nil {
			rec.Fail(history.Answer{Op: op, Message: shorten(e.Error())})
			continue
		}
		if answer.Phase == history.Unsettled {
			unsettled = append(unsettled, keys[i])
		}
		answer.Read = readOf(resp.Read)
		rec.OK(answer)
	}
	return unsettled, err
}
