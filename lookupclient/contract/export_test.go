package contract

// Limit sets the maximum number of stored activations.
func (s *Storage) Limit(most int) { s.limit = most }
