package roundtrip

import "reflect"

// Survives reports whether decoding has neither dropped nor refreshed any part of written. Like
// [IsPlainData], it ignores what JSON does to plain data, such as time zones. If in doubt, it reports false.
func Survives[T any](written, loaded T) bool {
	return survives(reflect.ValueOf(&written).Elem(), reflect.ValueOf(&loaded).Elem(), 0)
}

func survives(written, loaded reflect.Value, depth int) bool {
	if !written.IsValid() || !loaded.IsValid() {
		return written.IsValid() == loaded.IsValid()
	}
	if written.Type() != loaded.Type() || depth > depthMax {
		return false
	}
	switch p := plainnessOf(written.Type()); {
	case p.isPlainExceptZones:
		return true
	case p.isOpaque || p.decodesItself:
		return written.CanInterface() && reflect.DeepEqual(written.Interface(), loaded.Interface())
	}
	switch written.Kind() {
	case reflect.Interface, reflect.Pointer:
		return survives(written.Elem(), loaded.Elem(), depth+1)
	case reflect.Struct:
		return fieldsSurvive(written, loaded, depth)
	case reflect.Array, reflect.Slice, reflect.Map:
		return written.Len() == loaded.Len() && elementsSurvive(written, loaded, depth)
	}
	return false
}

func fieldsSurvive(written, loaded reflect.Value, depth int) bool {
	for i := range written.NumField() {
		stored := isStored(written.Type().Field(i))
		if !stored && !written.Field(i).IsZero() {
			return false
		}
		if stored && !survives(written.Field(i), loaded.Field(i), depth+1) {
			return false
		}
	}
	return true
}

func elementsSurvive(written, loaded reflect.Value, depth int) bool {
	for key, element := range written.Seq2() {
		var other reflect.Value
		if loaded.Kind() == reflect.Map {
			other = loaded.MapIndex(key)
		} else {
			other = loaded.Index(int(key.Int()))
		}
		if !survives(element, other, depth+1) {
			return false
		}
	}
	return true
}
