package opt

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/internal/quota"
)

// QuotaFlag declares a repeatable flag that takes NAME=LIMIT, or several with commas. *change stays
// nil unless the flag is given.
func QuotaFlag(flags *pflag.FlagSet, change **api.QuotaChange, name, help string) {
	flags.Var(&EachOf{Kind: "quota", Take: func(text string) error {
		if *change == nil {
			*change = &api.QuotaChange{Set: map[string]int64{}}
		}
		return addQuotas(*change, text)
	}}, name, help+", such as tasks=100,memory=64g; the quotas are "+strings.Join(quota.Names, ", ")+" (repeatable)")
}

// addQuotas adds the entries of a flag to the change. Of two entries with one name, the later wins.
func addQuotas(change *api.QuotaChange, text string) error {
	for entry := range strings.SplitSeq(strings.ToLower(strings.Join(strings.Fields(text), "")), ",") {
		name, value, ok := strings.Cut(entry, "=")
		if !ok {
			return errors.New("want NAME=LIMIT, such as tasks=1000 or cpus=1.5; a comma starts the next quota")
		}
		r, err := quota.Named(name)
		if err != nil {
			return err
		}
		delete(change.Set, name)
		change.Remove = slices.DeleteFunc(change.Remove, func(other string) bool { return other == name })
		if value == "default" {
			change.Remove = append(change.Remove, name)
		} else if change.Set[name], err = parseLimit(r, value); err != nil {
			return fmt.Errorf("%s: %w, or none or default", name, err)
		}
	}
	return quota.Check(change.Set)
}

func parseLimit(r quota.Resource, text string) (int64, error) {
	if text == "none" {
		return quota.None, nil
	}
	return ZeroOr(func(text string) (int64, error) {
		switch r {
		case quota.CPUs:
			return Scaled(text, 1e9, false, errors.New(`want a number of processors such as "0.5" or "2"`))
		case quota.Memory, quota.Stored:
			return ParseSize(text)
		}
		return Scaled(text, 1, false, errors.New("want a whole number"))
	})(text)
}
