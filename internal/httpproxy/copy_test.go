package httpproxy

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// sizeRecorder records the size of the buffer of each read.
type sizeRecorder struct {
	io.Reader
	sizes []int
}

func (r *sizeRecorder) Read(p []byte) (int, error) {
	r.sizes = append(r.sizes, len(p))
	return r.Reader.Read(p)
}

func TestCopy(t *testing.T) {
	burst := strings.Repeat("abcdefg", (smallBytes+largeBytes)/7+1)
	src := &sizeRecorder{Reader: io.MultiReader(strings.NewReader("hello"), strings.NewReader(burst), iotest.ErrReader(io.ErrClosedPipe))}
	var dst bytes.Buffer
	n, err := copyIdle(&dst, src)
	if want := "hello" + burst; dst.String() != want || n != int64(len(want)) || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %d bytes and %v, want the %d that were read and the reader's error", n, err, len(want))
	}
	if want := []int{smallBytes, smallBytes, largeBytes, largeBytes, smallBytes}; !slices.Equal(src.sizes, want) {
		t.Errorf("got buffers of %v bytes, want %v", src.sizes, want)
	}
}

func TestCopy_WriteError(t *testing.T) {
	r, w := io.Pipe()
	_ = r.Close()
	if _, err := copyIdle(w, iotest.DataErrReader(strings.NewReader("last"))); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the writer's error", err)
	}
}
