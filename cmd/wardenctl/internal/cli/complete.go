package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/remote"
)

// Shells get their completions from "wardenctl __complete". The values come from the local
// manager's replica. If the daemon does not answer in time, there are no completions and no error
// message.

// CompletionTimeout bounds how long a shell waits for values. Tests raise the limit.
var CompletionTimeout = time.Second

// CompleteFlags registers completions for the flags of every command below root. The values are
// chosen by the flag's name, or by its type if the type lists them, as in "active|pause|drain".
// A flag whose help calls its value FILE gets the names of files.
func CompleteFlags(c *Run, root *cobra.Command) {
	root.CompletionOptions.SetDefaultShellCompDirective(opt.NoFiles)
	values := map[string]cobra.CompletionFunc{
		"zone": c.Names(api.Kind_KIND_ZONE), "context": ContextNames(-1, remote.Default),
		"secret": c.Names(api.Kind_KIND_SECRET), "secret-add": c.Names(api.Kind_KIND_SECRET), "secret-rm": c.Names(api.Kind_KIND_SECRET),
		"config": c.Names(api.Kind_KIND_CONFIG), "config-add": c.Names(api.Kind_KIND_CONFIG), "config-rm": c.Names(api.Kind_KIND_CONFIG),
		"node":    c.Names(api.Kind_KIND_NODE),
		"network": c.Names(api.Kind_KIND_NETWORK), "network-add": c.Names(api.Kind_KIND_NETWORK), "network-rm": c.Names(api.Kind_KIND_NETWORK),
	}
	for _, cmd := range root.Commands() {
		CompleteFlags(c, cmd)
	}
	root.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value := values[f.Name]
		if takes, _ := pflag.UnquoteUsage(f); takes == "FILE" {
			value = opt.FileNames
		}
		if words := strings.Split(f.Value.Type(), "|"); value == nil && len(words) > 1 {
			// "N" stands for a number
			value = cobra.FixedCompletions(slices.DeleteFunc(words, func(w string) bool { return w == strings.ToUpper(w) }), opt.NoFiles)
		}
		if value != nil {
			// fails only for a flag that does not exist
			root.RegisterFlagCompletionFunc(f.Name, value)
		}
	})
}

// Completing returns a completion that offers the words which find gets from the daemon, except
// those that are already given.
func (c *Run) Completing(find func(ctx context.Context, d *Daemon, begun string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		d, err := c.Connect()
		if err != nil {
			return nil, opt.NoFiles
		}
		defer d.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), CompletionTimeout)
		defer cancel()
		return slices.DeleteFunc(find(ctx, d, begun), func(w string) bool {
			return !strings.HasPrefix(w, begun) || slices.Contains(given, w)
		}), opt.NoFiles
	}
}

// Names completes any number of references to objects of a kind.
func (c *Run) Names(kind api.Kind) cobra.CompletionFunc {
	return c.Completing(func(ctx context.Context, d *Daemon, begun string) []string {
		return slices.DeleteFunc(d.references(ctx, kind, begun), func(w string) bool { return !opt.PlainWord().MatchString(w) })
	})
}

// FirstName completes one reference. The directive rest applies to any further arguments.
func (c *Run) FirstName(kind api.Kind, rest cobra.ShellCompDirective) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, rest
		}
		return c.Names(kind)(cmd, given, begun)
	}
}

// references returns completions for the objects of a kind, given the prefix begun. It offers
// names, and the IDs of tasks and tokens. For a node whose host name does not match opt.PlainWord,
// it offers the ID. After an error, it offers nothing.
func (d *Daemon) references(ctx context.Context, kind api.Kind, begun string) (words []string) {
	// These kinds have few objects, so list them all.
	if kind == api.Kind_KIND_ZONE || kind == api.Kind_KIND_TOKEN || kind == api.Kind_KIND_NETWORK || kind == api.Kind_KIND_OPERATOR {
		reply, _ := d.List(ctx, kind, true)
		for _, o := range reply.GetObjects() {
			if o.GetToken().GetOperatorId() == "" {
				words = append(words, cmp.Or(o.GetZone().GetName(), o.GetNetwork().GetName(), o.GetOperator().GetName(), o.GetToken().GetId()))
			}
		}
		return words
	}
	r := &api.BrowseRequest{Kind: kind, Local: true}
	if begun != "" {
		r.Filters = []*api.Filter{{Key: map[bool]string{true: "id", false: "name"}[kind == api.Kind_KIND_TASK], Values: []string{begun}}}
	}
	found, _ := d.AllLines(ctx, r)
	for _, l := range found {
		o := l.GetObject()
		if IsLogin(l) {
			continue // the commands for secrets and services refuse registry logins
		}
		word := cmp.Or(o.GetNode().GetHostname(), o.GetService().GetSpec().GetName(), o.GetSecret().GetName(), o.GetConfig().GetName(),
			o.GetVolume().GetName(), o.GetTask().GetId())
		if !opt.PlainWord().MatchString(word) {
			word = o.GetNode().GetId()
		}
		words = append(words, word)
	}
	return words
}

// ContextNames completes the names of the stored contexts and the names in builtIn. most limits the
// arguments, unless it is negative.
func ContextNames(most int, builtIn ...string) cobra.CompletionFunc {
	return func(_ *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if most >= 0 && len(given) >= most {
			return nil, opt.NoFiles
		}
		names, _ := remote.UserFolder().Names()
		return slices.DeleteFunc(slices.Concat(builtIn, names), func(name string) bool {
			return !strings.HasPrefix(name, begun) || slices.Contains(given, name)
		}), opt.NoFiles
	}
}

func IsLogin(line *api.Line) bool { return line.GetObject().GetSecret().GetLogin() != nil }
