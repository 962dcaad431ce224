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

// parsed is a flag whose text is parsed while the command line is read, so that a mistake is a usage error.
type parsed[T any] struct {
	value *T
	text  string
	kind  string
	parse func(string) (T, error)
}

// flagOf declares a flag that parse understands; kind is the word in the help.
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

// parseDuration parses Go's spelling of a length of time and whole days ("90d"); it must be positive.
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

// zeroOr makes a flag understand nought, which takes back what was set: "0", also with what else parse understands ("0s", "0m").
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

// parseMemory parses Docker's spelling of sizes: bytes, or a number with b, k, m, g or t (1024 each; "mb" and "mib" too).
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

// scaled returns number times factor: positive, decimal, in range, and whole unless round.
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

// plainNumber says what is wrong with the value of a flag that takes a count, where pflag quotes strconv. Other errors stay as they are. Pure.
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
