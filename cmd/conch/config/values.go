package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// TrimQuotes removes surrounding white space and one pair of quotes, which environment files often leave in a value.
func TrimQuotes(text string) string {
	text = strings.TrimSpace(text)
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1 : n-1])
	}
	return text
}

// ParseBool parses true and false, and also yes and no, on and off, 1 and 0.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(TrimQuotes(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

// NormalizeLogLevel converts a log level to lower case, and "warning" to "warn".
func NormalizeLogLevel(text string) string {
	level := strings.ToLower(TrimQuotes(text))
	if level == "warning" {
		return "warn"
	}
	return level
}

// durationUnits maps each accepted unit name to a multiple of a unit that time.ParseDuration knows.
var durationUnits = map[string]struct {
	unit  string
	times int64
}{
	"ns": {"ns", 1}, "us": {"us", 1}, "µs": {"us", 1}, "μs": {"us", 1},
	"ms": {"ms", 1}, "msec": {"ms", 1}, "millisecond": {"ms", 1}, "milliseconds": {"ms", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "secs": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"m": {"m", 1}, "min": {"m", 1}, "mins": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"h": {"h", 1}, "hr": {"h", 1}, "hrs": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
}

var (
	errDuration = errors.New("must be a duration such as 30s, 5m, 1h30m or 2d")
	errTooLong  = fmt.Errorf("the duration must be at most %v", time.Duration(math.MaxInt64).Truncate(time.Hour))
)

// ParseDuration parses Go's duration syntax, and also days, weeks, spaces and whole words, as in "1d", "1 min" and "2 hours 30
// minutes". Every number except 0 needs a unit.
func ParseDuration(text string) (time.Duration, error) {
	rest := TrimQuotes(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	switch {
	case rest != "" && strings.Trim(rest, "+-.0123456789") == "":
		return 0, fmt.Errorf("the unit is missing: write %ss for seconds, %sm for minutes", rest, rest)
	case strings.Contains(rest, ","):
		return 0, errors.New("a duration must not contain a comma: write 1.5h or 1h30m")
	}
	sign := ""
	if rest != "" && (rest[0] == '-' || rest[0] == '+') {
		sign, rest = rest[:1], rest[1:]
	}
	var sum time.Duration
	for first := true; first || rest != ""; first = false {
		part, after, err := parseDurationPart(sign, rest)
		if err != nil {
			return 0, err
		}
		total := sum + part // all parts have the same sign, so an overflow is detectable
		if (part > 0 && total < sum) || (part < 0 && total > sum) {
			return 0, errTooLong
		}
		sum, rest = total, strings.TrimSpace(after)
	}
	return sum, nil
}

// parseDurationPart parses a number and its unit at the start of text, and returns the remaining text.
func parseDurationPart(sign, text string) (d time.Duration, rest string, err error) {
	end := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end <= 0 {
		return 0, "", errDuration
	}
	number, rest := text[:end], strings.TrimSpace(text[end:])
	end = strings.IndexAny(rest, " \t\u00a0.0123456789+-")
	if end < 0 {
		end = len(rest)
	}
	name := rest[:end]
	if name == "M" {
		return 0, "", errors.New(`"M" may mean minutes or months: write m for minutes, d for days`)
	}
	unit, ok := durationUnits[strings.ToLower(name)]
	if !ok {
		return 0, "", errDuration
	}
	part, err := time.ParseDuration(sign + number + unit.unit)
	if err != nil {
		return 0, "", errDuration
	}
	d = part * time.Duration(unit.times)
	if d/time.Duration(unit.times) != part {
		return 0, "", errTooLong
	}
	return d, rest[end:], nil
}

// sizeUnits maps each unit name to its number of bytes. A single letter is a power of 1024, as in most tools.
var sizeUnits = map[string]float64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"k": 1 << 10, "kib": 1 << 10, "kb": 1e3, "m": 1 << 20, "mib": 1 << 20, "mb": 1e6,
	"g": 1 << 30, "gib": 1 << 30, "gb": 1e9, "t": 1 << 40, "tib": 1 << 40, "tb": 1e12,
}

// ParseSize reads a number of bytes, as in "2GiB", "1.5 GB", "500M" and "1073741824".
func ParseSize(text string) (uint64, error) {
	text = TrimQuotes(text)
	end := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end < 0 {
		end = len(text)
	}
	number, err := strconv.ParseFloat(text[:end], 64)
	unit, ok := sizeUnits[strings.ToLower(strings.TrimSpace(text[end:]))]
	if err != nil || !ok || number*unit >= 1<<63 {
		return 0, errors.New("must be a size such as 500MiB, 2GiB or 4 GB")
	}
	return uint64(number * unit), nil
}

// SplitList splits a comma-separated list, and allows white space around items and a trailing comma. It rejects other empty
// items, which indicate an unset shell variable or a typo.
func SplitList(text string) ([]string, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	list := strings.Split(text, ",")
	for i, value := range list {
		list[i] = strings.TrimSpace(value)
	}
	if last := len(list) - 1; last > 0 && list[last] == "" {
		list = list[:last]
	}
	for i, value := range list {
		if value == "" {
			return nil, fmt.Errorf("item %d of the list is empty: add a value, or remove the extra comma", i+1)
		}
	}
	return list, nil
}

// SplitWords splits a list whose items contain no white space. Commas, semicolons and white space all separate items. NAME=VALUE
// may have spaces around the equals sign.
func SplitWords(text string) ([]string, error) {
	if bare := TrimQuotes(text); !strings.ContainsAny(bare, `"'`) { // otherwise each item has its own quotes
		text = bare
	}
	text = strings.Join(strings.Fields(text), " ")
	text = strings.NewReplacer(" = ", "=", " =", "=", "= ", "=", ";", ",").Replace(text)
	list, err := SplitList(text)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, value := range list {
		for word := range strings.FieldsSeq(value) {
			out = append(out, TrimQuotes(word))
		}
	}
	return out, nil
}

// ParseAddresses splits a list with [SplitWords], and applies [TrimScheme] to each item.
func ParseAddresses(text string) ([]string, error) {
	list, err := SplitWords(text)
	for i, word := range list {
		list[i] = TrimScheme(word)
	}
	return list, err
}

// TrimScheme removes http:// or https:// from HOST:PORT or NAME=HOST:PORT, together with the URL's trailing slash.
func TrimScheme(text string) string {
	text = TrimQuotes(text)
	name, address, named := strings.Cut(text, "=")
	if !named {
		name, address = "", text
	}
	for _, scheme := range []string{"http://", "https://"} {
		if len(address) >= len(scheme) && strings.EqualFold(address[:len(scheme)], scheme) {
			address = strings.TrimSuffix(address[len(scheme):], "/")
			break
		}
	}
	if !named {
		return address
	}
	return name + "=" + address
}

// NeedsTLS reports whether an address in text starts with https://.
func NeedsTLS(text string) bool { return strings.Contains(strings.ToLower(text), "https://") }
