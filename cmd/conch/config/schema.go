package config

import (
	"maps"
	"slices"
)

// Schema maps the keys of a configuration file to the types of their flags, as package pflag names them.
type Schema map[string]string

// valueType is the TOML type of a setting. Every setting also accepts a string in flag syntax.
type valueType int

const (
	stringType valueType = iota
	booleanType
	integerType
	durationType
	listType
)

// Keys returns the sorted keys.
func (s Schema) Keys() []string { return slices.Sorted(maps.Keys(s)) }

func (s Schema) has(key string) bool {
	_, ok := s[key]
	return ok
}

func (s Schema) typeOf(key string) valueType {
	if key == KeyInitialCluster { // the flag is a string that ParseCluster splits
		return listType
	}
	switch s[key] {
	case "bool":
		return booleanType
	case "int", "int32", "int64", "uint", "uint32", "uint64":
		return integerType
	case "duration":
		return durationType
	case "stringSlice":
		return listType
	}
	return stringType
}
