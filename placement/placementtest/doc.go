// Package placementtest is a conformance suite for implementations of [placement.Locker],
// [placement.Storage] and [placement.Activator]. Its cases check the behavior that actor frameworks
// rely on. A case that has the name of a test in Proto.Actor's suite checks the same behavior.
//
//	func TestStorage(t *testing.T) {
//		placementtest.Run(t, placementtest.Factory{
//			New: func(t testing.TB) placementtest.Place {
//				s := startStore(t) // empty; stopped by t.Cleanup
//				return placementtest.Place{Open: func() placementtest.Instance {
//					c := s.connect(t)
//					return placementtest.Instance{Locker: c, Storage: c}
//				}}
//			},
//			Bubble: synctest.Test, // if the store is a separate process, set Parallel instead
//		})
//	}
//
// Some cases wait up to a minute for a lock to expire. With a Bubble, that wait is in virtual time.
//
// [Memory] is an in-memory implementation, for tests of code that uses these interfaces and for
// single-process programs.
package placementtest
