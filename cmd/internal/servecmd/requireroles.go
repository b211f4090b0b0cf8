package servecmd

import (
	"strconv"

	"github.com/berth/berth/internal/role"
)

// requireRolesValue is the hidden flag --require-roles. With TLS, roles are always required, so true only
// makes a process without TLS fail. False is an error: the operator expects certificates without a role to
// have access, and a process that ignored the setting would lock their holders out.
type requireRolesValue struct{ isSet *bool }

// Set implements [pflag.Value].
func (v requireRolesValue) Set(text string) error {
	required, err := strconv.ParseBool(text)
	if err != nil {
		return err
	}
	if !required {
		return role.ErrAlwaysRequired
	}
	*v.isSet = true
	return nil
}

// String implements [pflag.Value].
func (requireRolesValue) String() string { return "true" }

// Type implements [pflag.Value].
func (requireRolesValue) Type() string { return "bool" }
