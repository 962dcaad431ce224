package opt

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/internal/state/quota"
	"warden/internal/typed"
)

// QuotaFlag declares a repeatable flag that takes NAME=LIMIT, or several with commas. It calls
// change only if the flag is given, and adds to the result.
func QuotaFlag(flags *pflag.FlagSet, change func() *api.QuotaChange, name, help string) {
	flags.Var(quotaFlag{&EachOf{Kind: "quota", Take: func(text string) error { return addQuotas(change(), text) }}},
		name, help+", such as tasks=100,memory=64g; the quotas are "+strings.Join(quota.Names, ", ")+" (repeatable)")
}

// ParseQuotas parses one value of a QuotaFlag.
func ParseQuotas(text string) (*api.QuotaChange, error) {
	change := &api.QuotaChange{}
	return change, addQuotas(change, text)
}

type quotaFlag struct{ *EachOf }

// Doubt implements typedflag.Doubter.
func (quotaFlag) Doubt(text string, warn func(string, *typed.Doubt)) {
	for _, entry := range quotaEntries(text) {
		name, value, _ := strings.Cut(entry, "=")
		switch r, _ := quota.Named(name); r { // Set has checked the name.
		case quota.Memory:
			warn(entry, typed.MemoryDoubt(value))
		case quota.Stored:
			warn(entry, typed.SizeDoubt(value))
		default:
			warn(entry, typed.CountDoubt(value))
		}
	}
}

func quotaEntries(text string) []string {
	return strings.Split(strings.ToLower(strings.ReplaceAll(typed.Tidy(text), " ", "")), ",")
}

// addQuotas adds the entries of a flag to the change. Of two entries with one name, the later wins.
func addQuotas(change *api.QuotaChange, text string) error {
	if change.Set == nil {
		change.Set = map[string]int64{}
	}
	for _, entry := range quotaEntries(text) {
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
	switch r {
	case quota.CPUs:
		return typed.CPUs(text)
	case quota.Memory, quota.Stored:
		return ParseSize(text)
	}
	n, err := typed.DottedCount[int64](text)
	if n < 0 {
		return 0, errors.New("want a whole number")
	}
	return n, err
}
