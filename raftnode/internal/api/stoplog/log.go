// Package stoplog records on disk how placements ended, so that an identity's history outlasts the
// events in memory. It omits the events that start a placement, and so costs placing almost nothing.
//
// The log is a directory of numbered text files, of which the oldest are deleted. It has no index and
// is never synced. It may have gaps, and lines may repeat. The cluster depends on nothing in it.
package stoplog

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// fileCount is the number of files in a full log.
	fileCount = 8
	// bufferBytes is the size of reads and writes. It is far more than the longest line.
	bufferBytes = 64 << 10
)

// Log is the directory of one server. It has one writer, [Log.Follow], and any number of readers.
type Log struct {
	dir      string
	bytesMax int64
	scanning chan struct{} // held by the one reader that may use the disk
}

// New returns a log that keeps at most the given number of mebibytes in dir.
func New(dir string, mebibytes int) *Log {
	return &Log{dir: dir, bytesMax: int64(mebibytes) << 20, scanning: make(chan struct{}, 1)}
}

func (l *Log) path(number int) string { return filepath.Join(l.dir, fmt.Sprintf("%09d.tsv", number)) }

type file struct {
	number int
	size   int64
}

// files returns the log's files, oldest first.
func (l *Log) files() (list []file, _ error) {
	entries, err := os.ReadDir(l.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		number, _ := strconv.Atoi(strings.TrimSuffix(e.Name(), ".tsv"))
		if info, err := e.Info(); err == nil && e.Name() == filepath.Base(l.path(number)) {
			list = append(list, file{number, info.Size()})
		}
	}
	return list, err
}

// append writes lines to the newest file or to a new one, after it has made room for them.
func (l *Log) append(lines []byte) error {
	files, err := l.files()
	if err = cmp.Or(err, os.MkdirAll(l.dir, 0o700)); err != nil {
		return err
	}
	var newest file
	if len(files) > 0 {
		newest = files[len(files)-1]
	}
	if newest.size >= l.bytesMax/fileCount {
		newest.number++
	}
	total := int64(len(lines))
	for _, f := range slices.Backward(files) {
		total += f.size
		if total <= l.bytesMax {
			continue
		}
		if err := os.Remove(l.path(f.number)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(l.path(newest.number), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

// Extend adds the recorded events of id to a history, and keeps its newest limit events.
func (l *Log) Extend(ctx context.Context, h *apiv1.HistoryResponse, id placement.Identity, limit int) error {
	select {
	case l.scanning <- struct{}{}:
		defer func() { <-l.scanning }()
	case <-ctx.Done():
		return ctx.Err()
	}
	files, err := l.files()
	if err != nil {
		return err
	}
	h.FromDisk = true
	for _, f := range slices.Backward(files) {
		err := scan(ctx, l.path(f.number), id, func(e *apiv1.PlacementEvent) { insert(h, e, limit) })
		if err != nil || h.More {
			return err
		}
	}
	return nil
}

// insert adds e to a history in log order, unless it is there already or is newer than the read.
func insert(h *apiv1.HistoryResponse, e *apiv1.PlacementEvent, limit int) {
	i, found := slices.BinarySearchFunc(h.Events, e, func(a, b *apiv1.PlacementEvent) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Type, b.Type))
	})
	if found || e.Index > h.Read.GetIndex() {
		return
	}
	h.Events = slices.Insert(h.Events, i, e)
	if len(h.Events) > limit {
		h.Events, h.More = h.Events[1:], true
	}
}

// scan calls found for each intact line of id in a file.
func scan(ctx context.Context, path string, id placement.Identity, found func(*apiv1.PlacementEvent)) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) { // the writer has just deleted it
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	prefix := []byte(id.String() + "\t")
	r := bufio.NewReaderSize(f, bufferBytes)
	for ctx.Err() == nil {
		line, err := r.ReadSlice('\n')
		if fields, ok := bytes.CutPrefix(line, prefix); ok {
			if e := parseLine(id, string(fields)); e != nil {
				found(e)
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil && err != bufio.ErrBufferFull { // a crash can leave a long run of zeros
			return err
		}
	}
	return ctx.Err()
}
