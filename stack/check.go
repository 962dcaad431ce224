package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/stack/compose"
)

// Bounds of one call of CheckPlan. A larger stack is checked in several calls, each of which has
// all networks, secrets and configs, and some of the services.
const (
	checkBytes     = warden.MessageMax * 3 / 4
	checkSteps     = 4096
	checkTemplates = warden.MessageMax / 4 // bytes of the templates that are sent along
	checkValues    = 32 << 20              // bytes of the values whose sizes are checked
)

// step is a step of the managers' check, with the function that handles its verdict.
type step struct {
	*api.PlanStep
	judged func(*api.StepVerdict)
}

// check has the managers try the whole plan, and reports what they find.
func (p *planner) check(ctx context.Context) error {
	shared, services := p.sharedSteps(), p.serviceSteps()
	sharedBytes := 0
	for _, s := range shared {
		sharedBytes += proto.Size(s.PlanStep)
	}
	for calls := 0; calls == 0 || len(services) > 0; calls++ {
		steps, bytes := slices.Clone(shared), sharedBytes
		for len(services) > 0 {
			bytes += proto.Size(services[0].PlanStep)
			if len(steps) > len(shared) && (bytes > checkBytes || len(steps) >= checkSteps) {
				break
			}
			steps, services = append(steps, services[0]), services[1:]
		}
		r := &api.CheckPlanRequest{}
		for _, s := range steps {
			r.Steps = append(r.Steps, s.PlanStep)
		}
		reply, err := p.client.CheckPlan(ctx, r)
		if err != nil {
			return err
		}
		if len(reply.Verdicts) != len(steps) {
			return warden.Errorf(warden.CodeInternal, "checking the stack", "the manager has judged %d of %d steps", len(reply.Verdicts), len(steps))
		}
		for i, s := range steps {
			if calls == 0 || i >= len(shared) {
				s.judged(reply.Verdicts[i])
			}
		}
		if calls == 0 && len(services) > 0 { // No call sees all the ports.
			p.checkPorts()
		}
	}
	return nil
}

// sharedSteps returns the steps that the services depend on. The steps contain the values of
// templates, but only the sizes of other secrets and configs.
func (p *planner) sharedSteps() (steps []step) {
	for _, c := range p.removals {
		if c.ID == "" { // Only the charter has the service.
			continue
		}
		steps = append(steps, step{&api.PlanStep{Of: &api.PlanStep_RemoveService{RemoveService: &api.ReferenceRequest{Reference: c.ID}}}, func(v *api.StepVerdict) {
			for _, f := range findings(v) {
				p.report(nil, "", warden.Code(f.Code), "pruning service "+c.Name+": "+reason(f), advice(f.Hint))
			}
		}})
	}
	for _, n := range p.networks {
		if n.Action == Create {
			steps = append(steps, step{&api.PlanStep{Of: &api.PlanStep_CreateNetwork{CreateNetwork: n.request}}, func(v *api.StepVerdict) {
				p.usable[key{n.Kind, n.Name}] = v.Effect != api.StepEffect_STEP_EFFECT_REFUSED
				for _, f := range findings(v) {
					p.report(n.origin, "", warden.Code(f.Code), reason(f), advice(f.Hint))
				}
			}})
		}
	}
	steps = append(steps, p.standInSteps()...)
	templates, values := checkTemplates, checkValues
	for _, c := range p.files {
		if c.Action != Create && !c.rotates {
			continue
		}
		r, s := api.Shallow(c.request), &api.PlanStep{SizeBytes: 1}
		if r.AwaitsJob { // See standInSteps.
			r.AwaitsJob, r.Generate = false, &api.SecretRecipe{}
		}
		switch size := len(r.Data); {
		case r.TemplateDriver != "" && size <= templates:
			templates -= size
		case size <= values:
			r.Data, s.SizeBytes, values = nil, uint32(size), values-size
		default:
			r.Data = nil
		}
		rotation := &api.RotateSecretRequest{Reference: c.ID, Data: r.Data, Generate: r.Generate, GuardedVersion: r.GuardedVersion, KnowsMakers: true}
		switch secret := c.Kind == api.Kind_KIND_SECRET; {
		case c.rotates && secret:
			s.Of = &api.PlanStep_RotateSecret{RotateSecret: rotation}
		case c.rotates:
			s.Of = &api.PlanStep_RotateConfig{RotateConfig: rotation}
		case secret:
			s.Of = &api.PlanStep_CreateSecret{CreateSecret: r}
		default:
			s.Of = &api.PlanStep_CreateConfig{CreateConfig: r}
		}
		steps = append(steps, step{s, func(v *api.StepVerdict) {
			p.usable[key{c.Kind, c.Name}] = c.rotates || v.Effect != api.StepEffect_STEP_EFFECT_REFUSED
			for _, f := range findings(v) {
				p.report(c.origin, "", warden.Code(f.Code), reason(f), advice(f.Hint))
			}
		}})
	}
	return steps
}

