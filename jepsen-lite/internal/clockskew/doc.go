// Package clockskew builds Go programs whose clocks can run fast, run slow or jump, independently
// in each process. The program's source is unchanged: go build -overlay replaces the clock inside
// the Go runtime. time.Now, timers, tickers, contexts and connection deadlines therefore all run at
// the same skewed rate, in dependencies too. So does berth's lease clock, CLOCK_BOOTTIME. With a
// fast clock, timers fire correspondingly earlier in real time.
//
//	err := clockskew.Build(ctx, clockskew.Config{Root: ".", Package: "cmd/berth", Output: "skewed"})
//	c := exec.Command("skewed", "serve", …)
//	fast := clockskew.Clock{RatePPM: 100_000} // 10% fast
//	c.Env = append(os.Environ(), clockskew.Env("/run/s1.clock", fast)...)
//	…
//	// Restore the real rate, and jump one hour ahead.
//	err = clockskew.Set("/run/s1.clock", clockskew.Clock{Step: time.Hour})
//
// The runtime patches match source text exactly, so [Build] returns an [*overlay.PatternError] for
// a Go version in which that text differs. Only linux/amd64 is supported. The first build
// recompiles the standard library and takes minutes; later builds use the build cache.
package clockskew
