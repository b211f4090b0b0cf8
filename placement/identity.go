package placement

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on identities. They bound the size of a log record and of an index page. A longer name
// would be carrying data.
const (
	// KindBytesMax is the maximum length of a kind, in bytes.
	KindBytesMax = 64
	// KeyBytesMax is the maximum length of a key, in bytes. It is not larger because an index page
	// holds complete records, and each update copies a page.
	KeyBytesMax = 512
)

// Identity is the name of one virtual actor. Two identities are equal if both parts are equal byte
// for byte. There is no Unicode normalization, because its tables differ between versions.
type Identity struct {
	// Kind is the type of the activation, 1 to KindBytesMax bytes: an ASCII letter or digit, then
	// ASCII letters, digits, '.', '_' or '-'.
	Kind string
	// Key identifies one actor of the kind. It is 1 to KeyBytesMax bytes of UTF-8 without control
	// characters, and may contain slashes.
	Key string
}

// ParseIdentity parses the form kind/key. The first slash is the separator, and later slashes
// belong to the key. The error is an [*IdentityError].
func ParseIdentity(s string) (Identity, error) {
	kind, key, ok := strings.Cut(s, "/")
	if !ok {
		return Identity{}, &IdentityError{Text: s, Rule: "must be kind/key, for example cart/42: there is no slash"}
	}
	id := Identity{Kind: kind, Key: key}
	return id, id.Validate()
}

// String returns the form kind/key, which [ParseIdentity] accepts.
func (id Identity) String() string { return id.Kind + "/" + id.Key }

// Compare orders identities bytewise by kind, then by key. The result is negative, zero or
// positive, as for [cmp.Compare].
func (id Identity) Compare(other Identity) int {
	if c := cmp.Compare(id.Kind, other.Kind); c != 0 {
		return c
	}
	return cmp.Compare(id.Key, other.Key)
}

// Validate returns an [*IdentityError] for the first rule that id violates, or nil.
func (id Identity) Validate() error {
	if rule := kindRule(id.Kind); rule != "" {
		return &IdentityError{Text: id.String(), Rule: rule}
	}
	if rule := keyRule(id.Key); rule != "" {
		return &IdentityError{Text: id.String(), Rule: rule}
	}
	return nil
}

// ValidateKind returns an [*IdentityError] if kind is invalid.
func ValidateKind(kind string) error {
	if rule := kindRule(kind); rule != "" {
		return &IdentityError{Text: kind, Rule: rule}
	}
	return nil
}

func kindRule(kind string) string {
	if kind == "" {
		return "the kind is empty"
	}
	if len(kind) > KindBytesMax {
		return fmt.Sprintf("the kind has %d bytes, at most %d are allowed", len(kind), KindBytesMax)
	}
	for i := 0; i < len(kind); i++ {
		if !isNameByte(kind[i], i == 0) {
			return fmt.Sprintf("the kind has %q at byte %d: "+
				"a kind is an ASCII letter or digit, then letters, digits, '.', '_' or '-'", []rune(kind[i:])[0], i)
		}
	}
	return ""
}

// isNameByte reports whether b is allowed in a kind or a member name.
func isNameByte(b byte, first bool) bool {
	switch {
	case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9':
		return true
	case b == '.', b == '_', b == '-':
		return !first
	}
	return false
}

func keyRule(key string) string { return textRule("the key", key, KeyBytesMax) }

// textRule validates a key or another free-form name: 1 to maxBytes bytes of UTF-8 without control
// characters. It returns a sentence about subject that describes the violation, or "".
func textRule(subject, text string, maxBytes int) string {
	if text == "" {
		return subject + " is empty"
	}
	if len(text) > maxBytes {
		return fmt.Sprintf("%s has %d bytes, at most %d are allowed", subject, len(text), maxBytes)
	}
	for i := 0; i < len(text); i++ {
		if b := text[i]; b < 0x20 || b >= 0x7f {
			return textRuleUnicode(subject, text)
		}
	}
	return ""
}

// textRuleUnicode is the slow path of textRule, for text that is not printable ASCII.
func textRuleUnicode(subject, text string) string {
	for i, r := range text {
		if r == utf8.RuneError {
			if _, n := utf8.DecodeRuneInString(text[i:]); n == 1 {
				return fmt.Sprintf("%s is not valid UTF-8 at byte %d", subject, i)
			}
		}
		if unicode.IsControl(r) {
			return fmt.Sprintf("%s has the control character %U at byte %d", subject, r, i)
		}
	}
	return ""
}
