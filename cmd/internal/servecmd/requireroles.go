package servecmd

import "strconv"

// requireRolesValue is the flag --require-roles. It sets two fields, because its default differs from an
// explicit true: the default allows a process without TLS, whereas true is then an error.
type requireRolesValue struct{ required, optional *bool }

// Set implements [pflag.Value].
func (v requireRolesValue) Set(text string) error {
	required, err := strconv.ParseBool(text)
	if err != nil {
		return err
	}
	*v.required, *v.optional = required, !required
	return nil
}

// String implements [pflag.Value].
func (v requireRolesValue) String() string { return strconv.FormatBool(!*v.optional) }

// Type implements [pflag.Value].
func (requireRolesValue) Type() string { return "bool" }
