package deepcopy

import (
	"reflect"
	"sync"
	"time"
)

// layout describes where a type has references. Each read of a State makes a copy, so that is computed once.
type layout struct {
	isFlat     bool  // assigning a value of the type is copy enough
	deepFields []int // the fields of a struct that are not flat
}

var layouts sync.Map

func layoutOf(t reflect.Type) *layout {
	if known, ok := layouts.Load(t); ok {
		return known.(*layout)
	}
	l := &layout{isFlat: isShared(t)}
	if !l.isFlat && t.Kind() == reflect.Struct {
		for i := range t.NumField() {
			if !isFlat(t.Field(i).Type) {
				l.deepFields = append(l.deepFields, i)
			}
		}
		l.isFlat = len(l.deepFields) == 0
	}
	layouts.Store(t, l)
	return l
}

func isFlat(t reflect.Type) bool { return isScalar(t.Kind()) || layoutOf(t).isFlat }

func isScalar(k reflect.Kind) bool { return k <= reflect.Complex128 || k == reflect.String }

// isShared reports whether a copy shares the values of type t with its original, whatever they refer to.
func isShared(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array, reflect.Map, reflect.Slice:
		return false
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() { // it refers only to its zone
			return true
		}
		return t.PkgPath() == "unique" || t.PkgPath() == "google.golang.org/protobuf/internal/impl"
	case reflect.Pointer:
		return t == reflect.TypeFor[*time.Location]() || t.Elem().PkgPath() == "reflect"
	case reflect.Interface:
		return t == reflect.TypeFor[error]()
	}
	return true
}
