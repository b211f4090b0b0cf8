package overload

import (
	"container/heap"
	"container/list"
	"time"
)

// queue has the permits that wait. The earliest deadline goes first, so a bulk job does not starve callers
// with shorter timeouts.
type queue struct {
	timely deadlineHeap
	// late has the permits that would probably time out in flight. If they kept their place, a lasting
	// overload would admit every call just before its deadline.
	late list.List
}

func (q *queue) isEmpty() bool { return len(q.timely) == 0 && q.late.Len() == 0 }

func (q *queue) push(p *Permit) { heap.Push(&q.timely, p) }

// pop removes the first permit that has the needed time left, or else the one that became late last.
func (q *queue) pop(needed time.Duration) *Permit {
	for len(q.timely) > 0 {
		p := heap.Pop(&q.timely).(*Permit)
		if time.Until(p.deadline) > needed {
			return p
		}
		p.lateElement = q.late.PushBack(p)
	}
	p := q.late.Back().Value.(*Permit)
	q.remove(p)
	return p
}

// remove does nothing if p is not in the queue.
func (q *queue) remove(p *Permit) {
	switch {
	case p.lateElement != nil:
		q.late.Remove(p.lateElement)
		p.lateElement = nil
	case p.heapIndex < len(q.timely) && q.timely[p.heapIndex] == p:
		heap.Remove(&q.timely, p.heapIndex)
	}
}

// deadlineHeap implements [heap.Interface].
type deadlineHeap []*Permit

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].deadline.Before(h[j].deadline) }

func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *deadlineHeap) Push(x any) {
	p := x.(*Permit)
	p.heapIndex = len(*h)
	*h = append(*h, p)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return p
}
