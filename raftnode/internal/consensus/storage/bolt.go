package storage

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

func boltOptions() *bbolt.Options {
	return &bbolt.Options{
		Timeout:        2 * time.Second, // a safeguard: the directory lock already excludes other processes
		NoFreelistSync: true,            // otherwise each commit writes the whole freelist
		FreelistType:   bbolt.FreelistMapType,
	}
}

// openBolt checks a bbolt file and opens it by calling open. An existing file must contain the
// named bucket. openBolt converts the errors, panics and memory faults that a corrupt file causes
// in bbolt to a *CorruptError.
func openBolt[T any](path, bucket string, open func() (T, error)) (store T, err error) {
	buckets, err := checkBolt(path)
	if err != nil {
		return store, err
	}
	if buckets != nil && !slices.Contains(buckets, bucket) {
		return store, &CorruptError{Path: path, What: "wrong file: it has no bucket named " + bucket}
	}
	old := debug.SetPanicOnFault(true) // reading past the end of a mapped file causes a memory fault
	defer debug.SetPanicOnFault(old)
	defer func() {
		if p := recover(); p != nil {
			err = &CorruptError{Path: path, What: fmt.Sprint("bbolt panicked: ", p)}
		}
	}()
	store, err = open()
	if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) || errors.Is(err, bolterrors.ErrVersionMismatch) {
		return store, &CorruptError{Path: path, What: "bbolt cannot open it", Err: err}
	}
	if err != nil {
		return store, fmt.Errorf("open %s: %w", path, err)
	}
	return store, nil
}
