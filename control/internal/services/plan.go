package services

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/networks"
	"warden/control/internal/secrets"
	"warden/store"
)

// Bounds of CheckPlan.
const (
	planStepsMax = 4096
	// adminStepsMax lets an admin's plan change each zone and each operator in three steps.
	adminStepsMax = planStepsMax + 3*(warden.ZonesMax+warden.OperatorsMax)
	// bytes of all secrets and configs whose values a plan leaves out
	planValuesMax = 64 << 20
	planFor       = 30 * time.Second // how long one call may take, once it has its turn
	// planTextsMax bounds the bytes of all findings, so that the reply fits into a message. Beyond
	// it, a refused step has no findings. Warnings get only the first half.
	planTextsMax = warden.MessageMax / 2
)

// CheckPlan makes the calls of a plan on a private copy of the state. The calls run the same code
// as real ones, so they tell the caller what real ones would tell, and no more.
func CheckPlan(ctx context.Context, s *core.Call, r *api.CheckPlanRequest) (*api.CheckPlanReply, error) {
	const op = "checking the plan"
	values := uint64(0)
	for _, step := range r.Steps {
		defer core.Wipe(step.GetCreateSecret())
		defer core.Wipe(step.GetRotateSecret())
		values += uint64(step.GetSizeBytes())
	}
	stepsMax := adminStepsMax
	if s.Limited() {
		stepsMax = planStepsMax
	}
	switch {
	case len(r.Steps) > stepsMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d steps; the limit is %d", len(r.Steps), stepsMax)
	case values > planValuesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "its secrets and configs have %d bytes; the limit is %d", values, planValuesMax)
	}
	done, err := s.Turn(ctx, op, &s.Limits.Plans)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, planFor)
	defer cancel()
	if err := s.CatchUp(ctx); err != nil {
		return nil, warden.Wrap(op, err)
	}
	p := &rehearsal{real: s, state: s.Seen().Trial(), work: searchWorkMax, texts: planTextsMax}
	reply := &api.CheckPlanReply{}
	for _, step := range r.Steps {
		if ctx.Err() != nil {
			err := warden.Errorf(warden.CodeTimeout, op, "time ran out after %d of %d steps", len(reply.Verdicts), len(r.Steps))
			return nil, warden.Hint(err, "repeat the command when the manager is less busy. A check may take "+
				planFor.String()+" at most. It changes nothing")
		}
		reply.Verdicts = append(reply.Verdicts, p.judge(ctx, step))
	}
	return reply, nil
}

// rehearsal is the state of one call of CheckPlan.
type rehearsal struct {
	real  *core.Call
	state *store.Trial // after the steps so far
	work  int          // what is left of searchWorkMax
	texts int          // what is left of planTextsMax
}

// outcome is what a step would do.
type outcome struct {
	state    *store.Trial // after the step
	id       string
	warnings []string
	err      error
}

// judge returns the verdict on a step, and adds the step's effect to the state.
func (p *rehearsal) judge(ctx context.Context, step *api.PlanStep) *api.StepVerdict {
	verdict := &api.StepVerdict{}
	o := p.try(ctx, step, nil)
	if o.err != nil {
		verdict.Effect = api.StepEffect_STEP_EFFECT_REFUSED
		o = p.search(ctx, step, o, func(err error, at part) {
			p.audit(step, err)
			p.add(verdict, &api.StepFinding{Code: string(warden.CodeOf(err)), Text: err.Error(),
				Hint: warden.HintOf(err), Field: at.field, Index: uint32(at.index)})
		})
	} else {
		verdict.Effect = p.effect(o)
	}
	if o.err == nil {
		p.state = o.state
		for _, text := range o.warnings {
			p.add(verdict, &api.StepFinding{Text: text})
		}
	}
	return verdict
}

func (p *rehearsal) add(to *api.StepVerdict, f *api.StepFinding) {
	const framing = 32
	if f.Code == "" && p.texts < planTextsMax/2 {
		return
	}
	if p.texts -= len(f.Code) + len(f.Text) + len(f.Hint) + len(f.Field) + framing; p.texts >= 0 {
		to.Findings = append(to.Findings, f)
	}
}

