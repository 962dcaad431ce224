// Package clusterplan compares the cluster's file with a cluster, and has the command "swarm
// apply". New is pure: it finds the differences, and orders the calls that remove them. These are
// the calls of the single commands, so managers check roles and write audit records as usual.
//
// An apply can stop after any step. order.go says why nobody then has a right that neither the old
// state nor the file gives.
package clusterplan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/specrule"
	"warden/internal/clients/yamlfile"
)

// Options has what a plan depends on besides the cluster and the file.
type Options struct {
	Prune  bool             // remove the objects that the file lacks
	Caller *api.WhoAmIReply // nil stands for a manager's socket
	Now    time.Time        // decides which keys have expired
}

// A Plan has the differences between a cluster and a file.
type Plan struct {
	// Steps has the calls of an apply, in order. There can be differences without steps.
	Steps []Step

	options   Options
	file      *clusterfile.File
	old, goal *state // before and after the apply
	entries   []*entry
	notes     []string
	faults    []error
}

// An entry says how one object differs.
type entry struct {
	object
	sign    sign
	changes []settings.Change
	remarks []string
}

// A sign says what an apply does about an entry.
type sign string

const (
	creates sign = "+"
	updates sign = "~"
	removes sign = "-"
	leaves  sign = "!" // the difference stays
)

// New returns the plan that takes the cluster to the file. It modifies neither. An error names a
// line of the file, and may be a ui.Several.
func New(cluster *clusterfile.Setup, file *clusterfile.File, options Options) (*Plan, error) {
	if id := file.Cluster.Id; id != "" && id != cluster.Cluster.Id {
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongCluster, file.Place(clusterfile.ClusterKey),
			"the file is for cluster %s, but this is cluster %s", warden.Clip(id), cluster.Cluster.Id),
			"check the connection with `wardenctl whoami`. "+
				"To use the file for this cluster, remove that line, or put this cluster's ID there")
	}
	p := &Plan{options: options, file: file, old: stateOf(cluster), goal: stateOf(cluster)}
	wanted := stateOf(&file.Setup)
	p.compareSettings()
	for _, name := range names(p.old.zones, wanted.zones) {
		p.compareZone(zoneNamed(name), p.old.zones[name], wanted.zones[name])
	}
	for _, name := range names(p.old.issuers, wanted.issuers) {
		p.compareIssuer(issuerNamed(name), p.old.issuers[name], wanted.issuers[name])
	}
	for _, name := range names(p.old.operators, wanted.operators) {
		p.compareOperator(operatorNamed(name), p.old.operators[name], wanted)
	}
	if len(p.faults) == 0 {
		p.order()
	}
	if len(p.faults) > 0 {
		return nil, ui.Join(p.faults...)
	}
	return p, nil
}

// Differs reports whether the cluster and the file differ in anything.
func (p *Plan) Differs() bool { return len(p.entries) > 0 }

// add records a difference. It ignores an update that changes nothing.
func (p *Plan) add(s sign, o object, changes []settings.Change, remarks ...string) {
	if s != updates || len(changes) > 0 {
		p.entries = append(p.entries, &entry{o, s, changes, remarks})
	}
}

func (p *Plan) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

// refuse records a fault at the line of an object, or of one of its keys.
func (p *Plan) refuse(err error, o object, key ...string) {
	if len(p.faults) == yamlfile.FaultsMax {
		err = warden.Hint(warden.Errorf(warden.CodeOf(err), "", "there are more than %d errors", yamlfile.FaultsMax),
			"correct these to see the others")
	}
	if len(p.faults) <= yamlfile.FaultsMax {
		p.faults = append(p.faults, warden.Wrap(p.file.Place(o.path(key...)...), err))
	}
}

// NameStopped adds to the plan the services that a stricter rule keeps from starting tasks. No
// rule of a zone reads the parts of a spec that are hidden from auditors.
func (p *Plan) NameStopped(services []*api.Service) {
	wanted := stateOf(&p.file.Setup).zones
	for _, e := range where(p.entries, (*entry).changesRules) {
		old, next := p.old.zones[e.name], p.goal.zones[e.name]
		if e.sign == leaves {
			next = wanted[e.name]
		}
		var stopped []string
		for _, s := range services {
			name, t := s.GetSpec().GetName(), s.GetSpec().GetTask()
			forbids := func(z *api.Zone) bool { return specrule.ZoneForbids(warden.ApplyVersion, z, name, t) }
			if t.GetZone() == e.name && forbids(next) && !forbids(old) {
				stopped = append(stopped, name)
			}
		}
		if slices.Sort(stopped); len(stopped) > 0 {
			e.remarks = append(e.remarks, specrule.Stopped+strings.Join(stopped, ", "))
		}
	}
}

func (e *entry) changesRules() bool {
	return e.section == clusterfile.ZonesKey && len(e.changes) > 0 && (e.sign == updates || e.sign == leaves)
}
