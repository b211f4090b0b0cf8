package link

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/keywork/jobrow"
)

const (
	// lineBytesMax limits the size of a frame. The largest is the report of a header with
	// jobrow.FinishingBytesMax of tiny messages, about 40,000, each with the longest error that the runner stores.
	lineBytesMax = 64 << 20
	// incomingMax limits how many calls of one State the agent handles concurrently.
	incomingMax = 1 << 16
)

// ErrClosed indicates that the State was closed, or that its process has exited.
var ErrClosed = errors.New("the link to the State has closed")

// Link is the connection of one State. It is safe for concurrent use.
type Link struct {
	Hello
	order int // how many connections the server had accepted before this one

	ctx     context.Context // done once the link is closed
	close   context.CancelFunc
	out     chan Frame
	threads map[string]*threadGroup // by op; nil unless the State HasThreads

	hasCheckedSteps atomic.Bool

	isFailing atomic.Bool // the State's latest reply to opHealth

	mu    sync.Mutex
	lastN uint64
	calls map[uint64]*openCall // the agent's calls that have no reply yet, by their N

	// The server's mutex guards the remaining fields.
	tableID     string // the latest that the State has reported
	right       right
	work        int             // the unfinished calls of Server.take; they can precede the right
	untilRecall context.Context // the running jobs end with it
	stopJobs    context.CancelFunc
}

// openCall is a call of the agent to which the State has not replied yet.
type openCall struct {
	reply   chan Frame   // nil once the call is abandoned
	threads *threadGroup // nil unless the call occupies a thread of the State
}

func newLink(ctx context.Context, hello Hello, order int) *Link {
	l := &Link{Hello: hello, order: order, tableID: hello.TableID, out: make(chan Frame, 256), calls: map[uint64]*openCall{}}
	l.untilRecall, l.stopJobs = context.WithCancel(context.Background())
	l.ctx, l.close = context.WithCancel(ctx)
	if hello.HasThreads {
		l.threads = newThreadGroups()
	}
	return l
}

// Call sends a call to the State, and waits for the reply. If ctx ends first, Call tells the State to stop
// the call, and returns without waiting for that.
func (l *Link) Call(ctx context.Context, call Frame) (Frame, error) {
	replies := make(chan Frame, 1)
	l.mu.Lock()
	l.lastN++
	call.N = l.lastN
	l.calls[call.N] = &openCall{reply: replies, threads: l.threads[call.Op]}
	l.mu.Unlock()

	if !l.send(ctx, call) {
		l.deliver(Frame{N: call.N, Error: "the State reads no calls"})
	}
	select {
	case reply := <-replies:
		if reply.Error != "" {
			return Frame{}, errorOf(reply)
		}
		return reply, nil
	case <-l.ctx.Done():
		return Frame{}, ErrClosed
	case <-ctx.Done():
		l.abandon(call.N)
		return Frame{}, context.Cause(ctx)
	}
}

func errorOf(reply Frame) error {
	if reply.IsHandlerError {
		return handlerErrorOf(reply)
	}
	if reply.MissingRow != "" {
		return &jobrow.MissingCauseError{Row: reply.MissingRow}
	}
	return errors.New(reply.Error)
}

// abandon tells the State to stop the call with the number n, unless the State has already replied. The
// call stays open until that reply, because it occupies a thread for so long.
func (l *Link) abandon(n uint64) {
	l.mu.Lock()
	call, isOpen := l.calls[n]
	if isOpen {
		call.reply = nil
		call.threads.countAbandoned(1)
	}
	l.mu.Unlock()
	if isOpen {
		go l.send(l.ctx, Frame{N: n, Op: opStop}) // the caller must not wait for a State that reads nothing
	}
}

// deliver passes a reply to the caller that waits for it. If the caller has abandoned the call, the reply
// only shows that the call's thread is free again.
func (l *Link) deliver(reply Frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch call, isOpen := l.calls[reply.N]; {
	case !isOpen:
	case call.reply == nil:
		call.threads.countAbandoned(-1)
	default:
		call.reply <- reply
	}
	delete(l.calls, reply.N)
}

// send queues a frame for writing. It returns false if ctx ends while the queue is full. A closed link
// discards the frame.
func (l *Link) send(ctx context.Context, f Frame) bool {
	select {
	case l.out <- f:
	case <-l.ctx.Done():
	case <-ctx.Done():
		return false
	}
	return true
}

// write sends the queued frames until the link closes. It flushes only when the queue is empty, so that a
// burst of frames needs few system calls.
func (l *Link) write(conn net.Conn) {
	defer l.close()
	buffer := bufio.NewWriter(conn)
	for {
		select {
		case f := <-l.out:
			line, err := jobrow.MarshalEnvelope(f)
			if err != nil {
				return // if the link stayed open, the frame's call would never end
			}
			_, _ = buffer.Write(append(line, '\n')) // Flush repeats the error
		case <-l.ctx.Done():
			return
		}
		if len(l.out) == 0 && buffer.Flush() != nil {
			return
		}
	}
}

// read handles the State's frames until the connection ends. It returns an error if a frame is invalid or
// too long.
func (l *Link) read(lines *bufio.Scanner, handle Handler) error {
	var calls errgroup.Group
	calls.SetLimit(incomingMax)
	for lines.Scan() {
		var f Frame
		if err := jobrow.UnmarshalEnvelope(lines.Bytes(), &f); err != nil {
			return err
		}
		switch f.Op {
		case "":
			l.deliver(f)
		// Reports must be applied in the order of the writes, and before the reply to the call that has
		// caused the write. So they get no goroutine.
		case OpStored:
			_, _ = handle(l.ctx, l, f)
		// This call stays open for as long as its key is active, so it must not count toward incomingMax.
		case OpOutlast:
			go l.reply(f, handle)
		default:
			calls.Go(func() error {
				l.reply(f, handle)
				return nil
			})
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line has over %d bytes", lineBytesMax)
	}
	return nil
}

func (l *Link) reply(call Frame, handle Handler) {
	reply, err := handle(l.ctx, l, call)
	if err != nil {
		reply = Frame{Error: err.Error()}
	}
	reply.N = call.N
	l.send(l.ctx, reply)
}
