package switchnet

import (
	"container/heap"
	"time"
)

// frame is an Ethernet frame in flight.
type frame struct {
	at   time.Time
	seq  uint64 // breaks ties in arrival time by send order
	to   int
	data []byte
}

// frameHeap is a min-heap of frames, ordered by arrival time.
type frameHeap []frame

func (f frameHeap) Len() int { return len(f) }
func (f frameHeap) Less(i, j int) bool {
	if f[i].at.Equal(f[j].at) {
		return f[i].seq < f[j].seq
	}
	return f[i].at.Before(f[j].at)
}
func (f frameHeap) Swap(i, j int) { f[i], f[j] = f[j], f[i] }

// Push implements heap.Interface.
func (f *frameHeap) Push(x any) { *f = append(*f, x.(frame)) }

// Pop implements heap.Interface.
func (f *frameHeap) Pop() any {
	old := *f
	x := old[len(old)-1]
	old[len(old)-1] = frame{}
	*f = old[:len(old)-1]
	return x
}

// popDue removes and returns the frames that have arrived by now, in order.
func (f *frameHeap) popDue(now time.Time) []frame {
	var list []frame
	for len(*f) > 0 && !(*f)[0].at.After(now) {
		list = append(list, heap.Pop(f).(frame))
	}
	return list
}
