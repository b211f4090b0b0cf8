package raftgroup

import (
	"container/list"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/fsm/commandpb"
)

// priority is the class of a command. The batcher proposes waiting commands of a class before any
// of the classes after it, and each class has its own limit. So new work can neither delay nor
// displace the commands that finish earlier work or keep the membership current.
type priority uint8

const (
	liveness   priority = iota // members, sessions and servers start and end
	completion                 // earlier work is finished, or an operator intervenes
	newWork                    // a client requests something new
	priorities                 // the number of classes
)

// priorityByName has the class of every command, by its field in commandpb.Command.
var priorityByName = map[protoreflect.Name]priority{
	"join": liveness, "leave": liveness, "expire": liveness, "drain": liveness, "cordon": liveness, "set_health": liveness,
	"expire_session": liveness, "end_lock_delay": liveness, "lower_leases": liveness, "await_members": liveness,
	"register_server": liveness, "remove_server": liveness, "set_feature_level": liveness,

	"confirm": completion, "fail": completion, "release": completion,
	"set_alarm": completion, "end_alarm": completion, "clear_alarm": completion,
	"release_lock": completion, "close_session": completion, "break_lock": completion,
	"block": completion, "unblock": completion, "set_kind": completion, "set_rebalancer": completion,
	"revoke": completion, "set_server_settings": completion, "set_default_strategy": completion,
	"report_table": completion, "accept_table": completion,

	"place": newWork, "move": newWork, "evict": newWork,
	"open_session": newWork, "acquire_lock": newWork,
}

var commandFields = (&commandpb.Command{}).ProtoReflect().Descriptor().Fields()

// priorityOf returns the class of an encoded command.
func priorityOf(command []byte) priority {
	for len(command) > 0 {
		number, _, size := protowire.ConsumeField(command)
		if size < 0 {
			break
		}
		if number == fsm.OfferField {
			return completion // a member is already activating
		}
		if field := commandFields.ByNumber(number); field != nil && field.ContainingOneof() != nil {
			if p, ok := priorityByName[field.Name()]; ok {
				return p
			}
		}
		command = command[size:]
	}
	return newWork
}

// commandQueue holds the commands that wait for a batch, in one FIFO for each class.
type commandQueue [priorities]struct {
	items list.List // of *item
	bytes int
}

// full reports whether the class accepts no more calls.
func (q *commandQueue) full(p priority) bool {
	return q[p].items.Len() >= queueCommandsMax || q[p].bytes >= queueBytesMax
}

func (q *commandQueue) len() (n int) {
	for p := range q {
		n += q[p].items.Len()
	}
	return n
}

func (q *commandQueue) push(it *item) {
	class := &q[it.call.priority]
	it.element = class.items.PushBack(it)
	class.bytes += len(it.command)
}

// remove removes an item and reports whether it was still queued.
func (q *commandQueue) remove(it *item) bool {
	if it.element == nil {
		return false
	}
	class := &q[it.call.priority]
	class.items.Remove(it.element)
	class.bytes -= len(it.command)
	it.element = nil
	return true
}

// front returns the command to propose next, or nil if none is waiting.
func (q *commandQueue) front() *item {
	for p := range q {
		if e := q[p].items.Front(); e != nil {
			return e.Value.(*item)
		}
	}
	return nil
}

// canWait reports whether the queued commands should wait for the batch in flight. An entry costs
// each server as much as a hundred commands, so a second one is worthwhile only if it is large.
// Liveness commands never wait.
func (q *commandQueue) canWait() bool {
	return q[liveness].items.Len() == 0 && q[completion].bytes+q[newWork].bytes < batchBytes/2
}
