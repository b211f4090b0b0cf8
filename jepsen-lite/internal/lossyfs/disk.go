package lossyfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// ErrUnavailable indicates that the machine or the user cannot mount a lossy file system. The error
// that wraps it gives the reason.
var ErrUnavailable = errors.New("lossy file system unavailable")

// Disk is a handle to a running file system. It is safe for concurrent use.
type Disk struct {
	dir     string
	command *exec.Cmd
	mountNS string // the server's mount namespace, as shown in /proc

	mu sync.Mutex // held from a request until its reply
	in io.WriteCloser
	w  *json.Encoder
	r  *json.Decoder
}

// Start starts the server of an empty file system. command must run a program that calls [Serve]
// with its standard input and output. Start returns [ErrUnavailable] if the file system cannot be
// mounted.
func Start(command []string) (*Disk, error) {
	c := exec.Command(command[0], command[1:]...)
	c.Stderr = os.Stderr
	unshareMounts(c)
	in, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.Start(); errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("%w: a mount namespace needs root: %w", ErrUnavailable, err)
	} else if err != nil {
		return nil, fmt.Errorf("start the lossy file system: %w", err)
	}
	d := &Disk{command: c, in: in, w: json.NewEncoder(in), r: json.NewDecoder(out)}
	first, err := d.readReply()
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.dir = first.Dir
	if d.mountNS, err = os.Readlink(d.mountNSPath()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Disk) mountNSPath() string { return fmt.Sprintf("/proc/%d/ns/mnt", d.PID()) }

// Mounted reports whether the file system still exists. It exists as long as its server process,
// which owns the mount namespace.
func (d *Disk) Mounted() bool {
	space, err := os.Readlink(d.mountNSPath())
	return err == nil && space == d.mountNS
}

// Dir returns the root of the file system. The path is valid until Close.
func (d *Disk) Dir() string { return d.dir }

// PID returns the process ID of the server.
func (d *Disk) PID() int { return d.command.Process.Pid }

func (d *Disk) readReply() (reply, error) {
	var a reply
	if err := d.r.Decode(&a); err != nil {
		return a, fmt.Errorf("the lossy file system has exited: %w", err)
	}
	switch {
	case a.Unavailable:
		return a, unavailableError(a.Error)
	case a.Error != "":
		return a, fmt.Errorf("lossy file system: %s", a.Error)
	}
	return a, nil
}

// unavailableError is an ErrUnavailable whose message came from the server process.
type unavailableError string

func (e unavailableError) Error() string        { return string(e) }
func (e unavailableError) Is(target error) bool { return target == ErrUnavailable }

func (d *Disk) call(q request) (Stats, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.w.Encode(q); err != nil {
		return Stats{}, fmt.Errorf("the lossy file system has exited: %w", err)
	}
	a, err := d.readReply()
	return a.Stats, err
}

// SetFaults replaces the injected faults with f.
func (d *Disk) SetFaults(f Faults) error {
	_, err := d.call(request{Faults: &f})
	return err
}

// CutPower turns the power off: syncs in progress and later writes do not become durable. The
// caller must immediately kill the processes that use the file system, and then call PowerLoss.
func (d *Disk) CutPower() error {
	_, err := d.call(request{Cut: true})
	return err
}

// PowerLoss discards unsynced data. The processes that used the file system must have exited. If a
// file is still open after five seconds, PowerLoss returns an error and discards nothing.
func (d *Disk) PowerLoss(l PowerLoss) error {
	_, err := d.call(request{PowerLoss: &l})
	return err
}

// Stats returns the current counters.
func (d *Disk) Stats() (Stats, error) { return d.call(request{}) }

// Close stops the server, which destroys the file system. Processes that still use it get errors.
func (d *Disk) Close() error {
	_ = d.in.Close()
	timer := time.AfterFunc(closeTimeout, func() { _ = d.command.Process.Kill() })
	defer timer.Stop()
	err := d.command.Wait()
	if _, hasExited := errors.AsType[*exec.ExitError](err); hasExited {
		return nil
	}
	return err
}
