package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/internal/state/netrule"
	"warden/stack/compose"
	"warden/taskspec"
)

// Check returns the problems that the first deploy of a stack has in every cluster, and calls no
// manager. It takes the steps of NewPlan on a cluster without objects, and assumes that external
// objects and zones exist. ofFiles is as for NewPlan, and s may be nil.
func Check(ctx context.Context, s *compose.Stack, ofFiles []compose.Problem) []Problem {
	if s == nil {
		return Problems(ofFiles)
	}
	p := newPlanner(ctx, nil, s, ofFiles, Options{Resolve: ResolveNever})
	p.now, p.alone = &cluster{}, true
	files := declaredFiles(s)
	p.parseServices(files)
	p.planNetworks()
	// These steps fail only in calls to managers, and make none here.
	_, _ = p.planFiles(ctx, files, false), p.completeServices(ctx)
	p.linkServices()
	p.planRounds()
	p.order()
	p.checkAlone()
	p.checkClashes()
	return sorted(p.Problems)
}

// checkAlone applies the managers' stateless checks to each object.
func (p *planner) checkAlone() {
	for _, n := range p.networks {
		r := n.request
		p.checkRecord(n.origin, &n.Change, r.Labels)
		p.refuseIf(n.origin, "Options", warden.CheckLabels("options", r.Options))
		if r.Subnet != "" {
			_, err := netrule.Subnet(r.Subnet)
			p.refuseIf(n.origin, "IPAM", err)
		}
		if slices.Contains(netrule.Reserved, strings.ToLower(n.Name)) {
			p.report(n.origin, "Name", warden.CodeInvalid, "the name "+n.Name+" is reserved", "choose another name, or write `external: true`")
		}
	}
	known := map[key][]byte{} // the values as the managers see them
	for _, f := range p.files {
		r, secret := f.request, f.Kind == api.Kind_KIND_SECRET
		p.checkRecord(f.origin, &f.Change, r.Labels)
		if len(r.Data) == 0 { // The managers or a job will make the value.
			continue
		}
		err := specrule.CheckValue("", f.Kind, r.Data)
		if err == nil && r.TemplateDriver != "" {
			err = taskspec.Template{Text: r.Data, Secret: secret}.Check()
		}
		switch {
		case err != nil: // The services need not repeat this.
			p.refuseIf(f.origin, "", err)
		case secret:
			known[key{f.Kind, f.Name}] = specrule.Sealed(uint64(len(r.Data)))
		default:
			known[key{f.Kind, f.Name}] = r.Data
		}
	}
	values := func(kind api.Kind, ref *api.SecretReference) []byte { return known[key{kind, ref.SecretName}] }
	for _, s := range p.services {
		if !s.refusedBefore("") {
			p.refuseIf(&s.declared.Origin, "", specrule.Check(s.spec, values, time.Now()))
		}
		for _, text := range specrule.WriterWarnings(s.spec, nil) {
			p.report(&s.declared.Origin, "", "", text, "")
		}
	}
}

// checkRecord checks the name, the labels and the number of zones of a network, secret or config.
func (p *planner) checkRecord(at *compose.Origin, c *Change, labels map[string]string) {
	p.refuseIf(at, "Name", warden.CheckNameAnyCase(c.Noun(), c.Name))
	p.refuseIf(at, "Labels", warden.CheckLabels("labels", labels))
	if n := len(c.Zones); n > warden.ZonesMax {
		p.report(at, "", warden.CodeTooLarge, fmt.Sprintf("%d zones; the limit is %d", n, warden.ZonesMax), "")
	}
}

// refuseIf reports the error from one of the managers' rules. It does nothing if the error is nil.
func (p *planner) refuseIf(at *compose.Origin, field string, err error) {
	if err != nil {
		p.report(at, field, warden.CodeOf(err), err.Error(), advice(warden.HintOf(err)))
	}
}
