package keywork

import "time"

// HistoryCheckInterval is how often a process looks whether its database still has the commits that it has confirmed. It
// limits how long a read can show a value that the database has lost.
const HistoryCheckInterval = 5 * time.Second
