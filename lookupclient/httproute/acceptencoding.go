package httproute

import (
	"encoding/hex"
	"maps"
	"net/http"
	"strings"
)

// This file is for a response that passes the middleware of both the owner and the forwarder. The forwarder
// hides Accept-Encoding from the owner's middleware, and the owner's router shows it to the handler again.
// So only the forwarder's middleware compresses the response.

// hiddenPrefix is followed by the original value in hexadecimal. No compressor finds its name in
// that, and a cache still tells the values apart.
const hiddenPrefix = "identity, berth-"

func hideAcceptEncoding(header http.Header) {
	if values := header["Accept-Encoding"]; len(values) > 0 {
		header.Set("Accept-Encoding", hiddenPrefix+hex.EncodeToString([]byte(strings.Join(values, ", "))))
	}
}

// revealAcceptEncoding returns req, or a copy whose header is no longer hidden.
func revealAcceptEncoding(req *http.Request) *http.Request {
	text, isHidden := strings.CutPrefix(req.Header.Get("Accept-Encoding"), hiddenPrefix)
	if !isHidden {
		return req
	}
	original, err := hex.DecodeString(text)
	if err != nil {
		return req
	}
	copied := *req
	copied.Header = maps.Clone(req.Header) // middleware may read the original again
	copied.Header.Set("Accept-Encoding", string(original))
	return &copied
}
