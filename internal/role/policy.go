package role

import (
	"crypto/x509"
	"errors"
)

// ErrAlwaysRequired rejects a setting that would admit certificates without a role.
var ErrAlwaysRequired = errors.New("roles are always required: issue each certificate that has no role again " +
	"with berth certs --role, or give it a role with --grant (BERTH_GRANT); then remove this setting")

// Policy decides which role a certificate has.
type Policy struct {
	// Grants give roles to certificates that state none.
	Grants []Grant
}

// Of is like the function [Of]. If c states no role, it returns the highest one that is granted.
func (p Policy) Of(c *x509.Certificate) (r Role, kinds []string) {
	r, kinds = Of(c)
	if r != None {
		return r, kinds
	}
	for _, grant := range p.Grants {
		if grant.Role > r && grant.Matches(c) {
			r = grant.Role
		}
	}
	return r, kinds
}
