package main

import (
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
)

// aliasTargets maps the qualified names of former types, which are now aliases, to the types that they denote. Such an alias
// breaks no caller. apidiff reports it as a change if the type has moved to another package, or is used by another package.
type aliasTargets map[string]*types.TypeName

func qualifiedName(t types.Object) string { return t.Pkg().Path() + "." + t.Name() }

// findAliasTargets returns the types that were renamed within their package, or moved to another package under the same name.
func findAliasTargets(old, current map[string]*types.Package) aliasTargets {
	targets := aliasTargets{}
	for path, p := range current {
		for _, name := range p.Scope().Names() {
			alias, _ := p.Scope().Lookup(name).(*types.TypeName)
			former, _ := old[path].Scope().Lookup(name).(*types.TypeName)
			if alias == nil || former == nil || !alias.Exported() || !alias.IsAlias() || former.IsAlias() {
				continue
			}
			target, _ := types.Unalias(alias.Type()).(*types.Named)
			if target != nil && target.TypeArgs() == nil && target.Obj().Pkg() != nil &&
				(target.Obj().Pkg() == p || target.Obj().Name() == name) {
				targets[qualifiedName(former)] = target.Obj()
			}
		}
	}
	return targets
}

var (
	typeChange = regexp.MustCompile(`^[^:]+: changed from (.+) to (.+)$`)
	identifier = regexp.MustCompile(`\w[\w./-]*`)
)

// resolve qualifies every name in a type, as printed in the given package, and replaces aliases with their targets.
func (a aliasTargets) resolve(printedType string, in *types.Package) string {
	return identifier.ReplaceAllStringFunc(printedType, func(name string) string {
		if object := in.Scope().Lookup(name); object != nil {
			name = qualifiedName(object)
		}
		if target := a[name]; target != nil {
			return qualifiedName(target)
		}
		return name
	})
}

// compare returns the incompatible changes between two packages, except for types that differ only by aliases.
func (a aliasTargets) compare(old, current *types.Package) (messages []string) {
	for _, change := range apidiff.Changes(old, current).Changes {
		m := typeChange.FindStringSubmatch(change.Message)
		if !change.Compatible && (m == nil || a.resolve(m[1], old) != a.resolve(m[2], current)) {
			messages = append(messages, change.Message)
		}
	}
	return messages
}

// compareMovedTypes returns the incompatible changes to the fields and methods of the types that have left a package.
func (a aliasTargets) compareMovedTypes(old *types.Package) (messages []string) {
	for _, name := range old.Scope().Names() {
		target := a[old.Path()+"."+name]
		if target == nil || target.Pkg().Path() == old.Path() {
			continue
		}
		for _, message := range a.compare(old, target.Pkg()) {
			if rest, ok := strings.CutPrefix(strings.TrimPrefix(message, "(*"), name); ok && strings.IndexAny(rest, ".:)") == 0 {
				messages = append(messages, message)
			}
		}
	}
	return messages
}
