package sqlstate

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/roundtrip"
	"github.com/berth/berth/placement"
)

// This file defines the stored form of a receipt, which every later release must understand.

// ResultBytesMax is the size of the largest result of a [Once], as JSON. It is small, because the
// receipts of a whole batch count toward [ValueBytesMax].
const ResultBytesMax = 256

// The lengths of a receipt's hashes, in base64.
const (
	idLength      = 22 // 132 bits, because it must be unique in the table
	requestLength = 11 // 66 bits, because it is compared only with requests under the same key
	blankLength   = idLength + requestLength
)

// Receipts is the field of a value in which a [Once] keeps the newest receipts. Do not change it, and
// do not send it to users: it has the results of other users.
type Receipts []receipt

// receipt is the hash of identity, user and key, then the hash of the request, then the result as JSON.
// It is one string without JSON methods, because Batch copies and encodes the value for each change.
type receipt string

func (r receipt) isValid() bool   { return len(r) > blankLength }
func (r receipt) id() string      { return string(r[:idLength]) }
func (r receipt) request() string { return string(r[idLength:blankLength]) }
func (r receipt) result() string  { return string(r[blankLength:]) }

// blankReceipt returns the receipt of a request, without a result.
func blankReceipt(id placement.Identity, user, key string, request any) (receipt, error) {
	if key == "" {
		return "", ErrEmptyKey
	}
	text, err := marshalWhole(request)
	if err != nil {
		return "", fmt.Errorf("%w: encode the request: %v", lookupclient.ErrInvalid, err)
	}
	var scope []byte
	for _, part := range []string{id.String(), user, key} {
		scope = fmt.Appendf(scope, "%d:%s", len(part), part)
	}
	// The request's hash includes the key, or a reader of the table could guess a short request.
	return receipt(digest(scope)[:idLength] + digest(append(scope, text...))[:requestLength]), nil
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// marshalWhole is json.Marshal, but rejects a struct of which JSON would have no field.
func marshalWhole(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err == nil {
		err = asValueError(roundtrip.CheckStructs(v, text))
	}
	return text, err
}

// withResult completes a blank receipt. It also returns the result as a repetition will get it.
func withResult[R any](blank receipt, result R) (receipt, R, error) {
	text, err := roundtrip.Encode(&result)
	switch {
	case err != nil:
	case len(text) > ResultBytesMax:
		err = fmt.Errorf("it has %d bytes of JSON, at most %d are allowed", len(text), ResultBytesMax)
	case !utf8.Valid(text): // a json.RawMessage may have any bytes
		err = errors.New("it is not UTF-8")
	}
	if err != nil {
		return "", result, fmt.Errorf("%w: encode the result: %w", ErrValue, err)
	}
	complete := blank + receipt(text)
	if result, err = resultOf[R](complete); err != nil {
		return "", result, err
	}
	return complete, result, checkUnrounded(complete.result(), result)
}

func resultOf[R any](r receipt) (result R, _ error) {
	if err := json.Unmarshal([]byte(r.result()), &result); err != nil {
		return result, fmt.Errorf("%w: decode the result: %w", ErrValue, err)
	}
	return result, nil
}

// find returns the receipt with an ID, or "". In that case, all the receipts are valid.
func (rs Receipts) find(id string) (receipt, error) {
	for _, r := range rs {
		if !r.isValid() {
			return "", fmt.Errorf("%w: the receipt %q is too short", ErrValue, r)
		}
		if r.id() == id {
			return r, nil
		}
	}
	return "", nil
}

// prefixIn returns the first receipts of rs, as far as other has them in the same order.
func (rs Receipts) prefixIn(other Receipts) Receipts {
	n := 0
	for _, r := range other {
		if n < len(rs) && rs[n] == r {
			n++
		}
	}
	return rs[:n]
}

// checkReceiptsField rejects a field that JSON omits, with which each repetition would be applied.
func checkReceiptsField[T any](field func(*T) *Receipts) error {
	// A program that prepares each value need not support the zero value. It goes unchecked.
	defer func() { _ = recover() }()
	var v, loaded T
	sample := Receipts{"sample"}
	*field(&v) = sample
	text, err := json.Marshal(&v)
	isDecoded := err == nil && json.Unmarshal(text, &loaded) == nil
	if isDecoded && !slices.Equal(*field(&loaded), sample) {
		return fmt.Errorf("%w: JSON does not store the Receipts of type %T; export that field", ErrValue, v)
	}
	return nil
}
