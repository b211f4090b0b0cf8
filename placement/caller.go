package placement

// CallerBytesMax is the maximum length of a caller's name, in bytes.
const CallerBytesMax = 256

// MayUse reports whether caller may act on a session or an incarnation that belongs to owner. Both
// are authenticated names. An empty owner admits every caller. An empty caller is the leader
// itself, or a client of a cluster without TLS, and is always admitted.
func MayUse(caller, owner string) bool { return caller == "" || owner == "" || caller == owner }
