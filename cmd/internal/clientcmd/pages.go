package clientcmd

// paginate fetches pages until there are no more or, unless showAll is set, until it has limit
// items. next fetches one page of the given size, and returns its length and whether more follow.
func paginate(limit uint32, showAll bool, next func(size uint32) (n int, more bool, err error)) error {
	for have := uint32(0); ; {
		size := uint32(pageMax)
		if !showAll {
			size = min(limit-have, pageMax)
		}
		n, more, err := next(size)
		if err != nil {
			return err
		}
		have += uint32(n)
		if !more || !showAll && have >= limit {
			return nil
		}
	}
}
