package placewindow

import (
	"container/heap"
	"container/list"
	"time"
)

// queue has the turns that wait. The earliest deadline goes first, so a bulk job does not starve callers
// with shorter timeouts.
type queue struct {
	timely deadlineHeap
	// late has the turns that would probably time out in flight. If they kept their place, a lasting
	// overload would admit every call just before its deadline.
	late list.List
}

func (q *queue) isEmpty() bool { return len(q.timely) == 0 && q.late.Len() == 0 }

func (q *queue) push(t *Turn) { heap.Push(&q.timely, t) }

// pop removes the first turn that has the needed time left, or else the one that became late last.
func (q *queue) pop(needed time.Duration) *Turn {
	for len(q.timely) > 0 {
		t := heap.Pop(&q.timely).(*Turn)
		if time.Until(t.deadline) > needed {
			return t
		}
		t.lateElement = q.late.PushBack(t)
	}
	t := q.late.Back().Value.(*Turn)
	q.remove(t)
	return t
}

// remove does nothing if t is not in the queue.
func (q *queue) remove(t *Turn) {
	switch {
	case t.lateElement != nil:
		q.late.Remove(t.lateElement)
		t.lateElement = nil
	case t.heapIndex < len(q.timely) && q.timely[t.heapIndex] == t:
		heap.Remove(&q.timely, t.heapIndex)
	}
}

// deadlineHeap implements [heap.Interface].
type deadlineHeap []*Turn

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].deadline.Before(h[j].deadline) }

func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *deadlineHeap) Push(x any) {
	t := x.(*Turn)
	t.heapIndex = len(*h)
	*h = append(*h, t)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return t
}
