package gate

// requestList is a circular list of requests.
type requestList struct {
	first *Request // the oldest, or nil
}

func (l *requestList) add(r *Request) {
	if l.first == nil {
		l.first, r.prev, r.next = r, r, r
		return
	}
	r.prev, r.next = l.first.prev, l.first
	r.prev.next, r.next.prev = r, r
}

func (l *requestList) remove(r *Request) {
	r.prev.next, r.next.prev = r.next, r.prev
	if r.next == r {
		l.first = nil
	} else if l.first == r {
		l.first = r.next
	}
	r.prev, r.next = nil, nil
}

// moveBehind makes r follow ahead, which is another request of the list.
func (l *requestList) moveBehind(r, ahead *Request) {
	l.remove(r)
	r.prev, r.next = ahead, ahead.next
	r.prev.next, r.next.prev = r, r
}

// all yields the requests, oldest first.
func (l requestList) all(yield func(*Request) bool) {
	for r := l.first; r != nil && yield(r) && r.next != l.first; {
		r = r.next
	}
}
