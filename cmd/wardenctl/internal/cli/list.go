package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/typed"
)

// PeriodFlags declares --since and --until.
func PeriodFlags(flags *pflag.FlagSet, what string, since, until *int64) {
	// The smallest time is 1, because 0 means that the flag is absent.
	parse := func(s string) (int64, error) { ns, err := typed.Time(s, time.Now()); return max(1, ns), err }
	opt.Var(flags, since, "since", "time",
		"show "+what+` since a time, such as "2026-01-31" or "2026-01-31T13:23:37Z", or of the last "42m" or "7d"`, parse)
	opt.Var(flags, until, "until", "time", "show "+what+" until a time, written as for --since", parse)
}

// CheckPeriod refuses a period that ends before it starts. Errors: CodeUsage.
func CheckPeriod(since, until int64) error {
	if until != 0 && until < since {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "reading --until", "%s is before --since %s", ui.Moment(until), ui.Moment(since)),
			"a duration counts back from now: write --since 2h --until 1h")
	}
	return nil
}

type view func(ctx context.Context, d *Daemon, reference string) (dockerview.Object, error)

// Inspect makes cmd the inspect command of a kind. Without facts, --pretty prints all fields.
func (c *Run) Inspect(kind api.Kind, cmd *cobra.Command, view view, facts ...ui.Fact) *cobra.Command {
	var format string
	cmd.Args, cmd.ValidArgsFunction = opt.Takes(1, -1), c.Names(kind)
	cmd.RunE = c.Reading(c.Inspecting(&format, view, facts...))
	ui.FormatFlag(cmd, &format)
	ui.PrettyFlag(cmd, &format, "show what matters most as text")
	return cmd
}

// Inspecting returns the action of an inspect command. The action looks up each reference
// separately, and prints the objects that it finds even if others are missing. facts are the lines
// that --pretty prints.
func (c *Run) Inspecting(format *string, view view, facts ...ui.Fact) action {
	return c.InspectingAll(format, func(ctx context.Context, d *Daemon, ref string) ([]dockerview.Object, error) {
		o, err := view(ctx, d, ref)
		return []dockerview.Object{o}, err
	}, facts...)
}

// InspectingAll is like Inspecting, for references that can name several objects.
func (c *Run) InspectingAll(format *string, view func(ctx context.Context, d *Daemon, reference string) ([]dockerview.Object, error),
	facts ...ui.Fact) action {
	return func(ctx context.Context, d *Daemon, args []string) error {
		var found []dockerview.Object
		err := c.Each(args, func(ref string) (string, error) {
			o, err := view(ctx, d, ref)
			if err == nil {
				found = append(found, o...)
			}
			return "", err
		})
		return cmp.Or(ui.WriteObjects(c.Stdout, found, *format, facts...), err)
	}
}

// ListFlags are the flags that every list has.
type ListFlags struct {
	Kind api.Kind // the kind of the listed objects; set it if the manager filters the list
	Keys []string // the keys of the filters; set them if the command filters the list itself

	Format  string
	Quiet   bool
	NoTrunc bool
	Ids     bool // --no-resolve: show IDs instead of names; only for lists of tasks
	Local   bool
	Filters []string
	Zones   Zones
}

func (f *ListFlags) filterKeys() []string { return append(api.FilterKeys(f.Kind), f.Keys...) }

// Add declares the flags on cmd. The help names the keys of the filters. A list of tasks also gets
// --no-resolve, and a list with the key zone gets --zone.
func (f *ListFlags) Add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Format, "format", "",
		"format the output with a Go `TEMPLATE`, such as \"table {{.ID}}\\t{{.Name}}\" or \"{{.Name}}\", or as \"json\"")
	flags.BoolVarP(&f.Quiet, "quiet", "q", false, "print only IDs")
	flags.BoolVar(&f.NoTrunc, "no-trunc", false, "do not shorten IDs and names of images, and keep each row on one line")
	flags.BoolVar(&f.Local, "local", false, "read from the replica of this manager, without asking the leader")
	if keys := f.filterKeys(); len(keys) > 0 {
		flags.StringArrayVarP(&f.Filters, "filter", "f", nil,
			"show only entries that match `KEY=VALUE` (repeatable); keys: "+strings.Join(keys, ", "))
		cmd.RegisterFlagCompletionFunc("filter", opt.Keys(keys))
	}
	if slices.Contains(f.filterKeys(), "zone") {
		f.Zones.Add(cmd)
	}
	if f.Kind == api.Kind_KIND_TASK {
		flags.BoolVar(&f.Ids, "no-resolve", false, "show the IDs of services and nodes, not their names")
	}
}

