package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

const (
	// exportInterval is the mean time between exports. exportTimeout limits one export.
	exportInterval = 700 * time.Millisecond
	exportTimeout  = 4 * time.Second
	// exportBytesMax limits the size of an export. A normal one has a few hundred identities of a
	// few hundred bytes each.
	exportBytesMax = 64 << 20
)

// exporter repeatedly saves the whole state of a random server.
type exporter struct {
	*Clients
	rng *rand.Rand
}

// run exports until ctx is done. It returns an error if a client cannot be opened or an exported
// state cannot be decoded.
func (e *exporter) run(ctx context.Context) error {
	for ctx.Err() == nil {
		servers := e.config.Now()
		if err := e.export(context.WithoutCancel(ctx), servers[e.rng.IntN(len(servers))]); err != nil {
			return err
		}
		ctxtime.Sleep(ctx, time.Duration(e.rng.ExpFloat64()*float64(exportInterval)))
	}
	return nil
}

func (e *exporter) export(ctx context.Context, s Server) error {
	c, err := e.config.openClient([]Server{s})
	if err != nil {
		return err
	}
	v, file, err := Export(ctx, e.journal, s.Name, c.Conn())
	if err := errors.Join(err, c.Close()); err != nil || v == nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	settled, _ := v.Count()
	if hasAlarms := settled > 0 && v.AlarmCount() > 0; v.Index >= e.saved.index && (hasAlarms || !e.saved.hasAlarms) {
		e.saved.index, e.saved.hasAlarms, e.saved.file = v.Index, hasAlarms, file
	}
	return nil
}

// Export saves and decodes the whole state of the server behind conn. It records the operation and
// the recomputed digest, and returns the state and its file. If the call fails, all results are
// nil. Export returns an error only if the file cannot be decoded.
func Export(ctx context.Context, rec Journal, server string, conn grpc.ClientConnInterface) (*snapshot.View, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, exportTimeout)
	defer cancel()
	op := rec.Invoke(history.Call{Client: "exporter-" + server, F: history.Export, Server: server})
	file, err := Save(ctx, conn)
	if err != nil {
		answer, _ := classifyError(op, err) // an export changes nothing
		rec.Record(history.Event{Fail: &answer})
		return nil, nil, nil
	}
	v, err := snapshot.Decode(bytes.NewReader(file))
	if err != nil {
		rec.Record(history.Event{Fail: &history.Answer{Op: op, Message: shorten(err.Error())}})
		return nil, nil, fmt.Errorf("decode the state exported by %s: %w", server, err)
	}
	rec.Record(history.Event{OK: &history.Answer{
		Op: op, Hash: contentHash(v), Digest: v.Digest().String(), Read: &history.Proof{Server: server, Term: v.Term, Index: v.Index},
	}})
	// Servers report an incrementally maintained digest. This one is recomputed from the file's
	// content.
	rec.Record(history.Event{Digest: &history.Digest{
		Server: server, Index: v.Index, Digest: v.RecomputeDigest().String(), Recomputed: true,
	}})
	return v, file, nil
}

// Save returns the whole state of the server behind conn as a snapshot file.
func Save(ctx context.Context, conn grpc.ClientConnInterface) ([]byte, error) {
	// The checkers need the state itself, not a conversion to a lower feature level.
	stream, err := apiv1.NewSnapshotsClient(conn).Save(ctx, &apiv1.SaveRequest{FeatureLevel: math.MaxUint32})
	if err != nil {
		return nil, err
	}
	var file []byte
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return file, nil
		}
		if err != nil {
			return nil, err
		}
		file = append(file, part.Data...)
		if len(file) > exportBytesMax {
			return nil, fmt.Errorf("exported state exceeds %d bytes", exportBytesMax)
		}
	}
}

// Saved returns the newest state exported so far, or nil if there is none. It prefers one that has
// both placements and alarms.
func (w *Clients) Saved() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.saved.file
}
