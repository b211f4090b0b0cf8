package roundtrip

import (
	"encoding"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
)

// This file tests a type for the methods with which it can replace its JSON encoding. encoding/json also
// calls the methods that encoding/json/v2 defines, so those count too.

// MarshalsJSON reports whether t has a method that writes its JSON.
func MarshalsJSON(t reflect.Type) bool {
	return implementsAny(t, reflect.TypeFor[jsonv2.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo]())
}

// Marshals reports whether t has a method that writes its JSON, or the text of a JSON string.
func Marshals(t reflect.Type) bool {
	return MarshalsJSON(t) || implementsAny(t, reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender]())
}

func unmarshals(t reflect.Type) bool {
	return implementsAny(t,
		reflect.TypeFor[jsonv2.Unmarshaler](), reflect.TypeFor[jsonv2.UnmarshalerFrom](), reflect.TypeFor[encoding.TextUnmarshaler]())
}

func implementsAny(t reflect.Type, interfaces ...reflect.Type) bool {
	return slices.ContainsFunc(interfaces, t.Implements)
}
