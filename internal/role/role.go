// Package role defines the roles of access control, and how a certificate states one.
//
// The roles are ordered: from [Reader] on, each may do everything that the previous one may. A
// certificate states its role, and optionally the kinds that it is limited to, in the organizational
// units of its subject, such as OU=berth-role:member and OU=berth-kind:cart. Any CA can issue such a
// certificate, and verifiers that know nothing of roles accept it.
package role

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// Role is a level of access.
type Role uint8

// The roles, from the least access to the most.
const (
	// None is the role of a certificate that states no role.
	None Role = iota
	// Invalid is the role of a certificate that states an unknown role, or several. It allows
	// nothing.
	Invalid
	// Metrics may only read /metrics, which otherwise needs [Reader]. It sees no keys.
	Metrics
	// Backup may only save snapshots, which otherwise needs [Admin].
	Backup
	Reader
	Client
	Member
	Operator
	Admin
	Server
)

var names = [...]string{"none", "invalid", "metrics", "backup", "reader", "client", "member", "operator", "admin", "server"}

// String returns the name of the role.
func (r Role) String() string { return names[r] }

// Names returns the names of the roles that can be given, from the least access to the most.
func Names() []string { return slices.Clone(names[Metrics:]) }

// Parse returns the role with a name, ignoring case and surrounding space. With an error it returns
// [Invalid].
func Parse(name string) (Role, error) {
	if i := slices.Index(names[Metrics:], strings.ToLower(strings.TrimSpace(name))); i >= 0 {
		return Metrics + Role(i), nil
	}
	return Invalid, fmt.Errorf("unknown role %.40q: the roles are %s", name, strings.Join(Names(), ", "))
}

const rolePrefix, kindPrefix = "berth-role:", "berth-kind:"

// Units returns the organizational units that state a role and a limit to kinds.
func Units(r Role, kinds []string) (units []string) {
	if r != None {
		units = append(units, rolePrefix+r.String())
	}
	for _, kind := range kinds {
		units = append(units, kindPrefix+kind)
	}
	return units
}

// Of returns the role that a certificate states, and the sorted kinds that it is limited to. No
// kinds means no limit.
func Of(c *x509.Certificate) (r Role, kinds []string) {
	for _, unit := range c.Subject.OrganizationalUnit {
		if kind, ok := cutPrefixFold(unit, kindPrefix); ok {
			kinds = append(kinds, kind)
		} else if name, ok := cutPrefixFold(unit, rolePrefix); ok {
			if stated, _ := Parse(name); r == None || r == stated {
				r = stated
			} else {
				r = Invalid
			}
		}
	}
	slices.Sort(kinds)
	return r, slices.Compact(kinds)
}

// cutPrefixFold ignores case and space, because a restriction that is not recognized would leave
// the certificate with more access than its issuer meant.
func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	s = strings.TrimSpace(s)
	if len(s) < len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return "", false
	}
	return strings.TrimSpace(s[len(prefix):]), true
}
