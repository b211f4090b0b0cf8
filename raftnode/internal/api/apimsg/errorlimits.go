package apimsg

import (
	"encoding/base64"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// trailerBytesMax bounds the message and the details of an error as gRPC encodes them. Clients
	// in other languages accept 8 KiB of metadata; the rest is for the other fields, and for
	// proxies.
	trailerBytesMax = 7 << 10
	// itemErrorBytesMax bounds the error of one item, so that a batch of errors fits a response.
	itemErrorBytesMax = ResponseBytesMax / apiv1.BatchMax
	// CandidatePrefix starts the metadata keys that say why a member was not chosen.
	CandidatePrefix = "member."
)

// FitError returns err in a form that every client can receive and show: within gRPC's default
// metadata limit, and without control or direction characters in its message.
func FitError(err error) error {
	if err == nil {
		return nil
	}
	original := status.Convert(err)
	if m := original.Message(); m == safetext.Line(m) && trailerBytes(original) <= trailerBytesMax {
		return err
	}
	reason, metadata, retry := apiv1.ReasonOf(err)
	var fitted *status.Status
	shrink(original.Message(), metadata, func(message string, metadata map[string]string) bool {
		if reason == "" {
			fitted = status.New(original.Code(), message)
		} else {
			fitted = apiv1.Status(reason, message, metadata, retry)
		}
		return trailerBytes(fitted) <= trailerBytesMax
	})
	return fitted.Err()
}

// trailerBytes returns the size of a status in the trailers. They hold its message twice:
// percent-encoded in grpc-message, and with the details in base64 in grpc-status-details-bin.
func trailerBytes(s *status.Status) int {
	message := s.Message()
	n := len(message) + base64.StdEncoding.EncodedLen(proto.Size(s.Proto()))
	for _, b := range []byte(message) {
		if b < ' ' || b > '~' || b == '%' {
			n += len("%XX") - 1
		}
	}
	return n
}

// ItemError returns err as the result of one item of a batch.
func ItemError(err error) *apiv1.Error {
	reason, metadata, retry := apiv1.ReasonOf(err)
	if reason == "" {
		reason = apiv1.ReasonInternal
	}
	e := &apiv1.Error{Reason: string(reason)}
	if retry > 0 {
		e.RetryAfter = durationpb.New(retry)
	}
	return fitItem(e, status.Convert(err).Message(), metadata)
}

// fitItem gives e as much of a message and its metadata as fits, and returns e.
func fitItem(e *apiv1.Error, message string, metadata map[string]string) *apiv1.Error {
	shrink(message, metadata, func(message string, metadata map[string]string) bool {
		e.Message, e.Metadata = message, metadata
		return proto.Size(e) <= itemErrorBytesMax
	})
	return e
}

// shrink calls fits with a safe message and its metadata, and with ever shorter versions until fits
// returns true. It shortens the prose: the message and the explanations of candidates. Every key
// stays, and so does any other value that can be a valid name.
func shrink(message string, metadata map[string]string, fits func(string, map[string]string) bool) {
	message = safetext.Line(message)
	if fits(message, metadata) {
		return
	}
	for limit := 2048; limit >= 128; limit = limit * 3 / 4 {
		short := make(map[string]string, len(metadata))
		for key, value := range metadata {
			if strings.HasPrefix(key, CandidatePrefix) {
				short[key] = elide(value, limit/8)
			} else {
				short[key] = elide(value, placement.KeyBytesMax)
			}
		}
		if fits(elide(message, limit), short) {
			return
		}
	}
	fits(elide(message, 128), nil)
}

// elide shortens s to limit bytes by removing its middle, because a message names its subject first
// and the broken rule last.
func elide(s string, limit int) string {
	const mark = "..."
	if len(s) <= limit {
		return s
	}
	head := (limit - len(mark)) * 3 / 4
	tail := len(s) - (limit - len(mark) - head)
	for head > 0 && !utf8.RuneStart(s[head]) {
		head--
	}
	for tail < len(s) && !utf8.RuneStart(s[tail]) {
		tail++
	}
	return s[:head] + mark + s[tail:]
}
