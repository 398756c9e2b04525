package main

import "go/types"

// compareUnexportedFields reports the structs that had only exported fields, and have gained an unexported field. apidiff accepts that
// change, although other packages can then no longer write an unkeyed literal, convert the struct, or build an equal value.
func compareUnexportedFields(old, current *types.Package) (messages []string) {
	for _, name := range old.Scope().Names() {
		before, after := lookupStruct(old, name), lookupStruct(current, name)
		if before == nil || after == nil || before.NumFields() == 0 || firstUnexportedField(before) != nil {
			continue
		}
		if field := firstUnexportedField(after); field != nil {
			messages = append(messages, name+"."+field.Name()+": first unexported field added")
		}
	}
	return messages
}

// lookupStruct returns the exported struct type with a name, or nil if the package has none.
func lookupStruct(p *types.Package, name string) *types.Struct {
	object, _ := p.Scope().Lookup(name).(*types.TypeName)
	if object == nil || !object.Exported() {
		return nil
	}
	s, _ := object.Type().Underlying().(*types.Struct)
	return s
}

func firstUnexportedField(s *types.Struct) *types.Var {
	for field := range s.Fields() {
		if !field.Exported() {
			return field
		}
	}
	return nil
}
