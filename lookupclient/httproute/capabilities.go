package httproute

import "net/http"

// capabilities is a set of the optional interfaces of a response writer.
type capabilities uint8

const (
	canFlush capabilities = 1 << iota
	canHijack
	canPush
	canNotify
)

// capabilitiesOf follows Unwrap, as [http.ResponseController] does. A controller would otherwise
// flush or hijack behind the router's back.
func capabilitiesOf(w http.ResponseWriter) (c capabilities) {
	if _, ok := w.(http.Pusher); ok {
		c |= canPush
	}
	for {
		switch w.(type) {
		case http.Flusher, interface{ FlushError() error }:
			c |= canFlush
		}
		if _, ok := w.(http.Hijacker); ok {
			c |= canHijack
		}
		if _, ok := w.(interface{ CloseNotify() <-chan bool }); ok {
			c |= canNotify
		}
		wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			return c
		}
		w = wrapper.Unwrap()
	}
}

// withCapabilities adds the optional methods that the underlying writer supports, and no others.
// Libraries test for them with type assertions, so each combination needs a type.
func (w *responseWriter) withCapabilities() http.ResponseWriter {
	x := w.exchange
	pusher, _ := x.w.(http.Pusher)
	switch capabilitiesOf(x.w) {
	case canFlush:
		return struct {
			*responseWriter
			flusher
		}{w, flusher{x}}
	case canHijack:
		return struct {
			*responseWriter
			hijacker
		}{w, hijacker{x}}
	case canFlush | canHijack:
		return struct {
			*responseWriter
			flusher
			hijacker
		}{w, flusher{x}, hijacker{x}}
	case canPush:
		return struct {
			*responseWriter
			http.Pusher
		}{w, pusher}
	case canFlush | canPush:
		return struct {
			*responseWriter
			flusher
			http.Pusher
		}{w, flusher{x}, pusher}
	case canHijack | canPush:
		return struct {
			*responseWriter
			hijacker
			http.Pusher
		}{w, hijacker{x}, pusher}
	case canFlush | canHijack | canPush:
		return struct {
			*responseWriter
			flusher
			hijacker
			http.Pusher
		}{w, flusher{x}, hijacker{x}, pusher}
	case canNotify:
		return struct {
			*responseWriter
			closeNotifier
		}{w, closeNotifier{x}}
	case canFlush | canNotify:
		return struct {
			*responseWriter
			flusher
			closeNotifier
		}{w, flusher{x}, closeNotifier{x}}
	case canHijack | canNotify:
		return struct {
			*responseWriter
			hijacker
			closeNotifier
		}{w, hijacker{x}, closeNotifier{x}}
	case canFlush | canHijack | canNotify:
		return struct {
			*responseWriter
			flusher
			hijacker
			closeNotifier
		}{w, flusher{x}, hijacker{x}, closeNotifier{x}}
	case canPush | canNotify:
		return struct {
			*responseWriter
			http.Pusher
			closeNotifier
		}{w, pusher, closeNotifier{x}}
	case canFlush | canPush | canNotify:
		return struct {
			*responseWriter
			flusher
			http.Pusher
			closeNotifier
		}{w, flusher{x}, pusher, closeNotifier{x}}
	case canHijack | canPush | canNotify:
		return struct {
			*responseWriter
			hijacker
			http.Pusher
			closeNotifier
		}{w, hijacker{x}, pusher, closeNotifier{x}}
	case canFlush | canHijack | canPush | canNotify:
		return struct {
			*responseWriter
			flusher
			hijacker
			http.Pusher
			closeNotifier
		}{w, flusher{x}, hijacker{x}, pusher, closeNotifier{x}}
	}
	return w
}
