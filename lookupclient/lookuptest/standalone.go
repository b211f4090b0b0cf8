package lookuptest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// Open is like [Start] for use outside a test, such as in an example. Call [Cluster.Close] to shut
// the cluster down. Where a test would fail, Open returns an error and the cluster's methods panic.
func Open(config Config) (c *Cluster, err error) {
	s := &standalone{}
	defer func() {
		if r := recover(); r != nil {
			f, ok := r.(failure)
			if !ok {
				panic(r)
			}
			c, err = nil, errors.Join(f, s.cleanUp())
		}
	}()
	return Start(s, config), nil
}

// Close shuts down a cluster that [Open] started.
func (c *Cluster) Close() error {
	if s, ok := c.t.(*standalone); ok {
		return s.cleanUp()
	}
	c.close()
	return nil
}

// failure is the panic value that replaces a fatal test failure.
type failure string

func (f failure) Error() string { return string(f) }

// standalone implements the parts of testing.TB that a cluster needs outside a test.
type standalone struct {
	testing.TB
	cleanups []func()
	dirs     []string
	errs     []error
}

func (s *standalone) Helper() {}

func (s *standalone) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

func (s *standalone) TempDir() string {
	dir, err := os.MkdirTemp("", "lookuptest-")
	if err != nil {
		panic(failure(err.Error()))
	}
	s.dirs = append(s.dirs, dir)
	return dir
}

func (s *standalone) Fatal(args ...any)                 { panic(failure(fmt.Sprint(args...))) }
func (s *standalone) Fatalf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }
func (s *standalone) Errorf(format string, args ...any) {
	s.errs = append(s.errs, fmt.Errorf(format, args...))
}

// cleanUp runs the cleanup functions, removes the temporary directories, and returns all recorded
// errors.
func (s *standalone) cleanUp() error {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
	s.cleanups = nil
	for _, dir := range s.dirs {
		s.errs = append(s.errs, os.RemoveAll(dir))
	}
	return errors.Join(s.errs...)
}
