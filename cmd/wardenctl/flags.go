package main

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"warden/api"
)

// parsed is a flag whose text is parsed while the command line is read, so that a mistake is a
// usage error.
type parsed[T any] struct {
	value *T
	text  string
	kind  string
	parse func(string) (T, error)
}

// flagOf declares a flag whose value is read by parse. kind is the type name shown in the help.
func flagOf[T any](flags *pflag.FlagSet, value *T, name, kind, help string, parse func(string) (T, error)) {
	flags.Var(&parsed[T]{value: value, kind: kind, parse: parse}, name, help)
}

// String returns the text as it was given.
func (p *parsed[T]) String() string { return p.text }

// Type returns the word for the help.
func (p *parsed[T]) Type() string { return p.kind }

// Set parses the text.
func (p *parsed[T]) Set(text string) error {
	v, err := p.parse(text)
	if err != nil {
		return err
	}
	*p.value, p.text = v, text
	return nil
}

// parseDuration parses a positive Go duration, or a number of whole days such as "90d".
func parseDuration(s string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		if err == nil && n > 0 {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil || d <= 0 {
		return 0, errors.New(`want a duration such as "90m", "12h" or "90d"`)
	}
	return d, nil
}

// zeroOr extends parse to accept zero, which clears a setting. Zero may be written as "0" or with
// any unit that parse accepts, such as "0s".
func zeroOr[T ~int64](parse func(string) (T, error)) func(string) (T, error) {
	return func(s string) (T, error) {
		if strings.Contains(s, "0") && !strings.ContainsAny(s, "123456789") {
			if _, err := parse(strings.ReplaceAll(s, "0", "1")); err == nil || s == "0" {
				return 0, nil
			}
		}
		return parse(s)
	}
}

// parseMemory parses a size as Docker does: a number with an optional unit b, k, m, g or t, in
// powers of 1024. Forms such as "mb" and "mib" are also accepted.
func parseMemory(s string) (int64, error) {
	bad := errors.New(`want a size such as "512m" or "1.5g"`)
	number := strings.TrimRight(strings.ToLower(s), "bikmgt")
	unit := strings.ToLower(s)[len(number):]
	shift := map[string]int{"": 0, "b": 0, "k": 10, "kb": 10, "kib": 10, "m": 20, "mb": 20, "mib": 20, "g": 30, "gb": 30, "gib": 30, "t": 40, "tb": 40, "tib": 40}
	by, ok := shift[unit]
	if !ok {
		return 0, bad
	}
	return scaled(number, int64(1)<<by, true, bad)
}

// parseCPUs parses a number of processors such as "1.5" into billionths.
func parseCPUs(s string) (int64, error) {
	return scaled(s, 1e9, false, errors.New(`want a number of processors such as "0.5" or "2", at most 9 decimals`))
}

// scaled returns the decimal number multiplied by factor. It returns the error bad unless the
// result is positive and in range. The result must also be whole, unless round is set.
func scaled(number string, factor int64, round bool, bad error) (int64, error) {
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

// parseAvailability is the inverse of api.Availability.Word.
func parseAvailability(s string) (api.Availability, error) {
	for _, a := range []api.Availability{api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_PAUSE, api.Availability_AVAILABILITY_DRAIN} {
		if s == a.Word() {
			return a, nil
		}
	}
	return 0, errors.New("want active, pause or drain")
}

func parseRole(s string) (api.Role, error) {
	for _, r := range []api.Role{api.Role_ROLE_MANAGER, api.Role_ROLE_WORKER} {
		if s == r.Word() {
			return r, nil
		}
	}
	return 0, errors.New("want worker or manager")
}

func parseRestart(s string) (api.RestartCondition, error) {
	for _, r := range []api.RestartCondition{api.RestartCondition_RESTART_ANY, api.RestartCondition_RESTART_ON_FAILURE, api.RestartCondition_RESTART_NONE} {
		if s == r.Word() {
			return r, nil
		}
	}
	return 0, errors.New("want any, on-failure or none")
}

// parseTail parses a number of lines, or "all" as -1.
func parseTail(s string) (int64, error) {
	if s == "all" {
		return -1, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 {
		return 0, errors.New(`want a number of lines, or "all"`)
	}
	return n, nil
}

// pairs is a repeatable flag KEY=VALUE; a key given twice is refused.
type pairs map[string]string

// String returns nothing: the flag has no default.
func (pairs) String() string { return "" }

// Type returns the word for the help.
func (pairs) Type() string { return "key=value" }

// Set adds one pair; KEY alone has the empty value, as Docker's labels do.
func (p pairs) Set(text string) error {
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
