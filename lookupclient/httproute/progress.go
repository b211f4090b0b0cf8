package httproute

import (
	"io"
	"os"
	"time"
)

// This file follows the progress of a long write, so that a download is judged by its client, and not by
// how its handler writes it.

// splitsWrite reports whether a write of n bytes must go in parts. That costs system calls, and middleware sees it.
func (x *exchange) splitsWrite(n int) bool { return x.needsProgress && n > paceBytes }

// nextPart records that the client has taken a part of the current write, and returns nil if another may follow.
func (x *exchange) nextPart() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.in.Context().Err() == nil { // net/http also cancels it if a write fails
		x.flowedAt = time.Now()
	}
	return x.refuseLateWrite()
}

// copyToClient is like [io.Copy] to the server's writer, but records the progress.
func (x *exchange) copyToClient(source io.Reader) (int64, error) {
	if !x.needsProgress {
		return io.Copy(x.w, source)
	}
	if x.writesAside {
		return io.Copy(&x.response, progressReader{source, x})
	}
	limited, ok := source.(*io.LimitedReader)
	if !ok {
		limited = &io.LimitedReader{R: source, N: noLimit}
	}
	if w, hasSendfile := x.w.(io.ReaderFrom); hasSendfile && isRegularFile(limited.R) {
		return x.sendFile(w, limited)
	}
	return io.Copy(x.w, progressReader{source, x})
}

// isRegularFile reports whether r is a file whose reads cannot pause, as those of a pipe can.
func isRegularFile(r io.Reader) bool {
	file, ok := r.(interface{ Stat() (os.FileInfo, error) })
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular()
}

// sendFile copies a file in parts. sendfile needs the file itself, within at most one LimitedReader.
func (x *exchange) sendFile(w io.ReaderFrom, file *io.LimitedReader) (sent int64, _ error) {
	for {
		n, err := w.ReadFrom(&io.LimitedReader{R: file.R, N: min(file.N, paceBytes)})
		file.N -= n
		sent += n
		if err != nil || n < paceBytes || file.N <= 0 {
			return sent, err
		}
		if err := x.nextPart(); err != nil {
			return sent, err
		}
	}
}

// progressReader is the source of a copy. Each read shows that the client has taken the previous part.
type progressReader struct {
	source   io.Reader
	exchange *exchange
}

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	if err != nil {
		return n, err
	}
	return n, r.exchange.nextPart()
}
