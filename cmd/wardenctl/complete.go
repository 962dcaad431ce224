package main

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/api"
)

// Shells get their completions from "wardenctl __complete". The values come from the local
// manager's replica. If the daemon does not answer in time, there are no completions and no error
// message.

// completionTimeout bounds how long a shell waits for values. Tests raise the limit.
var completionTimeout = time.Second

const (
	noFiles = cobra.ShellCompDirectiveNoFileComp
	files   = cobra.ShellCompDirectiveDefault
)

// plainWord matches text that every shell treats as one literal word and that cannot be mistaken
// for a flag. Only such names are offered, because host names come from untrusted nodes.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// completes registers completions for the flags of every command below root. The values are chosen
// by the flag's name, or by its type if the type lists them, as in "active|pause|drain".
func completes(c *cli, root *cobra.Command) {
	root.CompletionOptions.SetDefaultShellCompDirective(noFiles)
	values := map[string]cobra.CompletionFunc{
		"zone": names(c, api.Kind_KIND_ZONE), "token-file": fileNames, "key-file": fileNames,
		"secret": names(c, api.Kind_KIND_SECRET), "secret-add": names(c, api.Kind_KIND_SECRET), "secret-rm": names(c, api.Kind_KIND_SECRET),
		"config": names(c, api.Kind_KIND_CONFIG), "config-add": names(c, api.Kind_KIND_CONFIG), "config-rm": names(c, api.Kind_KIND_CONFIG),
		"node":    names(c, api.Kind_KIND_NODE),
		"network": names(c, api.Kind_KIND_NETWORK), "network-add": names(c, api.Kind_KIND_NETWORK), "network-rm": names(c, api.Kind_KIND_NETWORK),
	}
	for _, cmd := range root.Commands() {
		completes(c, cmd)
	}
	root.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		value := values[f.Name]
		if words := strings.Split(f.Value.Type(), "|"); value == nil && len(words) > 1 {
			// "N" stands for a number
			value = cobra.FixedCompletions(slices.DeleteFunc(words, func(w string) bool { return w == strings.ToUpper(w) }), noFiles)
		}
		if value != nil {
			// fails only for a flag that does not exist
			root.RegisterFlagCompletionFunc(f.Name, value)
		}
	})
}

func fileNames(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return nil, files
}

// names completes any number of references to objects of a kind.
func names(c *cli, kind api.Kind) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		d, err := c.connect()
		if err != nil {
			return nil, noFiles
		}
		defer d.close()
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		words, err := d.references(ctx, kind, begun)
		if err != nil {
			return nil, noFiles
		}
		return slices.DeleteFunc(words, func(w string) bool {
			return !plainWord.MatchString(w) || !strings.HasPrefix(w, begun) || slices.Contains(given, w)
		}), noFiles
	}
}

// name completes one reference. The directive rest applies to any further arguments.
func name(c *cli, kind api.Kind, rest cobra.ShellCompDirective) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, rest
		}
		return names(c, kind)(cmd, given, begun)
	}
}

// keys completes KEY= of a flag that takes KEY=VALUE.
func keys(words []string) cobra.CompletionFunc {
	out := make([]cobra.Completion, len(words))
	for i, w := range words {
		out[i] = w + "="
	}
	return cobra.FixedCompletions(out, noFiles|cobra.ShellCompDirectiveNoSpace)
}

// references returns completions for the objects of a kind, given the prefix begun. It offers
// names, and the IDs of tasks and tokens. For a node whose host name does not match plainWord, it
// offers the ID.
func (d *daemon) references(ctx context.Context, kind api.Kind, begun string) (words []string, err error) {
	// These kinds have few objects, so list them all.
	if kind == api.Kind_KIND_ZONE || kind == api.Kind_KIND_TOKEN || kind == api.Kind_KIND_NETWORK || kind == api.Kind_KIND_OPERATOR {
		reply, err := d.list(ctx, kind, true)
		for _, o := range reply.GetObjects() {
			if o.GetToken().GetOperatorId() == "" {
				words = append(words, cmp.Or(o.GetZone().GetName(), o.GetNetwork().GetName(), o.GetOperator().GetName(), o.GetToken().GetId()))
			}
		}
		return words, err
	}
	r := &api.BrowseRequest{Kind: kind, Local: true}
	if begun != "" {
		r.Filters = []*api.Filter{{Key: map[bool]string{true: "id", false: "name"}[kind == api.Kind_KIND_TASK], Values: []string{begun}}}
	}
	found, err := d.allLines(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, l := range found {
		o := l.GetObject()
		if isLogin(l) {
			continue // the commands for secrets and services refuse registry logins
		}
		word := cmp.Or(o.GetNode().GetHostname(), o.GetService().GetSpec().GetName(), o.GetSecret().GetName(), o.GetConfig().GetName(), o.GetVolume().GetName(), o.GetTask().GetId())
		if !plainWord.MatchString(word) {
			word = o.GetNode().GetId()
		}
		words = append(words, word)
	}
	return words, nil
}
