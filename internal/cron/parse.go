package cron

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxExpressionBytes limits an expression, because every recorded run stores a copy.
const MaxExpressionBytes = 512

// valueSet has bit n set if the value n matches.
type valueSet uint64

func (s valueSet) has(n int) bool { return s&(1<<n) != 0 }

// distanceToNext returns the distance from n to the next value in the set, or to end if there is none.
func (s valueSet) distanceToNext(n, end int) int {
	return min(bits.TrailingZeros64(uint64(s>>n)), end-n)
}

// field describes one of the five fields of an expression.
type field struct {
	name     string
	min, max int
	maxStep  int      // the number of distinct values
	names    []string // the names of the values from min on
}

var (
	monthNames   = strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")
	weekdayNames = strings.Fields("sun mon tue wed thu fri sat")

	minuteField  = field{name: "minute", max: 59, maxStep: 60}
	hourField    = field{name: "hour", max: 23, maxStep: 24}
	dayField     = field{name: "day of month", min: 1, max: 31, maxStep: 31}
	monthField   = field{name: "month", min: 1, max: 12, maxStep: 12, names: monthNames}
	weekdayField = field{name: "day of week", max: 7, maxStep: 7, names: weekdayNames}
)

var macros = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// Parse returns the schedule of an expression in a time zone. The expression has five fields, or is a macro such as @daily. The error
// gives the reason and the remedy, but does not repeat the expression.
func Parse(expression string, zone *time.Location) (*Schedule, error) {
	var words []string
	for word := range strings.FieldsSeq(expression) {
		words = append(words, word)
		if len(words) > MaxExpressionBytes { // The expression is too long in any case.
			break
		}
	}
	s := &Schedule{text: strings.Join(words, " "), zone: zone}
	if len(s.text) > MaxExpressionBytes {
		return nil, fmt.Errorf("must be at most %d bytes long", MaxExpressionBytes)
	}
	words, err := expandFields(words)
	if err != nil {
		return nil, err
	}
	sets := []*valueSet{&s.minutes, &s.hours, &s.days, &s.months, &s.weekdays}
	for i, f := range []field{minuteField, hourField, dayField, monthField, weekdayField} {
		for item := range strings.SplitSeq(words[i], ",") {
			values, err := f.parseItem(item)
			if err != nil {
				return nil, fmt.Errorf("%s %q: %w", f.name, words[i], err)
			}
			*sets[i] |= values
		}
	}
	if s.weekdays.has(7) {
		s.weekdays |= 1 << time.Sunday
	}
	s.followsClock = words[0][0] == '*' || words[1][0] == '*'
	s.needsBothDays = words[2][0] == '*' || words[4][0] == '*'
	if err := s.checkEverDue(); err != nil {
		return nil, err
	}
	return s, nil
}

// expandFields returns the five fields that the words of an expression stand for.
func expandFields(words []string) ([]string, error) {
	switch {
	case len(words) == 1 && macros[words[0]] != "":
		return strings.Fields(macros[words[0]]), nil
	case len(words) == 1 && words[0] == "@reboot":
		return nil, errors.New("@reboot has no due time: start the command from a service manager instead")
	case len(words) > 0 && words[0][0] == '@':
		return nil, errors.New("unknown macro: use @hourly, @daily, @weekly, @monthly or @yearly")
	case len(words) > 0 && strings.Contains(words[0], "TZ="):
		return nil, errors.New("the time zone is not part of the expression: set it separately")
	case len(words) == 6 || len(words) == 7:
		return nil, fmt.Errorf("must have 5 fields, got %d: remove the seconds or the year", len(words))
	case len(words) != 5:
		return nil, fmt.Errorf("must have 5 fields (minute, hour, day of month, month, day of week), got %d", len(words))
	}
	return words, nil
}

// checkEverDue returns an error if the schedule has no due time under the time zone's current rules.
func (s *Schedule) checkEverDue() error {
	limit := calendarStart.Add(horizon)
	if !s.nextMatch(calendarStart, limit).Before(limit) {
		return errors.New("never due: none of its months has such a day")
	}
	if !s.Next(calendarStart).Before(limit) {
		return fmt.Errorf("never due: daylight saving time in %s skips all of its times", s.zone)
	}
	return nil
}

// parseItem parses one element of a list: a value, or a range or an asterisk with an optional step.
func (f field) parseItem(item string) (valueSet, error) {
	span, stepText, hasStep := strings.Cut(item, "/")
	first, last, err := f.parseRange(span)
	if err != nil {
		return 0, err
	}
	step := uint64(1)
	if hasStep {
		if span != "*" && !strings.Contains(span, "-") {
			return 0, fmt.Errorf("a step needs a range: write %d-%d/%s", first, f.max, stepText)
		}
		step, err = strconv.ParseUint(stepText, 10, 16)
		if err != nil || step < 1 || step > uint64(f.maxStep) {
			return 0, fmt.Errorf("the step must be between 1 and %d, because it counts only within its field", f.maxStep)
		}
	}
	var values valueSet
	for n := first; n <= last; n += int(step) {
		values |= 1 << n
	}
	return values, nil
}

// parseRange returns the first and last value of an asterisk, a range or a single value.
func (f field) parseRange(span string) (first, last int, err error) {
	if span == "*" {
		return f.min, f.max, nil
	}
	firstText, lastText, isRange := strings.Cut(span, "-")
	first, err = f.parseValue(firstText)
	if err != nil || !isRange {
		return first, first, err
	}
	last, err = f.parseValue(lastText)
	switch {
	case err != nil || first <= last:
		return first, last, err
	case f.name == weekdayField.name && last == 0:
		return 0, 0, fmt.Errorf("a range must not run backwards: write %d-7, where 7 is Sunday", first)
	}
	return 0, 0, fmt.Errorf("a range must not run backwards: write %d-%d,%d-%d", first, f.max, f.min, last)
}

// parseValue parses a number or a name.
func (f field) parseValue(text string) (int, error) {
	if i := slices.Index(f.names, strings.ToLower(text)); i >= 0 {
		return f.min + i, nil
	}
	n, err := strconv.ParseUint(text, 10, 16)
	switch {
	case err == nil && int(n) >= f.min && int(n) <= f.max:
		return int(n), nil
	case text == "?":
		return 0, errors.New("cron does not support ?: write *")
	case strings.Contains(text, "#"), slices.Contains([]string{"L", "W", "LW"}, strings.Trim(text, "0123456789")):
		return 0, errors.New("cron does not support L, W and #: list the possible days, and test the date in the command")
	case f.names != nil:
		return 0, fmt.Errorf("must be between %d and %d, or a three-letter name such as %s", f.min, f.max, f.names[1])
	}
	return 0, fmt.Errorf("must be between %d and %d", f.min, f.max)
}
