package services

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/clients/specrule"
	"warden/internal/typed"
	"warden/taskspec"
)

// placementChange holds the flags that change where a service's tasks run.
type placementChange struct {
	preferences, affinities, antiAffinities listChange
	maxPerNode                              uint32
	genericAdd                              map[string]int64
	genericRemove                           []string
	strategy                                api.PlacementStrategy
}

// placementFlags names the placement flags. On update, the list flags end in "-add" or "-rm".
var placementFlags = []string{"placement-pref", "affinity", "anti-affinity", "replicas-max-per-node", "placement-strategy", "generic-resource"}

func (u *serviceChange) addPlacement(flags *pflag.FlagSet) {
	p := &u.placement
	for _, l := range []struct {
		list                   *listChange
		name, text, help, less string
	}{
		{&p.preferences, "placement-pref", "spread=LABEL",
			"spread tasks evenly over the values of a label or attribute of the nodes, such as spread=node.labels.rack or spread=node.id",
			"no longer spread tasks over the label"},
		{&p.affinities, "affinity", "KEY==VALUE",
			"run only on nodes that run a task of the service, or one with the label: service==db, service.labels.KEY==VALUE, " +
				"container.labels.KEY==VALUE", "remove the affinity"},
		{&p.antiAffinities, "anti-affinity", "KEY==VALUE", "do not run on nodes that run such a task", "remove the anti-affinity"},
	} {
		flags.Var(&opt.EachOf{Kind: l.text, Take: l.list.take(&l.list.add, l.name)}, u.adds(l.name), l.help+" (repeatable)")
		if !u.create {
			flags.Var(&opt.EachOf{Kind: l.text, Take: l.list.take(&l.list.remove, l.name)}, l.name+"-rm", l.less+" (repeatable)")
		}
	}
	p.genericAdd = map[string]int64{}
	addGeneric := func(text string) error { return taskspec.AddGeneric(p.genericAdd, typed.PlainCounts(text)) }
	flags.Var(&opt.EachOf{Kind: "KIND=N", Take: addGeneric}, u.adds("generic-resource"),
		"reserve things for each task that nodes have by \"warden run --generic-resource\", such as gpu=2 (repeatable)")
	if !u.create {
		flags.StringArrayVar(&p.genericRemove, "generic-resource-rm", nil, "reserve none of `KIND` (repeatable)")
	}
	flags.Uint32Var(&p.maxPerNode, "replicas-max-per-node", 0, "run at most `N` tasks on one node (0: not limited)")
	opt.Var(flags, &p.strategy, "placement-strategy", "spread|binpack|random",
		"which of the nodes that fit gets a task (default: that of the cluster)", opt.ParseStrategy)
}

// take returns a function that appends a flag's value to list, in canonical form.
func (listChange) take(list *[]string, flag string) func(string) error {
	return func(text string) error {
		if flag == "placement-pref" {
			key, ok := strings.CutPrefix(strings.TrimSpace(text), "spread=")
			if !ok {
				return errors.New("want spread=KEY, such as spread=node.labels.NAME or spread=node.id")
			}
			text = key
		} else if strings.Contains(text, "==") {
			text = warden.CutAffinity(text).String()
		}
		*list = append(*list, text)
		return nil
	}
}

// places returns a flag that changes where tasks run; "" where none was given.
func (u *serviceChange) places() string {
	for _, f := range placementFlags {
		if flag := u.firstGiven(f, f+"-add", f+"-rm"); flag != "" {
			return flag
		}
	}
	return ""
}

// place applies the placement flags to spec, and returns the entries to remove that it did not
// find.
func (u *serviceChange) place(spec *api.ServiceSpec) (missing []string) {
	if u.places() == "" {
		return nil
	}
	c, p := &u.placement, cmp.Or(spec.GetPlacement(), &api.Placement{})
	r := cmp.Or(spec.Task.Resources, &api.Resources{})
	missing = relabel(&r.Generic, "generic resource", c.genericRemove, c.genericAdd)
	if len(r.Generic) > 0 {
		spec.Task.Resources = r
	}
	set(u, "replicas-max-per-node", &p.ReplicasMaxPerNode, c.maxPerNode)
	set(u, "placement-strategy", &p.Strategy, c.strategy)
	missing = append(missing, c.preferences.change(&p.Spreads, "placement preference")...)
	missing = append(missing, c.affinities.change(&p.Affinities, "affinity")...)
	missing = append(missing, c.antiAffinities.change(&p.AntiAffinities, "anti-affinity")...)
	if spec.Placement = p; proto.Size(p) == 0 {
		spec.Placement = nil
	}
	return missing
}

// strangers warns if an affinity names a service that does not exist. The name may be a typo, but
// the service may also be created later.
func (u *serviceChange) strangers(c *cli.Run, ctx context.Context, d *cli.Daemon, name string) {
	for _, other := range specrule.NamedServices(slices.Concat(u.placement.affinities.add, u.placement.antiAffinities.add)) {
		if other != name {
			if _, err := d.Service(ctx, other, false); cli.Code(err) == warden.CodeNotFound {
				c.Warn("%s", specrule.StrangerWarning(other, name))
			}
		}
	}
}
