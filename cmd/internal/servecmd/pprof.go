package servecmd

import (
	"net/http"
	"net/http/pprof"
)

// pprofHandler returns the handler of /debug/pprof/. It is not in package raftnode, because
// importing net/http/pprof adds the profiler to http.DefaultServeMux of any program that embeds a
// server.
func pprofHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}
