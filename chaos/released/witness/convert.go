//go:build released

package witness

import (
	"fmt"
	"reflect"
)

// convertFields returns a value of a release's type, with the fields of the current value. It panics if the current value lacks a
// field, because the release would otherwise run with another limit.
func convertFields[Old any](current any) (old Old) {
	copyFields(reflect.ValueOf(&old).Elem(), reflect.ValueOf(current))
	return old
}

func copyFields(to, from reflect.Value) {
	for i := range to.NumField() {
		field := to.Type().Field(i)
		f := currentField(from, field.Name)
		switch {
		case field.Type.Kind() == reflect.Func:
		case !f.IsValid():
			panic(fmt.Sprintf("%v has no field %s: add its current name to renamedFields", from.Type(), field.Name))
		case f.Kind() == reflect.Struct:
			copyFields(to.Field(i), f)
		default:
			to.Field(i).Set(f)
		}
	}
}
