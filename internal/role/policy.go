package role

import "crypto/x509"

// Policy decides which role a certificate has, and what a certificate without one may do.
type Policy struct {
	// Grants give roles to certificates that state none.
	Grants []Grant
	// Required rejects certificates without a role. Otherwise they may do everything.
	Required bool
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

// Allows reports whether the role r suffices for an action that needs the role need.
func (p Policy) Allows(r, need Role) bool {
	if r == None && !p.Required {
		return true
	}
	return r >= need
}
