package source

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/berth/berth/cmd/internal/backupdir"
	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/compressed"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/snapshot"
)

// Stdio is the file name that stands for standard input or output.
const Stdio = "-"

// File is a verified snapshot file. If it is compressed, Size and SHA256 are those of its content.
type File struct {
	Path   string
	Size   uint64
	SHA256 string // in hexadecimal
	View   *snapshot.View
}

// Origin describes the file for [NoteStale].
func (f *File) Origin() string {
	origin := "the state in " + f.Path
	if f.View.Time != 0 {
		origin += " of " + time.UnixMilli(int64(f.View.Time)).UTC().Format(time.DateTime) + " UTC"
	}
	return origin
}

// ReadFile reads and verifies a snapshot file. The path may also be [Stdio], or a directory for its
// newest backup.
func ReadFile(a *cli.App, path string) (*File, error) {
	if path == Stdio {
		return DecodeFile(a, a.In, path, 0)
	}
	if about, err := os.Stat(path); err == nil && about.IsDir() {
		if path, err = backupdir.Dir(path).Newest(); err != nil {
			return nil, &cli.ExitError{Status: cli.ExitCheckFailed, Err: err}
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, &cli.ExitError{Status: cli.ExitNotFound, Err: err}
	}
	defer func() { _ = f.Close() }()
	size := int64(0)
	if about, err := f.Stat(); err == nil {
		size = about.Size()
	}
	return DecodeFile(a, f, path, size)
}

// DecodeFile reads and verifies the snapshot in r, which may be compressed. size is that of r, or zero if
// it is unknown.
func DecodeFile(a *cli.App, r io.Reader, path string, size int64) (*File, error) {
	bar := a.NewByteProgress("reading "+filepath.Base(path), size)
	defer bar.Done()
	content, err := compressed.NewReader(io.TeeReader(r, bar))
	if err != nil {
		return nil, badSnapshot(path, err)
	}
	defer func() { _ = content.Close() }()
	sum, n := sha256.New(), byteCounter(0)
	var start fileStart
	v, err := snapshot.Decode(io.TeeReader(content, io.MultiWriter(sum, &n, &start)))
	if err != nil {
		if start.isTar(content) {
			err = fmt.Errorf("%s is a tar archive, not a snapshot", path)
			return nil, &cli.ExitError{Status: cli.ExitCheckFailed, Err: err, Hint: "unpack it with tar -xf, and pass the snapshot in it"}
		}
		return nil, badSnapshot(path, err)
	}
	return &File{Path: path, Size: uint64(n), SHA256: hex.EncodeToString(sum.Sum(nil)), View: v}, nil
}

// badSnapshot returns the error for an unusable snapshot file.
func badSnapshot(path string, err error) error {
	next := "use another backup or, if the servers still have the state, save a new snapshot"
	if previous := backupdir.Previous(path); previous != "" {
		next = "try the previous backup, which lacks the later changes: berth snapshot verify " + safetext.Shell(previous)
	}
	if _, ok := errors.AsType[*snapshot.NewerFormatError](err); ok {
		next = "use the version of berth that saved it, or a newer one"
	}
	if unsupported, ok := errors.AsType[*compressed.UnsupportedError](err); ok {
		err, next = unsupported, pipeHint(unsupported.Command, path)
	}
	return &cli.ExitError{Status: cli.ExitCheckFailed, Err: fmt.Errorf("%s: %w", path, err), Hint: next}
}

// pipeHint returns how to read a file through a command that decompresses it.
func pipeHint(command, path string) string {
	file := "FILE"
	if path != Stdio {
		file = safetext.Shell(path)
	}
	return fmt.Sprintf("pass - as the file, and use a pipe, as in: %s %s | berth snapshot verify -", command, file)
}

// tarHeaderBytes is the size of a tar header, and tarMagicAt is where it has the text "ustar".
const tarHeaderBytes, tarMagicAt = 512, 257

// fileStart retains the first bytes that are written to it.
type fileStart []byte

// Write implements io.Writer.
func (s *fileStart) Write(b []byte) (int, error) {
	*s = append(*s, b[:min(len(b), tarHeaderBytes-len(*s))]...)
	return len(b), nil
}

// isTar reports whether the file is a tar archive. rest is its unread part.
func (s *fileStart) isTar(rest io.Reader) bool {
	_, err := io.CopyN(s, rest, int64(tarHeaderBytes-len(*s)))
	return err == nil && bytes.HasPrefix((*s)[tarMagicAt:], []byte("ustar"))
}

// byteCounter counts the bytes that are written to it.
type byteCounter uint64

// Write implements io.Writer.
func (c *byteCounter) Write(b []byte) (int, error) {
	*c += byteCounter(len(b))
	return len(b), nil
}
