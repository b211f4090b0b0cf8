package access

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
)

// valueRunesMax limits each field of a request in the audit log. A valid key is not longer.
const valueRunesMax = 1024

// refusalKey identifies the refusals that share one log line per interval. who is the caller's ID,
// or the host of a caller without one.
type refusalKey struct{ who, method string }

// Refused logs err if it is a refusal. It is for calls that do not pass through [Guard.Do].
func (g *Guard) Refused(ctx context.Context, method string, err error) {
	if isRefusal(err) {
		g.logRefusal(originOf(ctx), method, err)
	}
}

func isRefusal(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated
}

// audit logs a finished call if it was refused, or if it is an operator's or admin's action.
func (g *Guard) audit(o *Origin, method string, req any, err error, more ...any) {
	if isRefusal(err) {
		g.logRefusal(o, method, err)
		return
	}
	if needs[method] < role.Operator {
		return
	}
	result := "OK"
	if err != nil {
		reason, _, _ := apiv1.ReasonOf(err)
		result = cmp.Or(string(reason), status.Code(err).String())
	}
	fields := append(o.logFields(method), "result", result)
	g.config.Logger.Info("action", append(append(fields, more...), requestFields(req)...)...)
}

func (g *Guard) logRefusal(o *Origin, method string, err error) {
	if g.refusals.Allow(refusalKey{o.name(), method}) {
		g.config.Logger.Warn("refused", append(o.logFields(method), "error", status.Convert(err).Message())...)
	}
}

func (o *Origin) logFields(method string) []any {
	return []any{"caller", o.ID, "role", o.Role.String(), "address", o.Address, "method", shortName(method)}
}

// requestFields returns the names and values of the fields that are set in a request.
func requestFields(req any) (list []any) {
	message, ok := req.(proto.Message)
	if !ok {
		return nil
	}
	m := message.ProtoReflect()
	for fields, i := m.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		f := fields.Get(i)
		if !m.Has(f) {
			continue
		}
		name, value := string(f.Name()), plainValue(m.Get(f))
		if retry, ok := value.(*apiv1.Retry); ok {
			name, value = "request_id", retry.RequestId
		}
		list = append(list, name, fmt.Sprintf("%.*s", valueRunesMax, fmt.Sprint(value)))
	}
	return list
}

// plainValue converts a field's value to one that fmt prints readably.
func plainValue(v protoreflect.Value) any {
	switch x := v.Interface().(type) {
	case protoreflect.List:
		items := make([]any, x.Len())
		for i := range items {
			items[i] = plainValue(x.Get(i))
		}
		return items
	case protoreflect.Map:
		items := map[string]any{}
		x.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
			items[k.String()] = plainValue(v)
			return true
		})
		return items
	case protoreflect.Message:
		if d, ok := x.Interface().(*durationpb.Duration); ok {
			return d.AsDuration()
		}
		return x.Interface()
	}
	return v.Interface()
}
