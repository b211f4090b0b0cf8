package child

import (
	"io"
	"os"
	"strings"
)

// Tail returns up to the given number of bytes from the end of a log, without surrounding space.
// If it cannot read the log, it returns the text of the error.
func Tail(path string, bytes int64) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = f.Close() }()
	_, _ = f.Seek(-bytes, io.SeekEnd) // fails if the file is shorter, which is then read whole
	b, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(b))
}

// Lines is a writer for a command's output that calls OnLine with each complete line.
type Lines struct {
	OnLine  func(string)
	partial string
}

// Write implements [io.Writer].
func (w *Lines) Write(b []byte) (int, error) {
	lines := strings.Split(w.partial+string(b), "\n")
	w.partial = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.OnLine(line)
	}
	return len(b), nil
}
