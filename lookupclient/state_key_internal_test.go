package lookupclient

import (
	"errors"
	"testing"
)

func TestEncodeArgs_InvalidUTF8(t *testing.T) {
	if _, err := encodeArgs(map[string]string{"file": "caf\xe9"}); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	if _, err := encodeArgs("\ufffd"); err != nil {
		t.Errorf("a real U+FFFD: got %v, want no error", err)
	}
}
