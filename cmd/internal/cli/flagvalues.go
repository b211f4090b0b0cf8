package cli

import (
	"encoding/csv"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/lookupclient/apiv1"
)

// A Syntax is a form of a flag's value, or of its items, that the flag's Go type does not show.
type Syntax string

// The syntaxes, which are also the names of the flags' annotations.
const (
	// Address is HOST:PORT, and Host is a host without a port. Both may have a URL scheme.
	Address Syntax = "berth_address"
	Host    Syntax = "berth_host"
	// Words is a list whose items cannot contain spaces, so a space separates items too.
	Words Syntax = "berth_words"
	// Filter narrows a result. It must not be empty, and only a list may be repeated.
	Filter Syntax = "berth_filter"

	enum Syntax = "berth_enum_values" // see SetEnum
)

// SetSyntax declares the syntax of the named flags.
func SetSyntax(flags *pflag.FlagSet, syntax Syntax, names ...string) {
	for _, name := range names {
		annotate(flags, name, syntax, nil)
	}
}

// SetEnum declares the values of an enum flag, which shells then complete. Any other value reaches the
// command unchanged, and the command or the server rejects it.
// The enum of on and off also takes a boolean.
func SetEnum(flags *pflag.FlagSet, name string, values ...string) {
	annotate(flags, name, enum, values)
}

// EnumValues returns the values that [SetEnum] has declared for a flag, or nil.
func EnumValues(f *pflag.Flag) []string { return f.Annotations[string(enum)] }

func annotate(flags *pflag.FlagSet, name string, syntax Syntax, values []string) {
	if err := flags.SetAnnotation(name, string(syntax), values); err != nil {
		panic(err) // the flag is not declared
	}
}

// lenientValue rewrites a value as people type it into the form that the wrapped value parses.
type lenientValue struct {
	pflag.Value
	flag  *pflag.Flag
	https bool // An address had the prefix https://.
	times int  // how often the flag was set
}

func (v *lenientValue) has(syntax Syntax) bool {
	_, ok := v.flag.Annotations[string(syntax)]
	return ok
}

// AcceptTypedValues makes every flag of c and its subcommands accept values as people type them,
// such as "1 min", "Yes" or an address with a URL scheme.
func AcceptTypedValues(c *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if _, done := f.Value.(*lenientValue); done {
			return
		}
		// pflag omits a zero default from the help, but knows these two only for its own types.
		if f.DefValue == "0s" || f.DefValue == "[]" {
			f.DefValue = ""
		}
		f.Value = &lenientValue{Value: f.Value, flag: f}
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
	for _, sub := range c.Commands() {
		AcceptTypedValues(sub)
	}
}

// Set implements [pflag.Value].
func (v *lenientValue) Set(s string) error {
	s, err := v.rewrite(s)
	if err != nil {
		return err
	}
	v.times++
	return v.Value.Set(s)
}

// leadingZeros matches the start of a number that pflag would read as octal.
var leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*(\d)`)

func (v *lenientValue) rewrite(s string) (string, error) {
	switch kind := v.Type(); {
	case kind == "duration":
		d, err := parse.Duration(s)
		return d.String(), err
	case kind == "bool":
		return rewriteBool(s), nil
	case strings.HasPrefix(kind, "int"), strings.HasPrefix(kind, "uint"):
		return leadingZeros.ReplaceAllString(strings.TrimSpace(s), "$1$2"), nil
	case kind == "stringSlice":
		return v.rewriteList(s)
	case kind == "stringToString":
		return rewritePairs(s)
	}
	return v.rewriteItem(s)
}

// rewriteItem rewrites a string flag, or one item of a list. It leaves free text alone.
func (v *lenientValue) rewriteItem(s string) (string, error) {
	values := EnumValues(v.flag)
	if name, ok := parse.Enum(s, values...); ok {
		return name, nil
	}
	if slices.Equal(values, []string{"on", "off"}) { // YAML 1.1 tools, such as Helm, rewrite off as false
		if on, err := ParseBool(s); err == nil {
			return map[bool]string{true: "on", false: "off"}[on], nil
		}
	}
	if !v.has(Address) && !v.has(Host) {
		return s, nil
	}
	address, secure, err := parse.Address(s)
	v.https = v.https || secure
	if v.has(Host) && strings.HasPrefix(address, "[") && strings.HasSuffix(address, "]") {
		address = address[1 : len(address)-1]
	}
	return address, err
}

func (v *lenientValue) rewriteList(s string) (string, error) {
	items, err := parse.List(s)
	if err != nil {
		return "", err
	}
	if v.has(Words) {
		items = strings.Fields(strings.Join(items, " "))
	}
	for i := range items {
		if items[i], err = v.rewriteItem(items[i]); err != nil {
			return "", err
		}
	}
	return csvRecord(items)
}

// rewritePairs rewrites KEY=VALUE,KEY=VALUE. As in pflag, a single pair is not split at commas.
func rewritePairs(s string) (string, error) {
	if strings.Count(s, "=") < 2 {
		return TrimPair(strings.TrimRight(s, ", \t\r\n")), nil
	}
	pairs, err := parse.List(s)
	if err != nil {
		return "", err
	}
	for i := range pairs {
		pairs[i] = TrimPair(pairs[i])
	}
	return csvRecord(pairs)
}

// TrimPair removes the spaces around the key and the value of KEY=VALUE.
func TrimPair(s string) string {
	key, value, ok := strings.Cut(s, "=")
	if !ok {
		return strings.TrimSpace(s)
	}
	return strings.TrimSpace(key) + "=" + strings.TrimSpace(value)
}

// ParseBool parses a boolean as a flag does, so it also accepts yes, no, on and off.
func ParseBool(s string) (bool, error) { return strconv.ParseBool(rewriteBool(s)) }

func rewriteBool(s string) string {
	s = strings.ToLower(strings.TrimSpace(s))
	switch s {
	case "yes", "on":
		return "true"
	case "no", "off":
		return "false"
	}
	return s
}

// csvRecord encodes a list as pflag parses it.
func csvRecord(items []string) (string, error) {
	var b strings.Builder
	err := csv.NewWriter(&b).WriteAll([][]string{items})
	return strings.TrimSuffix(b.String(), "\n"), err
}

// checkHTTPS returns a usage error if an https:// address would be used without TLS.
func checkHTTPS(c *cobra.Command) error {
	cert := c.Flags().Lookup("tls-cert")
	var errs []error
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if v, ok := f.Value.(*lenientValue); !ok || !v.https || cert == nil {
			return // Of the commands with addresses, only certs has no --tls-cert. It opens no connection.
		}
		switch {
		case c.Name() == "host" && f.Name != "server":
			errs = append(errs, errors.New("invalid --"+f.Name+" with https://: the demo member serves only plain HTTP"))
		case cert.Value.String() == "":
			errs = append(errs, errors.New("--"+f.Name+" with https:// needs --tls-cert, --tls-key and --tls-ca; "+
				"for an unencrypted connection, omit https://"))
		}
	})
	if errs == nil {
		return nil
	}
	return Usagef("%w", errors.Join(errs...))
}

// ParseNear parses the value of --near, NAME or LABEL=VALUE. It returns nil for the empty string.
func ParseNear(text string) *apiv1.Near {
	if text == "" {
		return nil
	}
	if label, value, ok := strings.Cut(text, "="); ok {
		return &apiv1.Near{Label: label, Value: value}
	}
	return &apiv1.Near{Member: text}
}
