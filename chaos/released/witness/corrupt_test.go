package witness

import (
	"math"
	"reflect"
	"strings"
)

// corruptField sets a random field of an operation or a header to a value that is probably out of range.
func (w *entryGenerator) corruptField(x any) {
	fields := settableFields(reflect.ValueOf(x), nil)
	if len(fields) == 0 {
		return
	}
	f := fields[w.IntN(len(fields))]
	switch f.Kind() {
	case reflect.Slice:
		switch n := f.Len(); {
		case f.Type().Elem().Kind() == reflect.Uint8:
			f.SetBytes(make([]byte, []int{0, 70_000, 1<<20 + 1}[w.IntN(3)]))
		case n == 0 || w.oneIn(3):
			f.SetZero()
		default: // Repeat an element, often beyond the limit.
			for range []int{1, 20, 130}[w.IntN(3)] {
				f.Set(reflect.Append(f, f.Index(w.IntN(n))))
			}
		}
	case reflect.String:
		f.SetString([]string{"", "\xff", "a\x00", strings.Repeat("x", 65), strings.Repeat("x", 300), strings.Repeat("x", 5000)}[w.IntN(6)])
	case reflect.Bool:
		f.SetBool(!f.Bool())
	case reflect.Pointer:
		f.SetZero()
	default:
		numbers := []uint64{0, 1, 7, 1000, math.MaxInt32, math.MaxInt64, math.MaxUint64}
		if n := numbers[w.IntN(len(numbers))]; f.CanUint() {
			f.SetUint(n & (1<<f.Type().Bits() - 1))
		} else {
			f.SetInt(int64(n))
		}
	}
}

// settableFields appends all settable values inside v to l.
func settableFields(v reflect.Value, l []reflect.Value) []reflect.Value {
	switch v.Kind() {
	case reflect.Func, reflect.Invalid: // Invalid is the content of a nil interface
		return l
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				l = settableFields(v.Field(i), l)
			}
		}
		return l
	case reflect.Pointer:
		if v.CanSet() {
			l = append(l, v)
		}
		if !v.IsNil() {
			l = settableFields(v.Elem(), l)
		}
		return l
	case reflect.Interface:
		return settableFields(v.Elem(), l)
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() != reflect.Uint8 || v.Kind() == reflect.Array {
			for i := range v.Len() {
				l = settableFields(v.Index(i), l)
			}
		}
		if v.Kind() == reflect.Array {
			return l
		}
	}
	return append(l, v)
}
