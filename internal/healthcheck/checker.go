package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// checkTimeout is how long a check may take in a process that has CPU time to spare.
	checkTimeout = 3 * time.Second
	timeoutStep  = 100 * time.Millisecond
	// hangingMax limits the goroutines of a check that ignores its context.
	hangingMax = 16
)

var (
	errTimeout  = fmt.Errorf("no result within %v", checkTimeout)
	errHanging  = fmt.Errorf("%d earlier checks have not returned", hangingMax)
	errNoReturn = errors.New("the check ended its goroutine")
)

// checker calls a check that may hang or panic.
type checker struct {
	check   func(context.Context) error
	running atomic.Int32
}

// run calls the check once, and returns its result.
func (c *checker) run(ctx context.Context) error {
	if c.running.Load() >= hangingMax {
		return errHanging
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	c.running.Add(1)
	go c.call(ctx, result)

	// A busy process is not sick. Each step waits for a CPU, as the check does, so the timeout grows
	// with the scheduler's queue. A pause of the whole process uses up only one step.
	for range checkTimeout / timeoutStep {
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(timeoutStep):
			runtime.Gosched()
		}
	}
	return errTimeout
}

func (c *checker) call(ctx context.Context, result chan<- error) {
	err := errNoReturn
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
		c.running.Add(-1)
		result <- err
	}()
	err = c.check(ctx)
}
