package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"warden/api"
	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/access/oidcrule"
	"warden/internal/state/quota"
	"warden/policy"
	"warden/store"
	"warden/test/audittest"
)

var drawnClusters = flag.Int("clusters", 12, "the number of drawn clusters for TestLawsOfTheClustersFile")

const applyAll = "swarm apply --prune --yes -"

// Each drawn cluster's export is applied to that cluster, to a new one, and to the one drawn
// before. The drawn cluster then gets the earlier one's export, with a cut after every step.
func TestLawsOfTheClustersFile(t *testing.T) {
	moving, exports := newLockedSite(t), ""
	for seed := range *drawnClusters {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			drawn := newLockedSite(t, rapid.Custom(drawCommands).Example(seed)...)
			file, goal := drawn.export(), drawn.store.View()
			exports += file
			drawn.must("swarm apply --check -", drawn.must("swarm export", ""))
			if out := drawn.must(applyAll, file); drawn.store.View().Index() != goal.Index() {
				t.Errorf("an export has changed its own cluster:\n%s", out)
			}
			newLockedSite(t).moveTo(file, goal, 0)

			moving.t = t
			former, start := moving.export(), moving.store.View()
			drawn.moveTo(former, start, 1)
			moving.moveTo(file, goal, 0)
		})
	}
	for _, row := range slices.Concat(settings.Cluster, settings.Zone, settings.Issuer, settings.Operator) {
		if !row.Compared && !strings.Contains(exports, " "+row.Key+":") {
			t.Errorf("no drawn cluster has the setting %s", row.Key)
		}
	}
}

// moveTo applies the export of goal, and checks the rights after each step. Unless cut is 0, each
// apply is interrupted after so many steps, and is then repeated.
func (s site) moveTo(file string, goal *store.View, cut int32) {
	const repeatsMax = 50
	start, plan := s.store.View(), s.must("swarm apply --prune --dry-run -", file)
	defer s.lie.Store(nil)
	for range repeatsMax {
		ctx, interrupt := context.WithCancel(s.t.Context())
		defer interrupt()
		var steps atomic.Int32
		s.lie.Store(new(func(reply any) {
			if _, isStep := reply.(*api.ChangeReply); !isStep {
				return
			}
			now := s.store.View()
			for _, p := range powersIn(now) {
				if !p.within(now, start) && !p.within(now, goal) {
					s.t.Errorf("neither the old state nor the file grants %+v under the present rules", p)
				}
			}
			if steps.Add(1) == cut {
				interrupt()
			}
		}))
		if _, err := s.run(ctx, applyAll, file); ctx.Err() == nil {
			s.check(err)
			break
		}
	}
	if got := s.export(); got != file {
		s.t.Errorf("the export after the apply =\n%s\nwant\n%s", got, file)
	}
	if s.t.Failed() {
		s.t.Fatalf("the plan, with cuts after %d steps, was\n%s", cut, plan)
	}
}

// A power is one right that a binding, a subject or an operator's keys give.
type power struct {
	operator string
	way      string // a binding, a subject, or "" for the operator's own keys
	right    policy.Right
	zone     string
}

func waysOf(o *api.Operator) []string {
	return slices.Concat([]string{""}, o.GetOidcBindings(), o.GetSubjects())
}

func powersIn(v *store.View) (all []power) {
	for _, o := range v.Operators() {
		for _, g := range o.Grants {
			role, _ := policy.RoleNamed(g.Role)
			zones := g.Zones
			if !role.Zoned {
				zones = []string{""}
			}
			for _, way := range waysOf(o) {
				for _, zone := range zones {
					for _, right := range role.Rights {
						all = append(all, power{o.Name, way, right, zone})
					}
				}
			}
		}
	}
	return all
}

// within reports whether the state other grants the power too, with an issuer, a zone and quotas
// that allow at least as much as those of now.
func (p power) within(now, other *store.View) bool {
	o := other.OperatorByName(p.operator)
	if !policy.Holds(o.GetGrants(), p.right, p.zone) || !slices.Contains(waysOf(o), p.way) {
		return false
	}
	var changes []settings.Change
	if b, err := oidcrule.ParseBinding(p.way); err == nil {
		issuer := api.Shallow(now.Cluster().OIDCIssuer(b.Issuer))
		issuer.EmailProof = oidcrule.EmailProofOf(issuer)
		changes = settings.DiffIssuer(other.Cluster().OIDCIssuer(b.Issuer), issuer)
	}
	// An admin can change a zone's rules.
	if p.right == policy.Deploy && !policy.Holds(o.Grants, policy.Administer, "") {
		changes = append(changes, settings.DiffZone(rulesOf(other, p.zone), rulesOf(now, p.zone), nil, nil)...)
	}
	return !slices.ContainsFunc(changes, func(c settings.Change) bool { return c.Widens })
}

// rulesOf returns what binds the deployers of a zone, with the default quotas filled in. What the
// zone owns binds only other zones.
func rulesOf(v *store.View, zone string) *api.Zone {
	z := api.Shallow(v.Zone(zone))
	z.Owned, z.Quotas = nil, map[string]int64{}
	for r, name := range quota.Names {
		z.Quotas[name] = quota.Limit(v.Cluster(), v.Zone(zone), quota.Resource(r))
	}
	return z
}

func TestAnApplyIsAuditedAsTheSingleCommands(t *testing.T) {
	byHand, byFile := newLockedSite(t), newLockedSite(t)
	handLog := &audittest.Manager{Control: byHand.server, Store: byHand.store}
	fileLog := &audittest.Manager{Control: byFile.server, Store: byFile.store}
	commands := append(rapid.Custom(drawCommands).Example(0),
		"zone create brief", "zone rm brief", "oidc add brief --issuer https://brief.example.test", "oidc rm brief")
	for _, command := range commands {
		handLog.Records(t)
		fileLog.Records(t)
		before := byHand.export()
		if byHand.attempt(command); byHand.export() == before {
			continue
		}
		byFile.must(applyAll, byHand.export())
		// An export spells out the proof that managers have chosen.
		plain := strings.NewReplacer(" email-proof=optional", "").Replace
		if got, want := plain(fileLog.Records(t)), plain(handLog.Records(t)); got != want || want == "" {
			t.Errorf("the records of an apply =\n%s\nwant those of `%s`:\n%s", got, command, want)
		}
	}
}
