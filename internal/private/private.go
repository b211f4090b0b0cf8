// Package private lets berth's packages call methods that must stay out of the public API. For example,
// package httproute must know whether a member is lingering, but an application must not depend on that.
//
// The package of a public type puts such methods on an unexported type, the private view. The public type
// names its view by embedding a [View]. The embedded name is an unexported alias, so that no field is exported:
//
//	type Member struct {
//		memberView // first, because an empty field at the end of a struct is padded
//		...
//	}
//
//	type memberView = private.View[privateMember]
//
//	type privateMember struct{ m *Member }
//
//	func (privateMember) For(m *Member) privateMember { return privateMember{m} }
//	func (p privateMember) IsLingering() bool         { ... }
//
// Another package then calls private.Of(member).IsLingering(). The compiler checks that call, and an editor's
// "go to definition" finds the method. Applications cannot make the call, because this package is internal.
//
// staticcheck sees no use of the embedded field, so that field needs a directive that ignores the check U1000.
package private

// View declares V as the private view of the struct that embeds it. A View is empty, so it takes no memory, and
// the struct needs no constructor.
type View[V any] struct{}

// zeroView is promoted to the embedding struct, which lets the compiler infer V in a call of [Of].
func (View[V]) zeroView() (zero V) { return zero }

// Of returns the private view of owner.
func Of[Owner interface{ zeroView() V }, V interface{ For(Owner) V }](owner Owner) V {
	return owner.zeroView().For(owner)
}
