package cost

import (
	"reflect"
	"testing"
)

// NoSharedStrings fails the test if a string that is reachable from holder points into a string of owner, and so keeps all of that
// string in memory. Both arguments are pointers, and holder may refer to owner. Functions and channels are not followed.
func NoSharedStrings(t testing.TB, holder, owner any) {
	t.Helper()
	var owned []reflect.Value
	w := stringWalker{seen: map[reference]bool{}}
	w.visit = func(s reflect.Value, _ string) { owned = append(owned, s) }
	w.walk(reflect.ValueOf(owner), "")
	w.visit = func(s reflect.Value, field string) {
		for _, o := range owned {
			if s.Len() < o.Len() && s.Pointer()-o.Pointer() < uintptr(o.Len()) {
				t.Errorf("the string %.40q in the field %s pins %d bytes of %T: clone it", s.String(), field, o.Len(), owner)
				return
			}
		}
	}
	w.walk(reflect.ValueOf(holder), "")
}

// reference identifies the target of a pointer. A struct and its first field have the same address.
type reference struct {
	address uintptr
	pointer reflect.Type
}

// stringWalker visits the non-empty strings that are reachable from a value, and follows each pointer once.
type stringWalker struct {
	seen  map[reference]bool
	visit func(s reflect.Value, field string)
}

func (w *stringWalker) walk(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.String:
		if v.Len() > 0 {
			w.visit(v, field)
		}
	case reflect.Pointer:
		if r := (reference{v.Pointer(), v.Type()}); !w.seen[r] {
			w.seen[r] = true
			w.walk(v.Elem(), field)
		}
	case reflect.Interface:
		w.walk(v.Elem(), field)
	case reflect.Struct:
		for i := range v.NumField() {
			w.walk(v.Field(i), v.Type().Field(i).Name)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			w.walk(v.Index(i), field)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			w.walk(key, field)
			w.walk(value, field)
		}
	}
}