// effect compares the state after an accepted step with the state before it.
func (p *rehearsal) effect(o outcome) api.StepEffect {
	if o.state == p.state {
		return api.StepEffect_STEP_EFFECT_NONE
	}
	before, after := p.real.OnTrial(p.state, nil).Seen(), p.real.OnTrial(o.state, nil).Seen()
	resolved := func(v *store.View) *api.TaskSpec {
		return api.Resolve(v.Service(o.id).Spec.Task, func(id string) uint64 { return v.File(id).GetCurrentVersion() })
	}
	if before.Service(o.id) != nil && after.Service(o.id) != nil && api.Changed(resolved(after), resolved(before)) {
		return api.StepEffect_STEP_EFFECT_REPLACES_TASKS
	}
	return api.StepEffect_STEP_EFFECT_CHANGES
}

// callOf returns the method and the request of a step's call, or nil for an unknown step. The field
// of a step has the name of its call.
func callOf(step *api.PlanStep) (method string, request proto.Message) {
	m := step.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().Get(0))
	if field == nil {
		return "", nil
	}
	name := field.JSONName()
	return "/" + api.Control_ServiceDesc.ServiceName + "/" + strings.ToUpper(name[:1]) + name[1:], m.Get(field).Message().Interface()
}

// try makes the call of a step, and leaves the rehearsal's state as it is. If the search has left
// parts out of the step, the parameter whole is the original task spec. Otherwise it is nil.
func (p *rehearsal) try(ctx context.Context, step *api.PlanStep, whole *api.TaskSpec) outcome {
	method, _ := callOf(step)
	s := p.real.OnTrial(p.state, core.Rules()[method])
	s.WholeTask = whole
	// value returns the value to use for a secret or config.
	value := func(given []byte, generate *api.SecretRecipe) []byte {
		if len(given) > 0 || generate != nil {
			return given
		}
		return bytes.Repeat([]byte{'x'}, int(step.GetSizeBytes()))
	}
	var reply *api.ChangeReply
	var err error
	create, rotate := cmp.Or(step.GetCreateSecret(), step.GetCreateConfig()), cmp.Or(step.GetRotateSecret(), step.GetRotateConfig())
	switch {
	case step.GetCreateNetwork() != nil:
		reply, err = networks.CreateNetwork(ctx, s, step.GetCreateNetwork())
	case create != nil:
		create = api.Shallow(create)
		create.Data = value(create.Data, create.Generate)
		reply, err = secrets.CreateSecret(ctx, s, create)
	case rotate != nil:
		_, err = secrets.RotateSecret(ctx, s,
			&api.RotateSecretRequest{Reference: rotate.Reference, Data: value(rotate.Data, rotate.Generate), Generate: rotate.Generate,
				Revoked: rotate.Revoked, NotConfidential: rotate.NotConfidential})
	case step.GetCreateService() != nil:
		reply, err = CreateService(ctx, s, step.GetCreateService())
	case step.GetUpdateService() != nil:
		reply, err = UpdateService(ctx, s, step.GetUpdateService())
	case step.GetRemoveService() != nil:
		reply, err = RemoveService(ctx, s, step.GetRemoveService())
	default:
		reply, err = tryAsAdmin(ctx, s, step)
	}
	return outcome{state: s.Trial, id: reply.GetId(), warnings: reply.GetWarnings(), err: err}
}

// audit records a refusal that reveals something about rights or hidden zones, as the real call
// would. An operator therefore cannot use a plan to probe them without leaving a record.
func (p *rehearsal) audit(step *api.PlanStep, err error) {
	s := p.real
	method, req := callOf(step)
	if req == nil {
		return
	}
	action, kind := s.Rule.Action, core.KindOf(core.Rules()[method])
	_, ruled := errors.AsType[core.Ruling](err)
	switch code := warden.CodeOf(err); {
	case !s.Limited() && code != warden.CodeDenied:
		// Quotas and the rules for protected services bind admins too, and have these codes.
		if ruled && (code == warden.CodeTooLarge || code == warden.CodeInUse) {
			s.Refused(action, err, s.Named(kind, req))
		}
	case code == warden.CodeDenied, code == warden.CodeExists, ruled:
		s.Refused(action, err, s.Named(kind, req))
	case code == warden.CodeNotFound:
		if objects := s.Hidden(lookup.ReferencesOf(kind, req)); len(objects) > 0 {
			s.Refused(action, err, objects...)
		}
	}
}
