package roundtrip

import (
	"reflect"
	"time"
)

// Dropped returns the path of some data that written has and loaded lacks, such as "value.Items[].note".
// The path has no keys or other data of users.
func Dropped[T any](written, loaded T) (path string, found bool) {
	path, found = dropped(reflect.ValueOf(&written).Elem(), reflect.ValueOf(&loaded).Elem(), 0)
	return "value" + path, found
}

func dropped(written, loaded reflect.Value, depth int) (path string, found bool) {
	if !written.IsValid() || !loaded.IsValid() || depth > depthMax {
		return "", false
	}
	switch t := written.Type(); {
	case t != loaded.Type(): // an int in an interface has become a float64
		return " (its type)", true
	case t == timeType && written.CanInterface():
		return " (its time zone)", hasLostZone(written.Interface().(time.Time), loaded.Interface().(time.Time))
	}
	if p := plainnessOf(written.Type()); p.isPlain || p.isOpaque {
		return "", false
	}
	switch written.Kind() {
	case reflect.Interface, reflect.Pointer:
		return dropped(written.Elem(), loaded.Elem(), depth+1)
	case reflect.Struct:
		return droppedField(written, loaded, depth)
	case reflect.Array, reflect.Slice:
		for i := range min(written.Len(), loaded.Len()) {
			if path, found := dropped(written.Index(i), loaded.Index(i), depth+1); found {
				return "[]" + path, true
			}
		}
	case reflect.Map:
		for key, element := range written.Seq2() {
			if path, found := dropped(element, loaded.MapIndex(key), depth+1); found {
				return "[]" + path, true
			}
		}
	}
	return "", false
}

func droppedField(written, loaded reflect.Value, depth int) (path string, found bool) {
	for i := range written.NumField() {
		f := written.Type().Field(i)
		if isStored(f) {
			path, found = dropped(written.Field(i), loaded.Field(i), depth+1)
		} else { // UnmarshalJSON may have rebuilt it
			path, found = "", !isEmpty(written.Field(i)) && loaded.Field(i).IsZero()
		}
		if found {
			return "." + f.Name + path, true
		}
	}
	return "", false
}

// hasLostZone reports whether a time had a zone that the application had chosen. JSON keeps only the offset.
func hasLostZone(written, loaded time.Time) bool {
	name := written.Location().String()
	isChosen := written.Location() != time.Local && name != "UTC" && name != ""
	return isChosen && name != loaded.Location().String()
}
