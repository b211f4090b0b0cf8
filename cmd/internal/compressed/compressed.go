// Package compressed reads a snapshot file that its owner may have compressed. It recognizes the
// compression by the first bytes, so it also works on pipes.
//
// It decompresses only as much as the caller reads. The limits of the snapshot's decoder therefore
// apply as they do to a plain file.
package compressed

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// windowBytesMax limits the memory that a zstd file may demand. It is the zstd program's own default,
// which covers all levels and --long.
const windowBytesMax = 128 << 20

// UnsupportedError means that a file has a compression that this package does not read.
type UnsupportedError struct {
	// Compression names it.
	Compression string
	// Command writes the content of the file that follows it to standard output.
	Command string
}

// Error names the compression.
func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("the file is compressed with %s, which berth does not read", e.Compression)
}

// unsupported holds the other common compressions, by magic number.
var unsupported = map[string]UnsupportedError{
	"\xfd7zXZ\x00":       {"xz", "xz -dc"},
	"\x5d\x00\x00":       {"lzma", "xz -dc"},
	"BZh":                {"bzip2", "bzip2 -dc"},
	"\x04\x22\x4d\x18":   {"lz4", "lz4 -dc"},
	"LZIP":               {"lzip", "lzip -dc"},
	"\x89LZO":            {"lzop", "lzop -dc"},
	"\x1f\x9d":           {"compress", "gzip -dc"},
	"PK\x03\x04":         {"zip", "unzip -p"},
	"7z\xbc\xaf\x27\x1c": {"7-Zip", "7z x -so"},
}

const (
	gzipMagic = "\x1f\x8b"
	zstdMagic = "\x28\xb5\x2f\xfd"
	// pzstdMagic starts a skippable frame, with which pzstd begins its files.
	pzstdMagic = "\x50\x2a\x4d\x18"
	// magicBytesMax is the length of the longest magic number.
	magicBytesMax = 6
)

// NewReader returns the content of r, which is plain, or compressed with gzip or zstd. For another
// compression, it or a later Read returns an [*UnsupportedError]. Close does not close r.
func NewReader(r io.Reader) (io.ReadCloser, error) {
	buffered := bufio.NewReader(r)
	first, err := buffered.Peek(magicBytesMax)
	if err != nil && err != io.EOF {
		return nil, err
	}
	start := string(first)
	switch {
	case strings.HasPrefix(start, gzipMagic):
		z, err := gzip.NewReader(buffered)
		if err != nil {
			return nil, fmt.Errorf("read the gzip header: %w", err)
		}
		return z, nil
	case strings.HasPrefix(start, zstdMagic), strings.HasPrefix(start, pzstdMagic):
		z, err := zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowBytesMax))
		if err != nil {
			return nil, err
		}
		return zstdReader{z.IOReadCloser()}, nil
	}
	for magic, e := range unsupported {
		if strings.HasPrefix(start, magic) {
			return nil, &e
		}
	}
	return io.NopCloser(buffered), nil
}

// zstdReader reports a window above the limit as unsupported, because such a file is intact.
type zstdReader struct{ io.ReadCloser }

// Read implements [io.Reader].
func (z zstdReader) Read(b []byte) (int, error) {
	n, err := z.ReadCloser.Read(b)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = &UnsupportedError{fmt.Sprintf("a zstd window above %d MiB", windowBytesMax>>20), "zstd -dc --long=31"}
	}
	return n, err
}
