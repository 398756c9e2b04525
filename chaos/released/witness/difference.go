package witness

import (
	"bytes"
	"fmt"
	"reflect"
)

// renamedFields maps the name that a field has in the release or in a recording to its current name.
var renamedFields = map[string]string{}

// currentField returns the field of a current struct that has the given name in a release, or the zero Value.
func currentField(current reflect.Value, releasedName string) reflect.Value {
	if f := current.FieldByName(releasedName); f.IsValid() {
		return f
	}
	return current.FieldByName(renamedFields[releasedName])
}

// firstDifference describes the first exported field in which a release's value and the current value differ, or returns "". It
// ignores fields that the release lacks, and removed fields that are zero in the release.
func firstDifference(released, current any) string {
	return describeDifference(reflect.ValueOf(released), reflect.ValueOf(current))
}

func describeDifference(was, is reflect.Value) string {
	if was.CanInterface() {
		if s, ok := was.Interface().(Snapshot); ok {
			was = reflect.ValueOf(hashSnapshot(s))
		}
	}
	var same bool
	switch {
	case was.CanInt() && is.CanInt():
		same = was.Int() == is.Int()
	case was.CanUint() && is.CanUint():
		same = was.Uint() == is.Uint()
	case was.Kind() != is.Kind():
		return fmt.Sprintf(": a %v in the release, a %v today", was.Kind(), is.Kind())
	case was.Kind() == reflect.Struct:
		return fieldsDiffer(was, is)
	case was.Kind() == reflect.Slice || was.Kind() == reflect.Array:
		return elementsDiffer(was, is)
	case was.Kind() == reflect.Pointer && !was.IsNil() && !is.IsNil():
		return describeDifference(was.Elem(), is.Elem())
	case was.Kind() == reflect.Pointer:
		same = was.IsNil() == is.IsNil()
	case was.Kind() == reflect.String:
		same = was.String() == is.String()
	case was.Kind() == reflect.Bool:
		same = was.Bool() == is.Bool()
	default:
		return fmt.Sprintf(": a %v cannot be compared", was.Kind())
	}
	if same {
		return ""
	}
	return fmt.Sprintf(": %#v in the release, %#v today", was, is)
}

func isBytes(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

func fieldsDiffer(was, is reflect.Value) string {
	for i := range was.NumField() {
		f := was.Type().Field(i)
		if !f.IsExported() {
			continue
		}
		other := currentField(is, f.Name)
		if !other.IsValid() && was.Field(i).IsZero() {
			continue
		}
		if !other.IsValid() {
			return "." + f.Name + ": there is none today"
		}
		if d := describeDifference(was.Field(i), other); d != "" {
			return "." + f.Name + d
		}
	}
	return ""
}

func elementsDiffer(was, is reflect.Value) string {
	if was.Len() != is.Len() {
		return fmt.Sprintf(": %d in the release, %d today: %+v and %+v", was.Len(), is.Len(), was, is)
	}
	if isBytes(was) && bytes.Equal(was.Bytes(), is.Bytes()) {
		return ""
	}
	for i := range was.Len() {
		if d := describeDifference(was.Index(i), is.Index(i)); d != "" {
			return fmt.Sprintf("[%d]%s", i, d)
		}
	}
	return ""
}
