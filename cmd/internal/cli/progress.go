package cli

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"github.com/berth/berth/internal/safetext"
)

const (
	// ProgressDelay is the time before a progress bar appears. Most commands finish sooner.
	ProgressDelay = time.Second
	// progressLogInterval is the time between progress lines if standard error is not a terminal.
	progressLogInterval = time.Second
	// spinnerInterval is how often a spinner advances.
	spinnerInterval = 100 * time.Millisecond
)

// Progress shows the progress of a slow operation on standard error. It is not safe for concurrent
// use.
type Progress struct {
	app     *App
	label   string
	total   int64 // zero if unknown
	n       int64
	options []progressbar.Option
	start   time.Time

	drawBar bool // standard error is a terminal
	bar     *progressbar.ProgressBar

	logLines bool // log a line every second instead of a bar
	lastLog  time.Time
}

// NewProgress returns a progress bar with a label. A total of zero means unknown.
func (a *App) NewProgress(label string, total int64, options ...progressbar.Option) *Progress {
	now := time.Now()
	return &Progress{
		app:     a,
		label:   safetext.Line(label),
		total:   total,
		options: options,
		start:   now,
		lastLog: now,
		drawBar: a.isTerminal(a.Err),
	}
}

// NewIdentityProgress returns a progress bar that counts identities. Without a terminal, it logs a
// line every second instead.
func (a *App) NewIdentityProgress(label string, total int64) *Progress {
	p := a.NewProgress(label, total, progressbar.OptionShowCount(), progressbar.OptionShowIts(), progressbar.OptionSetItsString("id"))
	p.logLines = !p.drawBar
	return p
}

// NewStreamProgress is like [App.NewIdentityProgress], but shows nothing if the results themselves
// are scrolling by on a terminal. quiet indicates that they are not printed.
func (a *App) NewStreamProgress(label string, total int64, quiet bool) *Progress {
	p := a.NewIdentityProgress(label, total)
	if a.isTerminal(a.Out) && !quiet {
		p.drawBar, p.logLines = false, false
	}
	return p
}

// NewByteProgress returns a progress bar that counts the bytes written to it. A total of zero means
// unknown.
func (a *App) NewByteProgress(label string, total int64) *Progress {
	return a.NewProgress(label, total, progressbar.OptionShowBytes(true))
}

// WithSpinner calls do and shows a spinner while it runs.
func (a *App) WithSpinner(label string, do func()) {
	p := a.NewProgress(label, 0)
	if !p.drawBar {
		do()
		return
	}
	stop := make(chan struct{})
	var ticking sync.WaitGroup
	ticking.Go(func() { // exits when stop is closed
		tick := time.NewTicker(spinnerInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				p.Add(1)
			case <-stop:
				return
			}
		}
	})
	do()
	close(stop)
	ticking.Wait()
	p.Done()
}

// OutIsTerminal reports whether standard output is a terminal.
func (a *App) OutIsTerminal() bool { return a.isTerminal(a.Out) }

// isTerminal reports whether w is a terminal.
func (a *App) isTerminal(w io.Writer) bool {
	if a.terminal != nil {
		return a.terminal(w)
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Add advances the progress by n.
func (p *Progress) Add(n int) {
	p.n += int64(n)
	switch {
	case p.bar != nil:
		_ = p.bar.Add(n)
	case p.drawBar && time.Since(p.start) >= ProgressDelay:
		p.draw()
	case p.logLines && time.Since(p.lastLog) >= progressLogInterval:
		p.logLine()
	}
}

// Count returns the progress so far.
func (p *Progress) Count() int64 { return p.n }

// draw creates the bar, starting at the current count.
func (p *Progress) draw() {
	total := p.total
	if total <= 0 {
		total = -1
	}
	p.bar = progressbar.NewOptions64(total, append(p.options,
		progressbar.OptionSetWriter(p.app.Err),
		progressbar.OptionSetDescription(p.label),
		progressbar.OptionThrottle(50*time.Millisecond),
		progressbar.OptionFullWidth(),
		progressbar.OptionSetPredictTime(total > 0),
		progressbar.OptionSetSpinnerChangeInterval(0), // advance only in Add, without a goroutine
	)...)
	_ = p.bar.Set64(p.n)
}

func (p *Progress) logLine() {
	p.lastLog = time.Now()
	if p.total > 0 {
		p.app.Logf("%s: %s of %s", p.label, humanize.Comma(p.n), humanize.Comma(p.total))
		return
	}
	p.app.Logf("%s: %s", p.label, humanize.Comma(p.n))
}

// Clear erases the bar, so that a line of text can be printed. The next Add redraws it.
func (p *Progress) Clear() {
	if p.bar != nil {
		_ = p.bar.Clear()
	}
}

// Done removes the bar.
func (p *Progress) Done() {
	if p.bar != nil {
		_ = p.bar.Clear()
		_ = p.bar.Exit()
		p.bar, p.drawBar = nil, false
	}
}

// Write implements [io.Writer] by counting the bytes.
func (p *Progress) Write(b []byte) (int, error) {
	p.Add(len(b))
	return len(b), nil
}
