package raftgroup

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
)

// Attributes of the spans of commands.
const (
	spanTerm          = attribute.Key("berth.term")
	spanIndex         = attribute.Key("berth.index")
	spanCommands      = attribute.Key("berth.commands")       // in the call
	spanBatches       = attribute.Key("berth.batches")        // that carried the call's commands
	spanBatchCommands = attribute.Key("berth.batch.commands") // in the batch, from all calls
	spanBatchBytes    = attribute.Key("berth.batch.bytes")
)

// batchTracesMax is how many batches of one call get spans.
const batchTracesMax = 16

// proposalTrace records the timing of a traced call's commands, from the queue through one or more
// batches to the state machine. A nil proposalTrace records nothing. The spans are created on the
// caller's goroutine after the call has its outcomes, so that tracing delays no other call.
type proposalTrace struct {
	tracer trace.Tracer
	ctx    context.Context // carries span
	span   trace.Span
	start  time.Time

	mu      sync.Mutex
	batches []batchTrace
	count   int
}

// batchTrace is the timing of one batch that carried commands of the call. applied is zero if the
// batch failed.
type batchTrace struct {
	dequeued, applied, published time.Time
	term, index                  uint64
	commands, bytes              int
	err                          error
}

// timedOutput is the output of an entry, with the times at which applying started and the view was
// published.
type timedOutput struct {
	*fsm.Output
	began, published time.Time
}

// startProposalTrace starts the trace of a call. It returns nil unless ctx has a recording span.
func startProposalTrace(ctx context.Context, tracer trace.Tracer, commands int) *proposalTrace {
	if tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return nil
	}
	j := &proposalTrace{tracer: tracer, start: time.Now()}
	j.ctx, j.span = tracer.Start(ctx, "commit", trace.WithTimestamp(j.start), trace.WithAttributes(spanCommands.Int(commands)))
	return j
}

// recordTraces adds the batch to the trace of each call that has commands in it.
func (b *batch) recordTraces(future raft.ApplyFuture, err error) {
	var l batchTrace
	var last *proposalTrace
	for _, it := range b.items {
		j := it.call.trace
		if j == nil || j == last { // the commands of a call are adjacent
			continue
		}
		last = j
		if l.dequeued.IsZero() {
			l = b.trace(future, err)
		}
		j.add(l)
	}
}

func (b *batch) trace(future raft.ApplyFuture, err error) batchTrace {
	l := batchTrace{
		dequeued:  b.dequeuedAt,
		term:      b.tenure.Term,
		commands:  len(b.items),
		bytes:     len(b.data),
		err:       err,
		published: time.Now(),
	}
	if err != nil {
		return l
	}
	l.index = future.Index()
	if out, ok := future.Response().(*timedOutput); ok {
		l.applied, l.published = out.began, out.published
	}
	return l
}

func (j *proposalTrace) add(l batchTrace) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.count++
	if len(j.batches) < batchTracesMax {
		j.batches = append(j.batches, l)
	}
}

// end creates the spans. The status is err, which rejected the whole call, or else the first error
// among outcomes.
func (j *proposalTrace) end(outcomes []Outcome, err error) {
	if j == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, l := range j.batches {
		j.emitBatchSpans(l)
	}
	if n := len(j.batches); n > 0 {
		j.span.SetAttributes(append(j.batches[n-1].attributes(), spanBatches.Int(j.count))...)
	}
	for _, o := range outcomes {
		if err == nil {
			err = o.Err
		}
	}
	setSpanError(j.span, err)
	j.span.End()
}

// emitBatchSpans creates the queue, replicate and apply spans of one batch.
func (j *proposalTrace) emitBatchSpans(l batchTrace) {
	stage := func(name string, from, to time.Time, err error, attributes ...attribute.KeyValue) {
		_, span := j.tracer.Start(j.ctx, name, trace.WithTimestamp(from), trace.WithAttributes(attributes...))
		setSpanError(span, err)
		span.End(trace.WithTimestamp(to))
	}
	stage("queue", j.start, l.dequeued, nil)
	if l.applied.IsZero() {
		stage("replicate", l.dequeued, l.published, l.err, l.attributes()...)
		return
	}
	stage("replicate", l.dequeued, l.applied, nil, l.attributes()...)
	stage("apply", l.applied, l.published, nil, spanIndex.Int64(int64(l.index)))
}

func (l *batchTrace) attributes() []attribute.KeyValue {
	list := []attribute.KeyValue{spanTerm.Int64(int64(l.term)), spanBatchCommands.Int(l.commands), spanBatchBytes.Int(l.bytes)}
	if l.index != 0 {
		list = append(list, spanIndex.Int64(int64(l.index)))
	}
	return list
}

// setSpanError marks a span as failed if err is not nil.
func setSpanError(span trace.Span, err error) {
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	}
}
