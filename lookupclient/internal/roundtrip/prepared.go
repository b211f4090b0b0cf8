package roundtrip

import (
	"reflect"

	"github.com/berth/berth/placement"
)

// KeepPrepared gives loaded back what a wrapped Claim may have prepared, if the value had it both
// before the change and when it was written:
//   - An empty map in a field that JSON omits only while it is empty.
//   - The identity or its key, in a field that JSON does not store, unless its struct has other such
//     fields. The key could then be the sign that those are up to date.
//
// Any other field might be a cache of the stored ones. A program may rely on each write to reset it.
func KeepPrepared[T any](id placement.Identity, before, written T, loaded *T) {
	keepPrepared(id, reflect.ValueOf(&before).Elem(), reflect.ValueOf(&written).Elem(), reflect.ValueOf(loaded).Elem(), 0)
}

func keepPrepared(id placement.Identity, before, written, loaded reflect.Value, depth int) {
	before, written, loaded = reflect.Indirect(before), reflect.Indirect(written), reflect.Indirect(loaded)
	allExist := before.IsValid() && written.IsValid() && loaded.IsValid()
	if !allExist || loaded.Kind() != reflect.Struct || isOpaque(loaded.Type()) || depth > depthMax {
		return
	}
	for i := range loaded.NumField() {
		b, w, l := field(before, i), field(written, i), field(loaded, i)
		stored := isStored(loaded.Type().Field(i))
		wasReset := !b.IsZero() && !w.IsZero() && l.IsZero()
		switch {
		case wasReset && stored && w.Kind() == reflect.Map && w.Len() == 0:
			l.Set(w)
		case wasReset && !stored && omitsOnlyNames(written, id) && w.Equal(b):
			l.Set(w)
		case stored:
			keepPrepared(id, b, w, l, depth+1)
		}
	}
}

// field returns a field of the application's struct, which is settable even if it is unexported.
func field(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

// omitsOnlyNames reports whether each field that JSON omits from a struct names id.
func omitsOnlyNames(v reflect.Value, id placement.Identity) bool {
	for i := range v.NumField() {
		if !isStored(v.Type().Field(i)) && !names(field(v, i), id) {
			return false
		}
	}
	return true
}

// names reports whether v is an identity or its key.
func names(v reflect.Value, id placement.Identity) bool {
	if v.Kind() == reflect.String {
		return v.String() == id.Key || v.String() == id.String()
	}
	return v.Interface() == any(id)
}
