package state

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// ruleTemplateDriver allows only known template drivers. The driver never changes, because the
// references of services and tasks record whether there is one.
func ruleTemplateDriver(x *tx, old, next *api.Secret) error {
	switch driver := next.GetTemplateDriver(); {
	case x.version() < warden.ProgramsVersion:
		return nil
	case old == nil:
		return taskspec.CheckTemplateDriver(driver)
	case old.GetTemplateDriver() != driver:
		return invalid("the template driver never changes")
	}
	return nil
}

// checkTemplates checks the parts of a task's spec that managers fill in for placeholders. A node
// expands a secret or config only if the reference says so. The reference must therefore agree with
// the template driver.
func checkTemplates(x *tx, spec *api.TaskSpec) error {
	if x.version() < warden.ProgramsVersion {
		return nil
	}
	check := func(kind api.Kind, refs []*api.SecretReference) error {
		for _, r := range refs {
			file := as[*api.Secret](x.find(kind, r.GetSecretId()))
			if file != nil && r.GetTemplated() != (file.GetTemplateDriver() != "") {
				return invalid("the reference to %s %s does not match its template driver", Noun(kind), file.GetName())
			}
		}
		return nil
	}
	return cmp.Or(check(api.Kind_KIND_SECRET, spec.GetSecrets()), check(api.Kind_KIND_CONFIG, spec.GetConfigs()),
		warden.CheckLabels("labels of the service", spec.GetServiceLabels()))
}

// noteNodeFacts records the values of the node's placeholders in a task that is being placed. It
// refuses an older node, which would give a template to the task as it is.
func noteNodeFacts(x *tx, node *api.Node, t *api.Task) error {
	if x.version() < warden.ProgramsVersion || !t.GetSpec().Expands() {
		return nil
	}
	if node.GetDescription().GetApplyVersion() < warden.ProgramsVersion {
		return warden.Errorf(warden.CodeNoFit, "", "node %s cannot replace placeholders: its warden is older", node.GetHostname())
	}
	t.Node = node.Facts()
	return nil
}
