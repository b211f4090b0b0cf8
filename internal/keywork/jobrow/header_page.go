package jobrow

// HeaderPage has the headers in some adjacent rows of a kind, for an operator's listing. It is also a part of the link's
// protocol.
type HeaderPage struct {
	Headers []StoredHeader `json:"headers"` // of the rows that have one, in the order of their keys
	Rows    int            `json:"rows"`    // that are not empty
	Next    string         `json:"next"`    // the last key of the page, or "" if no page follows
}

// StoredHeader is the header of one row.
type StoredHeader struct {
	Key  string `json:"key"`
	Text string `json:"text"` // for [ParseHeader]
}
