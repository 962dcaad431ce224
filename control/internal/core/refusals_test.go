package core

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/callrule"
)

func TestRulesFitTheAuditLogAndTheVersions(t *testing.T) {
	for method, rule := range Rules {
		if strings.HasPrefix(method, "/warden.v1.Control/") && attemptAt(method).Action == "" {
			t.Errorf("%s has no action for the record of its refusal", method)
		}
		if rule.Since > warden.ApplyVersion {
			t.Errorf("%s needs apply version %d, which does not exist", method, rule.Since)
		}
	}
	for number, name := range callrule.Rule_Object_name {
		if kind := AttemptOf(&callrule.Rule{Object: callrule.Rule_Object(number)}).Kind; number != 0 && kind == api.Kind_KIND_UNSPECIFIED {
			t.Errorf("the object %s is no kind of record", name)
		}
	}
}
