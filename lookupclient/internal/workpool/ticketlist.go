package workpool

// ticketList is a list of tickets, oldest first. Unlike container/list, it allocates nothing.
type ticketList struct {
	first, last *Ticket
	len         int
}

func (l *ticketList) push(t *Ticket) {
	if t.prev = l.last; l.last == nil {
		l.first = t
	} else {
		l.last.next = t
	}
	l.last = t
	l.len++
}

// remove removes t, which must be in the list, and returns it.
func (l *ticketList) remove(t *Ticket) *Ticket {
	if t.prev == nil {
		l.first = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		l.last = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.prev, t.next = nil, nil
	l.len--
	return t
}
