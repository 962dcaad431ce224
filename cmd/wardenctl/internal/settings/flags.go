package settings

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/lazy"
)

// Only returns the rows for which keep is true.
func (t Table) Only(keep func(*Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r *Row) bool { return !keep(r) })
}

// Flags declares a flag for each row that has a help. The flags fill in the request, whose fields
// must have the names of the record's.
func (t Table) Flags(flags *pflag.FlagSet, request proto.Message) {
	for _, r := range t {
		if r.help != "" {
			r.declare(flags, r.Key, r.help, request, r.field)
		}
	}
}

// defaultInHelp matches the remark about the default, which does not apply to an update.
var defaultInHelp = lazy.Regexp(` \(default \w+\)|; default \w+`)

// UpdateFlags declares the flags that fill in the request of an update: KEY, or for most lists
// KEY-add and KEY-rm. Settings that are only compared get no flag.
func (t Table) UpdateFlags(flags *pflag.FlagSet, request proto.Message) {
	for _, r := range t.Only(func(r *Row) bool { return !r.Compared }) {
		help := cmp.Or(r.updateHelp, defaultInHelp().ReplaceAllString(r.help, ""))
		r.declare(flags, r.updateFlag("add"), help, request, r.updateField("add"))
		if r.removeHelp != "" {
			r.declare(flags, r.updateFlag("rm"), r.removeHelp+" (repeatable)", request, r.updateField("remove"))
		}
	}
}

func (r *Row) updateFlag(verb string) string {
	if r.removeHelp == "" {
		return r.Key
	}
	return strings.TrimSuffix(r.Key, "-add") + "-" + verb
}

func (r *Row) updateField(verb string) string {
	name := strings.TrimPrefix(r.field, "task_policy.")
	if r.removeHelp == "" {
		return name
	}
	return strings.Replace(cmp.Or(r.update, name+"_*"), "*", verb, 1)
}

func (r *Row) declare(flags *pflag.FlagSet, name, help string, request proto.Message, path string) {
	take := func(text string) error { return r.value.put(request, path, text) }
	switch r.Shape {
	case One:
		opt.Var(flags, new(string), name, r.value.kind, help, func(text string) (string, error) { return text, take(text) })
		if f := flags.Lookup(name); r.value.kind == "bool" {
			f.NoOptDefVal, f.DefValue = "true", "false"
		}
	case List:
		flags.Var(&opt.EachOf{Kind: r.value.kind, Take: take}, name, help)
	case Map:
		opt.QuotaFlag(flags, func() *api.QuotaChange {
			m, f := find(request, path, true)
			return m.Mutable(f).Message().Interface().(*api.QuotaChange)
		}, name, help)
	}
}
