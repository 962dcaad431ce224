package core

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/access/callrule"
	"warden/store"
	"warden/store/storetest"
)

func TestRulesFitTheAuditLogAndTheVersions(t *testing.T) {
	for method, rule := range Rules() {
		if strings.HasPrefix(method, "/warden.v1.Control/") && rule.Action == "" {
			t.Errorf("%s has no action for the record of its refusal", method)
		}
		if rule.Since > warden.ApplyVersion {
			t.Errorf("%s needs apply version %d, which does not exist", method, rule.Since)
		}
	}
	for number, name := range callrule.Rule_Object_name {
		if kind := KindOf(&callrule.Rule{Object: callrule.Rule_Object(number)}); number != 0 && kind == api.Kind_KIND_UNSPECIFIED {
			t.Errorf("the object %s is no kind of record", name)
		}
	}
}

// The rule of every new call must set `since`, the first apply version that has the call. This
// holds even for a call that only reads, although `since` has no effect on such a call.
func TestANewCallStatesItsFirstVersion(t *testing.T) {
	// withoutMax is the number of older calls whose rule lacks `since`. Never raise it.
	const withoutMax = 50
	without := 0
	for method, rule := range Rules() {
		if strings.HasPrefix(method, "/warden.v1.Control/") && rule.Since == 0 {
			without++
		}
	}
	if without > withoutMax {
		t.Errorf("%d calls have no first version, want %d: add `since: %d` to the rule of the new call", without, withoutMax, warden.ApplyVersion)
	}
}

// CheckPlan makes each step with the rule of the call that has the step's name. A step of a stack
// needs no more than CheckPlan's own right. Any other step needs an admin, and
// TestAnAdminsPlanIsJudgedAsItsCalls holds that a deployer cannot try it.
func TestEachStepOfAPlanIsACall(t *testing.T) {
	fields := new(api.PlanStep).ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
	for i := range fields.Len() {
		name := fields.Get(i).JSONName()
		rule := RuleOf(strings.ToUpper(name[:1]) + name[1:])
		ofStack := rule.GetRight() == RuleOf("CheckPlan").Right && rule.Object != 0
		if !ofStack && rule.GetRight() != RuleOf("CreateZone").Right {
			t.Errorf("the step %s has the rule %v, want an admin's, or one with an object and the right of CheckPlan", name, rule)
		}
	}
}

// A handler that does not check the version itself is held back all the same.
func TestNoChangeBeforeItsFirstVersion(t *testing.T) {
	st := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())))
	s, err := New(Config{Store: st, Logger: slog.New(slog.DiscardHandler)}).
		decide(&api.Actor{Kind: "uid", Name: "0"}, api.Control_CreateZone_FullMethodName, nil)
	if err != nil {
		t.Fatal(err)
	}
	for since, want := range map[uint32]warden.Code{warden.ApplyVersion: "", warden.ApplyVersion + 1: warden.CodeUnsupported} {
		zone := storetest.Zone(fmt.Sprint("since", since))
		s.Rule, s.Request = &callrule.Rule{Since: since}, Request(warden.NewID())
		_, err := s.Commit(t.Context(), func(v *store.View) (Change, error) { return Create(v, "creating", zone.Name, zone) })
		if stored := st.View().Zone(zone.Name) != nil; warden.CodeOf(err) != want || stored != (want == "") {
			t.Errorf("Commit(since %d) = %v and stored the zone: %v, want [%s]", since, err, stored, want)
		}
	}
}
