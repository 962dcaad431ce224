package opt

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
)

// Parsed is a flag whose text is parsed while the command line is read, so that a mistake is a
// usage error.
type Parsed[T any] struct {
	Value *T
	text  string
	Kind  string
	Parse func(string) (T, error)
}

// Var declares a flag whose value is read by parse. kind is the type name shown in the help.
func Var[T any](flags *pflag.FlagSet, value *T, name, kind, help string, parse func(string) (T, error)) {
	flags.Var(&Parsed[T]{Value: value, Kind: kind, Parse: parse}, name, help)
}

// String returns the text as it was given.
func (p *Parsed[T]) String() string { return p.text }

// Type returns the word for the help.
func (p *Parsed[T]) Type() string { return p.Kind }

// Set parses the text.
func (p *Parsed[T]) Set(text string) error {
	v, err := p.Parse(text)
	if err != nil {
		return err
	}
	*p.Value, p.text = v, text
	return nil
}

// ParseDuration parses a positive Go duration, or a number of whole days such as "90d".
func ParseDuration(s string) (time.Duration, error) {
	d, ok := warden.ParsePeriod(s)
	if !ok || d == 0 {
		return 0, errors.New(`want a duration such as "90m", "12h" or "90d"`)
	}
	return d, nil
}

// ZeroOr extends parse to accept zero, which clears a setting. Zero may be written as "0" or with
// any unit that parse accepts, such as "0s".
func ZeroOr[T ~int64](parse func(string) (T, error)) func(string) (T, error) {
	return func(s string) (T, error) {
		if strings.Contains(s, "0") && !strings.ContainsAny(s, "123456789") {
			if _, err := parse(strings.ReplaceAll(s, "0", "1")); err == nil || s == "0" {
				return 0, nil
			}
		}
		return parse(s)
	}
}

// Scaled returns the decimal number multiplied by factor. It returns the error bad unless the
// result is positive and in range. The result must also be whole, unless round is set.
func Scaled(number string, factor int64, round bool, bad error) (int64, error) {
	if number == "" || len(number) > 32 || strings.Trim(number, "0123456789.") != "" {
		return 0, bad
	}
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, bad
	}
	r.Mul(r, new(big.Rat).SetInt64(factor))
	if !r.IsInt() && !round {
		return 0, bad
	}
	n := new(big.Int).Quo(r.Num(), r.Denom())
	if n.Sign() <= 0 || !n.IsInt64() || n.Int64() == math.MaxInt64 {
		return 0, bad
	}
	return n.Int64(), nil
}

// ParseSize parses a size as Docker does: a number with an optional unit b, k, m, g or t, in
// powers of 1024. Forms such as "mb" and "mib" are also accepted.
func ParseSize(s string) (int64, error) {
	bad := errors.New(`want a size such as "512m" or "1.5g"`)
	number := strings.TrimRight(strings.ToLower(s), "bikmgt")
	unit := strings.ToLower(s)[len(number):]
	shift := map[string]int{"": 0, "b": 0, "k": 10, "kb": 10, "kib": 10, "m": 20, "mb": 20, "mib": 20, "g": 30, "gb": 30, "gib": 30,
		"t": 40, "tb": 40, "tib": 40}
	by, ok := shift[unit]
	if !ok {
		return 0, bad
	}
	return Scaled(number, int64(1)<<by, true, bad)
}

// WordOf returns a parser that accepts the word of any of two or more values.
func WordOf[T interface{ Word() string }](values ...T) func(string) (T, error) {
	return func(s string) (none T, _ error) {
		var words []string
		for _, v := range values {
			if v.Word() == s {
				return v, nil
			}
			words = append(words, v.Word())
		}
		last := len(words) - 1
		return none, fmt.Errorf("want %s or %s", strings.Join(words[:last], ", "), words[last])
	}
}

var (
	ParseAvailability = WordOf(api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_PAUSE,
		api.Availability_AVAILABILITY_DRAIN)
	ParseRole        = WordOf(api.Role_ROLE_WORKER, api.Role_ROLE_MANAGER)
	ParseConfinement = WordOf(api.Confinement_CONFINEMENT_ORDINARY, api.Confinement_CONFINEMENT_STRICT)
	ParseStrategy    = WordOf(api.PlacementStrategy_PLACEMENT_STRATEGY_SPREAD, api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK,
		api.PlacementStrategy_PLACEMENT_STRATEGY_RANDOM)
)

// ParseTail parses a number of lines, or "all" as -1.
func ParseTail(s string) (int64, error) {
	if s == "all" {
		return -1, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 {
		return 0, errors.New(`want a number of lines, or "all"`)
	}
	return n, nil
}

// Pairs is a repeatable flag KEY=VALUE; a key given twice is refused.
type Pairs map[string]string

// String returns nothing: the flag has no default.
func (Pairs) String() string { return "" }

// Type returns the word for the help.
func (Pairs) Type() string { return "key=value" }

// Set adds one pair; KEY alone has the empty value, as Docker's labels do.
func (p Pairs) Set(text string) error {
	key, value, _ := strings.Cut(text, "=")
	if key == "" {
		return errors.New("want KEY=VALUE")
	}
	if _, ok := p[key]; ok {
		return fmt.Errorf("the key %q is given twice", key)
	}
	p[key] = value
	return nil
}

// plainNumber replaces strconv's error for a count flag with a readable message. It returns other
// errors unchanged. Pure.
func plainNumber(err error) error {
	number, ok := errors.AsType[*strconv.NumError](err)
	if !ok || number.Func != "ParseUint" {
		return err
	}
	why := "want a whole number, 0 or more"
	if errors.Is(number, strconv.ErrRange) {
		why = "the number is too large"
	}
	return errors.New(strings.TrimSuffix(err.Error(), number.Error()) + why)
}

// AbsolutePath keeps the empty path, which stands for no setting.
func AbsolutePath(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// ParseSince parses --since as Docker does, and returns Unix nanoseconds. It accepts a duration
// before now, a time or date (local unless it has a time zone), or Unix seconds.
func ParseSince(s string, now time.Time) (int64, error) {
	if d, err := ZeroOr(ParseDuration)(s); err == nil {
		return now.Add(-d).UnixNano(), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04",
		time.DateOnly} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil && t.Unix() >= 0 && t.Year() < 2262 {
			return t.UnixNano(), nil
		}
	}
	return Scaled(s, 1e9, true, errors.New(`want a time such as "2026-01-31T13:23:37Z", or a duration such as "42m"`))
}

// CutVersion parses NAME or NAME@VERSION. It returns version 0 for NAME alone.
func CutVersion(s string) (name string, version uint64, err error) {
	name, number, pinned := strings.Cut(s, "@")
	if !pinned {
		return name, 0, nil
	}
	version, err = strconv.ParseUint(number, 10, 64)
	if err != nil || version == 0 || name == "" || strconv.FormatUint(version, 10) != number {
		return "", 0, fmt.Errorf("%q is not NAME@VERSION, such as db@3", s)
	}
	return name, version, nil
}

// EachOf is a repeatable flag that passes each value to take as it is parsed.
type EachOf struct {
	Kind string
	all  []string
	Take func(string) error
}

func (e *EachOf) String() string { return strings.Join(e.all, ",") }

func (e *EachOf) Type() string { return e.Kind }

func (e *EachOf) Set(text string) error {
	e.all = append(e.all, text)
	return e.Take(text)
}
