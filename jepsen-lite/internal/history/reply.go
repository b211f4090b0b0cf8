package history

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// ChatKind is the kind of the identities to which clients open streams.
const ChatKind = "chat"

// IsChat reports whether an identity, written as kind/key, is a chat.
func IsChat(identity string) bool { return strings.HasPrefix(identity, ChatKind+"/") }

// Reply is an owner's reply to a message on a stream. The event's time is when the client received
// it, so the owner replied between Sent and that time.
type Reply struct {
	// Identity is the stream's identity, and Transport is its protocol, such as "grpc".
	Identity  string `json:"identity"`
	Transport string `json:"transport"`
	// Member and Epoch name the activation that replied.
	Member string `json:"member"`
	Epoch  uint64 `json:"epoch"`
	// Sent is a time before the client sent the message.
	Sent int64 `json:"sent"`
}

func (r *Reply) validate() error {
	switch {
	case r.Epoch == 0:
		return errors.New("epoch is missing")
	case r.Sent < 0:
		return fmt.Errorf("invalid send time %d", r.Sent)
	}
	return cmp.Or(checkRequired("identity", r.Identity), checkRequired("transport", r.Transport), checkRequired("member", r.Member))
}
