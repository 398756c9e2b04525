package app

import (
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
)

// normalizingValue wraps a flag value, and converts lenient input such as "2 hours" to the syntax that the flag parses. It
// applies to the command line, the environment and the configuration file, because all three set the flag.
type normalizingValue struct {
	pflag.Value
	normalize func(text string) (string, error)
}

// Set implements pflag.Value.
func (v normalizingValue) Set(text string) error {
	text, err := v.normalize(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

// IsBoolFlag tells the flag package that the flag needs no value.
func (v normalizingValue) IsBoolFlag() bool { return v.Type() == "bool" }

// NormalizeWith declares that normalize converts the input of the named flags, in place of the normalizer of their type.
func NormalizeWith(flags *pflag.FlagSet, normalize func(text string) (string, error), names ...string) {
	for _, name := range names {
		f := flags.Lookup(name)
		f.Value = normalizingValue{f.Value, normalize}
	}
}

// addressesAnnotation marks a flag whose value is an address or a list of addresses.
const addressesAnnotation = "conch.addresses"

// MarkAddresses declares that the named flags hold addresses, which may also be written as URLs.
func MarkAddresses(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		annotate(flags.Lookup(name), addressesAnnotation, "true")
	}
}

// NormalizeSize converts a size such as 4GiB to a number of bytes.
func NormalizeSize(text string) (string, error) {
	n, err := config.ParseSize(text)
	return strconv.FormatUint(n, 10), err
}

// NormalizeKeyword converts one of a flag's fixed choices to lower case, and removes quotes.
func NormalizeKeyword(text string) (string, error) {
	return strings.ToLower(config.TrimQuotes(text)), nil
}

// InstallNormalizer makes a flag accept lenient input, unless the flag has declared its own normalizer.
func (a *App) InstallNormalizer(f *pflag.Flag) {
	if _, declared := f.Value.(normalizingValue); declared {
		return
	}
	if read := normalizerFor(a, f); read != nil {
		f.Value = normalizingValue{f.Value, read}
	}
}

// normalizerFor returns the function that normalizes a flag's input, or nil if the input is used unchanged.
func normalizerFor(a *App, f *pflag.Flag) func(string) (string, error) {
	if f.Annotations[addressesAnnotation] != nil {
		return func(text string) (string, error) {
			list, err := config.ParseAddresses(text)
			if config.NeedsTLS(text) {
				a.Global.httpsFlags = append(a.Global.httpsFlags, f.Name)
			}
			return strings.Join(list, ","), err
		}
	}
	switch f.Value.Type() {
	case "stringSlice":
		return normalizeList
	case "duration":
		return func(text string) (string, error) {
			d, err := config.ParseDuration(text)
			return d.String(), err
		}
	case "bool":
		return func(text string) (string, error) {
			b, err := config.ParseBool(text)
			return strconv.FormatBool(b), err
		}
	case "int", "uint64":
		return func(text string) (string, error) { return config.TrimQuotes(text), nil }
	}
	return nil
}

// normalizeList removes the white space and the trailing comma from the value of a list flag. Names of nodes and cells, and origins,
// contain no white space, so it separates items, too.
func normalizeList(text string) (string, error) {
	list, err := config.SplitWords(text)
	return strings.Join(list, ","), err
}