// ID shortens an ID unless --no-trunc was given.
func (f *ListFlags) ID(id string) string {
	if f.NoTrunc {
		return id
	}
	return ui.ShortID(id)
}

// Print writes the listing as the flags want it. Errors: CodeUsage for a bad --format.
func (f *ListFlags) Print(c *Run, l ui.Listing) error {
	if f.Local {
		c.Note("read from this manager's replica, which may be behind the leader")
	}
	if f.Quiet {
		l.Fields = []string{cmp.Or(l.Key, "ID")}
		f.Format = "{{." + l.Fields[0] + "}}"
	}
	l.Wide = f.NoTrunc
	return l.Write(c.Stdout, f.Format)
}

// Wanted parses --filter, and adds the values of --zone to the key zone. An unknown zone in a
// filter gets only a warning, because scripts rely on the exit code. Errors: CodeUsage,
// CodeNotFound.
func (f *ListFlags) Wanted(ctx context.Context, c *Run, d *Daemon) (opt.Filters, error) {
	wanted, err := opt.ParseFilters(f.Filters, f.filterKeys()...)
	if err != nil {
		return nil, err
	}
	Zones(wanted["zone"]).Doubt(ctx, c, d, f.Local)
	if len(f.Zones) > 0 {
		wanted["zone"] = append(wanted["zone"], f.Zones...)
	}
	return wanted, f.Zones.Check(ctx, d, f.Local)
}

// Browsing is like Run.Reading, but first builds the request from the flags, and passes it to list.
func (f *ListFlags) Browsing(c *Run, list func(context.Context, *Daemon, *api.BrowseRequest, []string) error) runE {
	return c.Reading(func(ctx context.Context, d *Daemon, args []string) error {
		r, err := f.Request(ctx, c, d)
		if err != nil {
			return err
		}
		return list(ctx, d, r, args)
	})
}

// Request builds the BrowseRequest from the flags. Errors: those of Wanted.
func (f *ListFlags) Request(ctx context.Context, c *Run, d *Daemon) (*api.BrowseRequest, error) {
	wanted, err := f.Wanted(ctx, c, d)
	if err == nil && f.Kind == api.Kind_KIND_TASK {
		err = wanted.OneOf("desired-state", "running", "shutdown", "complete")
	}
	if err == nil && f.Kind == api.Kind_KIND_NODE {
		err = wanted.OneOf("role", "manager", "worker")
	}
	if err == nil && f.Kind == api.Kind_KIND_SERVICE {
		err = wanted.OneOf("mode", "replicated", "global", "replicated-job", "global-job")
	}
	r := &api.BrowseRequest{Kind: f.Kind, Local: f.Local}
	for key, values := range wanted {
		r.Filters = append(r.Filters, &api.Filter{Key: key, Values: values})
	}
	return r, err
}

// Image shortens the name of an image as Docker does, unless --no-trunc was given: a tag says
// enough without its digest.
func (f *ListFlags) Image(name string) string {
	short, _, pinned := strings.Cut(name, "@")
	if f.NoTrunc || !pinned || strings.LastIndexByte(short, ':') <= strings.LastIndexByte(short, '/') {
		return name
	}
	return short
}

// Ls makes cmd the command ls, with these flags.
func (f *ListFlags) Ls(cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.Aliases, cmd.Args = "ls", []string{"list"}, opt.Takes(0, 0)
	f.Add(cmd)
	return cmd
}
