package apiv1

import "time"

// PlaceTimeoutDefault is the timeout of Place and BatchPlace if the caller sets none. It is three
// default confirmation timeouts: the first candidate may use one in its queue and one to activate,
// and the second candidate gets the rest.
const PlaceTimeoutDefault = 15 * time.Second
