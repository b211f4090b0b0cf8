package localcluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// stopTimeout is how long processes may take to exit after SIGTERM.
const stopTimeout = 20 * time.Second

// Stop shuts the cluster down gracefully, including the processes that other callers have started.
// It removes the data of an ephemeral cluster.
func (c *Cluster) Stop() error {
	if s := c.stored(); s != nil {
		s.terminate(stopTimeout)
	}
	c.stop()
	if s := c.State(); s.Ephemeral {
		return s.remove()
	}
	return nil
}

// stop stops only the processes that this process started.
func (c *Cluster) stop() {
	terminateAll(c.Hosts, time.Now().Add(stopTimeout))
	terminateAll(c.Servers, time.Now().Add(stopTimeout))
	for _, f := range []*os.File{c.pipe, c.inherited} {
		if f != nil {
			_ = f.Close()
		}
	}
	if c.ports != nil {
		c.ports.Close()
	}
}

// remove removes the cluster's own files and then its directory. It removes no other files.
func (s *State) remove() error {
	if err := s.clear(); err != nil {
		return err
	}
	if err := os.Remove(s.Directory); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// clear removes the cluster's own files but keeps the directory. It ignores missing files, because
// another process may be stopping the cluster too.
func (s *State) clear() error {
	var errs []error
	collect := func(err error) {
		if !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	names := slices.Clone(s.Removed)
	for _, x := range s.Servers {
		names = append(names, x.Name)
	}
	for _, name := range names {
		collect(os.RemoveAll(filepath.Join(s.Directory, name)))
	}
	list, err := os.ReadDir(s.Directory)
	collect(err)
	for _, e := range list {
		if ok, _ := filepath.Match("*.log*", e.Name()); ok {
			collect(os.Remove(filepath.Join(s.Directory, e.Name())))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err // keep cluster.json, so that the remaining files are still recognized
	}
	collect(os.Remove(filepath.Join(s.Directory, stateFile)))
	return errors.Join(errs...)
}

// Stop stops the cluster in a directory, even if another process started it. It reports whether the
// cluster was running.
func Stop(dir string) (ran bool, err error) {
	defer lockDir(dir)()
	return stop(dir)
}

func stop(dir string) (ran bool, err error) {
	s, err := Load(dir)
	if err != nil {
		return false, err
	}
	ran = s.IsRunning()
	s.terminate(stopTimeout)
	if s.Ephemeral {
		return ran, s.remove()
	}
	return ran, nil
}

// Reset stops the cluster in a directory and removes its data.
func Reset(dir string) error {
	defer lockDir(dir)()
	if _, err := stop(dir); err != nil {
		return err
	}
	s, err := Load(dir)
	if errors.Is(err, ErrNoCluster) {
		return nil // it was ephemeral
	}
	if err != nil {
		return err
	}
	return s.remove()
}
