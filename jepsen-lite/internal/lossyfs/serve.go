package lossyfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// request is one JSON line sent to the server, which executes each field that is set.
type request struct {
	Faults    *Faults    `json:",omitempty"`
	Cut       bool       `json:",omitempty"`
	PowerLoss *PowerLoss `json:",omitempty"`
}

// reply is the server's response to a request. The server also sends one at startup.
type reply struct {
	Dir         string `json:",omitempty"` // set only at startup
	Stats       Stats
	Error       string `json:",omitempty"`
	Unavailable bool   `json:",omitempty"` // the error is ErrUnavailable
}

// closeTimeout is how long the kernel may take to close the files of processes that have exited.
const closeTimeout = 5 * time.Second

// Serve mounts a file system and executes requests from in until EOF. The process must have been
// started by [Start], and must exit when Serve returns. Serve reports the mount point, or the mount
// error, on out. It returns only errors from reading in or writing out.
func Serve(in io.Reader, out io.Writer) error {
	v := newVolume()
	dir, err := mount(v)
	first := reply{Dir: dir}
	if err != nil {
		first = reply{Error: err.Error(), Unavailable: errors.Is(err, ErrUnavailable)}
	}
	w := json.NewEncoder(out)
	if writeErr := w.Encode(first); writeErr != nil || err != nil {
		return writeErr
	}
	for r := json.NewDecoder(in); ; {
		var q request
		if err := r.Decode(&q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		a := reply{}
		if err := v.handle(q); err != nil {
			a.Error = err.Error()
		}
		a.Stats = v.currentStats()
		if err := w.Encode(a); err != nil {
			return err
		}
	}
}

// handle executes a request.
func (v *volume) handle(q request) error {
	if q.Faults != nil {
		v.setFaults(*q.Faults)
	}
	if q.Cut {
		v.cutPower()
	}
	if q.PowerLoss == nil {
		return nil
	}
	for deadline := time.Now().Add(closeTimeout); ; time.Sleep(time.Millisecond) {
		open := v.losePower(*q.PowerLoss)
		if open == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%d files are open: stop the processes that use them first", open)
		}
	}
}