// serviceSteps returns a step for each service, even for an unchanged one: its warnings still hold.
func (p *planner) serviceSteps() (steps []step) {
	for _, s := range p.services {
		if n := proto.Size(s.spec); n > warden.CommandBytes {
			p.report(&s.declared.Origin, "", warden.CodeTooLarge, fmt.Sprintf("the service's spec has %d bytes, which is more than the managers store", n),
				"put large values into the image, or into secrets or configs")
			continue
		}
		call := &api.PlanStep{Of: &api.PlanStep_CreateService{CreateService: &api.CreateServiceRequest{Spec: s.spec}}}
		if s.stored != nil {
			if s.stored.Spec.Mode.Word() != s.spec.Mode.Word() { // This has been reported.
				continue
			}
			call.Of = &api.PlanStep_UpdateService{UpdateService: &api.UpdateServiceRequest{Reference: s.ID, Version: s.stored.Meta.GetVersion(), Spec: s.spec}}
		}
		steps = append(steps, step{call, func(v *api.StepVerdict) { p.judgeService(s, v) }})
	}
	return steps
}

func (p *planner) judgeService(s *serviceChange, v *api.StepVerdict) {
	for _, f := range findings(v) {
		field, uses := s.dockerField(f)
		if uses != (key{}) && !p.usable[uses] && p.failed() {
			continue
		}
		if f.Code != "" && s.lacksSecrets(p.usable) && field == compose.MakesField && p.failed() {
			continue
		}
		if f.Code == "" {
			s.warned = append(s.warned, f.Text)
		} else if s.refusedBefore(field) && (field != "" || f.Code == string(warden.CodeInvalid) || f.Code == string(warden.CodeTooLarge)) {
			continue
		}
		p.report(&s.declared.Origin, field, warden.Code(f.Code), reason(f), advice(f.Hint))
	}
	if s.stored == nil || v.Effect == api.StepEffect_STEP_EFFECT_REFUSED {
		return
	}
	s.Action, s.writes, s.ReplacesTasks = Update, true, v.Effect == api.StepEffect_STEP_EFFECT_REPLACES_TASKS && !s.spec.HasRounds()
	if v.Effect == api.StepEffect_STEP_EFFECT_NONE {
		s.Action, s.writes, s.Fields = Keep, false, nil
	}
}

// refusedBefore reports whether package dockerspec has refused the field or a part of it. The
// managers would only repeat that refusal in other words.
func (s *serviceChange) refusedBefore(field string) bool {
	return slices.ContainsFunc(s.found, func(f dockerspec.Finding) bool { return f.Refusal && strings.HasPrefix(f.Field, field) })
}

// findings returns the findings of a verdict. A refused step always has a refusal among them.
func findings(v *api.StepVerdict) []*api.StepFinding {
	if v.Effect != api.StepEffect_STEP_EFFECT_REFUSED || slices.ContainsFunc(v.Findings, func(f *api.StepFinding) bool { return f.Code != "" }) {
		return v.Findings
	}
	return []*api.StepFinding{{Code: string(warden.CodeInvalid), Text: "the managers refuse this object, but their answer was too long to include the reason", Hint: "correct the other problems first"}}
}

// checkPorts refuses a port that two of the stack's services publish in the same zone.
func (p *planner) checkPorts() {
	type publisher struct {
		name string
		mode api.PublishMode
	}
	taken := map[[2]string]publisher{}
	for _, s := range p.services {
		for i, port := range s.spec.Ports {
			for _, zone := range append([]string{s.spec.Task.Zone}, port.Zones...) {
				at := [2]string{portName(port), zone}
				other, exists := taken[at]
				if !exists {
					taken[at] = publisher{s.Name, port.Mode}
				} else if port.Published != 0 && other.name != s.Name && (port.Mode != api.PublishMode_PUBLISH_HOST || other.mode != port.Mode) {
					field, _ := s.dockerField(&api.StepFinding{Field: "ports", Index: uint32(i)})
					p.report(&s.declared.Origin, field, warden.CodeInUse, fmt.Sprintf("port %s is taken in zone %s: service %s publishes it", at[0], zone, other.name),
						"choose another port, or publish only the target port: then the cluster chooses a free one")
				}
			}
		}
	}
}
