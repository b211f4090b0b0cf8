package httproute

import (
	"io"
	"net/http"
	"os"
	"time"
)

// This file follows the progress of a long write, so that a download is judged by its client, and not by
// how its handler writes it.

// writeRenewal lets each part of a write have its own writeGrace. That applies only after Kind.HandlerTimeout.
// In a stop the whole write has one, because the save must wait for the handler.
type writeRenewal struct {
	isAllowed    bool
	wasUsed      bool
	awaitsSource bool // the write is a copy, and waits for its source instead of the client
}

// recordProgress records that the client has taken a part of the current write.
func (x *exchange) recordProgress() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.renewal.awaitsSource = false
	if x.in.Context().Err() == nil { // net/http also cancels it if a write fails
		x.flowedAt = time.Now()
	}
	if x.mayRenew() {
		x.renewal.wasUsed = true
		x.limitWrite()
	}
}

// recordSourceRead records that a copy has begun to wait for its source.
func (x *exchange) recordSourceRead() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.renewal.awaitsSource = true
	x.suspendLimit()
}

// mayRenew reports whether the limit of a write can be extended. The caller holds mu.
func (x *exchange) mayRenew() bool {
	return x.renewal.isAllowed && !x.isStream() && !x.isHidden
}

// suspendLimit removes the deadline while nothing waits for the client. An HTTP/2 server would reset the
// stream even between two writes. The caller holds mu.
func (x *exchange) suspendLimit() {
	if x.in.ProtoMajor == 2 && x.mayRenew() {
		x.renewal.wasUsed = true
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Time{})
	}
}

// endRenewals gives the current write a last writeGrace, and reports whether it could have had more. The
// caller holds mu.
func (x *exchange) endRenewals() bool {
	wasUsed := x.renewal.wasUsed
	x.renewal.isAllowed, x.renewal.wasUsed = false, false
	if wasUsed {
		x.limitWrite()
	}
	return wasUsed
}

// copyToClient is like [io.Copy] to the server's writer, but records the progress.
func (x *exchange) copyToClient(source io.Reader) (int64, error) {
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
		x.recordProgress()
	}
}

// progressReader is the source of a copy. Each read shows that the client has taken the previous part.
type progressReader struct {
	source   io.Reader
	exchange *exchange
}

func (r progressReader) Read(p []byte) (int, error) {
	r.exchange.recordSourceRead()
	defer r.exchange.recordProgress()
	return r.source.Read(p)
}
