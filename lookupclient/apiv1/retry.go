package apiv1

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Retried is a request whose change may be asked for again.
type Retried interface {
	proto.Message
	GetRetry() *Retry
}

// RetryOf returns the Retry of a request, which is given an empty one when it has none.
func RetryOf(request Retried) *Retry {
	if request.GetRetry() == nil {
		m := request.ProtoReflect()
		m.Set(m.Descriptor().Fields().ByName("retry"), protoreflect.ValueOfMessage((&Retry{}).ProtoReflect()))
	}
	return request.GetRetry()
}

// Repeatable says whether a change without a request id may be asked for again when its outcome is unknown: it names all that it
// is about, so it does nothing more when it is carried out twice.
func Repeatable(request any) bool {
	r, ok := request.(*ExpireMemberRequest)
	return ok && len(r.Incarnations) > 0
}
