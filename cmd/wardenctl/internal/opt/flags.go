package opt

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/internal/typed"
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

// ParseDuration parses a positive duration.
func ParseDuration(s string) (time.Duration, error) {
	d, err := typed.Period(s)
	if err == nil && d == 0 {
		err = errors.New("want a duration above 0")
	}
	return d, err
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

// ParseSize parses a size. It refuses a fraction of one byte, because the result 0 would clear a
// limit.
func ParseSize(s string) (int64, error) {
	n, err := typed.Size(s)
	if err == nil && n == 0 && strings.ContainsAny(s, "123456789") {
		err = errors.New(`want a size of at least one byte, such as "0.5g"`)
	}
	return n, err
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
	if strings.EqualFold(typed.Tidy(s), "all") {
		return -1, nil
	}
	n, err := typed.Count[int64](s)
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

// AbsolutePath keeps the empty path, which stands for no setting.
func AbsolutePath(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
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
