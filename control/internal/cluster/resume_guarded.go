package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/report"
	"warden/control/internal/zones"
	"warden/guard"
	"warden/store"
)

// checkPushed refuses the end of the hold while a guarded zone needs a `zone push`. The zone's
// nodes would stop their newer tasks, and then reject the tasks of the backup, or start them with
// old secrets. For a dry run, and for the zones that the request exempts, it returns warnings.
func checkPushed(ctx context.Context, s *core.Call, v *store.View, absent []*api.Node, r *api.ResumeRequest) (warnings []string, _ error) {
	var refusals, commands []string
	for _, zone := range v.Zones() {
		if zone.Guard == nil {
			continue
		}
		c, err := s.Guards().Charter(v, zone.Name)
		if err != nil {
			return nil, err
		}
		var ready, away []*api.Node
		for _, n := range v.Nodes() {
			switch {
			case n.Zone != zone.Name:
			case slices.ContainsFunc(absent, func(a *api.Node) bool { return a.Id == n.Id }):
				away = append(away, n)
			default:
				ready = append(ready, n)
			}
		}
		push := "`wardenctl zone push " + zone.Name + "`"
		gap := firstGap(v, c, ready, statements(ctx, s, ready))
		text := fmt.Sprintf("the guarded zone %s needs a push, because %s", zone.Name, gap)
		switch {
		case gap == "" && len(away) > 0:
			warnings = append(warnings, fmt.Sprintf("the managers cannot ask some guarded nodes whether they have newer entries. "+
				"If the signers have not pushed since the restore, let one run %s before you approve these nodes: %s", push, report.Hosts(away)))
		case gap == "":
		case r.DryRun || slices.Contains(r.WithoutPush, zone.Name):
			warnings = append(warnings, text+": until a signer runs "+push+", its tasks may stop, or start with old secrets")
		default:
			refusals, commands = append(refusals, text), append(commands, push)
		}
	}
	if len(refusals) == 0 {
		return warnings, nil
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeConflict, "", "%s", strings.Join(refusals, "; ")),
		"let a signer with the newest guard folder run "+strings.Join(commands, " and ")+
			". If no signer can, --without-push ZONE resumes anyway, and the zone's tasks may stop, or start with old secrets")
}

// statements asks guarded nodes for their statements. The result is nil for a node that gives none.
// The sessions authenticate the nodes, so the signatures are not checked: a node may have a zone
// key that the backup does not know.
func statements(ctx context.Context, s *core.Call, nodes []*api.Node) []*api.NodeStatement {
	all, nonce := make([]*api.NodeStatement, len(nodes)), make([]byte, guard.NonceBytes)
	rand.Read(nonce)
	ctx, cancel := context.WithTimeout(ctx, zones.AttestFor)
	defer cancel()
	var asking errgroup.Group
	asking.SetLimit(zones.AttestsAtOnce)
	for i, n := range nodes {
		asking.Go(func() error { // ends with ctx
			if s.Attest == nil {
				return nil
			}
			signed, err := s.Attest(ctx, n.Id, &api.AttestRequest{Nonce: nonce})
			if said := (&api.NodeStatement{}); err == nil && proto.Unmarshal(signed.GetBody(), said) == nil {
				all[i] = said
			}
			return nil
		})
	}
	_ = asking.Wait() // always nil
	return all
}

// firstGap names one signed change that the managers lack, or returns "". said has the statements
// of the nodes, in the same order. Pure.
func firstGap(v *store.View, c *guard.Charter, nodes []*api.Node, said []*api.NodeStatement) string {
	runs := map[string]*guard.Order{} // the newest order that a task runs, by service
	for i, n := range nodes {
		switch report := said[i].GetReport(); {
		case said[i] == nil:
			return fmt.Sprintf("node %s did not say which entries it has", n.Hostname)
		case report.GetLength() > c.Length():
			return fmt.Sprintf("node %s has %d entries, and the managers have %d", n.Hostname, report.Length, c.Length())
		case c.PinAt(report.GetLength()) != guard.HashOf(report.GetPin()):
			return fmt.Sprintf("node %s has another entry %d than the managers", n.Hostname, report.GetLength())
		}
		for _, t := range said[i].Tasks {
			if o := c.Order(guard.HashOf(t.GetOrder().GetHash())); o != nil && c.Newer(o, runs[o.Service]) {
				runs[o.Service] = o
			}
		}
	}
	// The entries alone do not prove a push: each signing command uploads the missing entries, but
	// carries out only its own entry.
	for _, line := range c.Values() {
		kind := api.Kind_KIND_SECRET
		if line.Config {
			kind = api.Kind_KIND_CONFIG
		}
		f := v.FileByName(kind, line.Name)
		if line == c.Value(line.Config, line.Name, 0) && (f.GetCurrentVersion() != line.Version || guarded.Superseded(v, c, f)) {
			return fmt.Sprintf("the managers lack version %d of %s %s", line.Version, guard.Noun(line.Config), line.Name)
		}
	}
	for _, name := range c.Services() {
		service := v.ServiceByName(name)
		if service == nil {
			return "the managers lack service " + name
		}
		if has, err := c.MatchService(service.Spec); err != nil || c.Newer(runs[name], has) || guarded.Obsolete(v, c, service) {
			return "the managers have an outdated spec of service " + name
		}
	}
	return ""
}
