package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/guard/deploy"
	"warden/internal/invisible"
	"warden/internal/namelist"
	"warden/servicespec"
	"warden/stack/compose"
)

// Options says how to deploy.
type Options struct {
	// Zone is the zone of new objects that name none.
	Zone string
	// OwnZone returns the zone to use if Zone is empty. It is called only if an object needs the
	// zone. If it is nil or returns "", objects get the default zone.
	OwnZone func(context.Context) (string, error)
	// Prune removes the stack's services that the files do not have.
	Prune   bool
	Resolve Resolve
	// Nodes is passed to servicespec.Complete, and may be nil.
	Nodes servicespec.NodeLister
	// Guarded is set for a stack in a guarded zone, and replaces Zone, OwnZone and Nodes. NewPlan
	// adds the stack's changes to this entry, which the caller signs before Plan.Apply.
	Guarded *deploy.Edit
	// AwaitServices and AwaitRound let Plan.Apply wait. The first is called before a job that makes
	// secrets gets its first round, with the services that the job may need. The second is called
	// with such a job before a service gets a secret that has no value yet, and returns once the
	// job owes no round. An error ends Apply. If a function is nil, Apply does not wait.
	AwaitServices func(ctx context.Context, job *Change, services []*Change) error
	AwaitRound    func(ctx context.Context, job *Change) error
	// AwaitDependencies is called with each Change.WaitsFor, and returns once the services are in
	// these states. An error ends Apply. If the function is nil, Apply does not wait.
	AwaitDependencies func(ctx context.Context, all []Dependency) error
}

// Plan holds the changes that make a stack match its files.
type Plan struct {
	// Problems is sorted by file and line. A plan with errors cannot be applied.
	Problems []Problem
	// Index is the raft index of the state that the plan is based on.
	Index uint64

	client   api.ControlClient
	opt      Options
	removals []*Change
	networks []*networkChange
	files    []*fileChange
	services []*serviceChange // sorted by wave
	gates    map[int]*gate    // by wave, for the waves in which a service changes

	mark    *api.DeployMark // nil if the deploy leaves no marks
	witness *serviceChange  // an unchanged service that gets the mark, or nil
}

// UndoesRotation reports whether the plan replaces the value of a secret that somebody has rotated
// by hand. A database may accept only that value.
func (p *Plan) UndoesRotation() bool {
	return slices.ContainsFunc(p.files, func(f *fileChange) bool { return f.undoes && f.Kind == api.Kind_KIND_SECRET })
}

// Changes returns an entry for each object of the stack, in the order in which Apply reports them.
func (p *Plan) Changes() []*Change {
	all := slices.Clone(p.removals)
	for _, n := range p.networks {
		all = append(all, &n.Change)
	}
	for _, f := range p.files {
		if f.wave == 0 {
			all = append(all, &f.Change)
		}
	}
	for _, s := range p.services {
		if g := p.gates[s.wave]; g != nil && g.first == s {
			all = append(all, g.changes()...)
		} else {
			all = append(all, &s.Change)
		}
	}
	return all
}

// planner holds what NewPlan knows while it works.
type planner struct {
	*Plan
	stack   *compose.Stack
	now     *cluster
	alone   bool // There is no cluster; see Check.
	ownZone func() (string, error)
	// me and operators are nil until byAnother and byTeam need them.
	me        *api.WhoAmIReply
	operators *api.ListReply
	// users holds the zones of the services that use a network, secret or config.
	users map[key][]string
	// usable holds the networks, secrets and configs that will exist. Each missing one has a
	// problem of its own, so the services that use it need no further message.
	usable map[key]bool

	mu sync.Mutex // guards Problems
}

func newPlanner(ctx context.Context, c api.ControlClient, s *compose.Stack, ofFiles []compose.Problem, opt Options) *planner {
	p := &planner{Plan: &Plan{client: c, opt: opt, Problems: Problems(ofFiles)}, stack: s, users: map[key][]string{}, usable: map[key]bool{}}
	p.ownZone = sync.OnceValues(func() (string, error) {
		if opt.Zone != "" || opt.OwnZone == nil {
			return opt.Zone, nil
		}
		return opt.OwnZone(ctx)
	})
	return p
}

// NewPlan plans the deploy of a stack, and changes nothing. ofFiles holds the problems that
// compose.Load has reported, and the plan's problems include them. NewPlan returns an error only if
// it cannot judge the stack, for example because no manager answers.
//
// To find out whether a secret has changed, NewPlan sends its value to the managers, who record the
// comparison in the audit log. For a guarded zone, NewPlan sends only ciphertexts.
func NewPlan(ctx context.Context, c api.ControlClient, s *compose.Stack, ofFiles []compose.Problem, opt Options) (*Plan, error) {
	guarded := opt.Guarded != nil
	if guarded {
		if err := checkSpecs(opt.Guarded); err != nil {
			return nil, err
		}
		opt.Zone = opt.Guarded.Charter().Zone()
	}
	p := newPlanner(ctx, c, s, ofFiles, opt)
	names := map[api.Kind][]string{}
	for _, v := range s.Services {
		names[api.Kind_KIND_SERVICE] = append(names[api.Kind_KIND_SERVICE], v.Spec.Name)
	}
	files := declaredFiles(s)
	for _, f := range files {
		names[f.Kind] = append(names[f.Kind], f.Name)
	}
	var err error
	if guarded {
		p.now = listed(opt.Guarded.Charter())
	} else if p.now, err = read(ctx, c, s.Name, names); err != nil {
		return nil, err
	}
	p.planRemovals(names[api.Kind_KIND_SERVICE])
	p.parseServices(files)
	p.refuseOtherZone(ctx)
	if !guarded { // The signers of a guarded zone decide what its stacks are.
		if err := p.checkAuthors(ctx); err != nil {
			return nil, err
		}
	}
	p.planNetworks()
	if err := p.checkIPv6(ctx); err != nil {
		return nil, err
	}
	// A file that could not be read has a stand-in value, which must not be compared with a secret.
	if err := p.planFiles(ctx, files, !guarded && Errors(Problems(ofFiles)) == 0); err != nil {
		return nil, err
	}
	if err := p.completeServices(ctx); err != nil {
		return nil, err
	}
	p.linkServices()
	if guarded {
		if !p.failed() {
			p.draft()
		}
		if p.failed() { // Some requests may still have plaintext, so no manager checks the plan.
			p.Problems = sorted(p.Problems)
			return p.Plan, nil
		}
		if err := p.meetManagers(ctx, names); err != nil {
			return nil, err
		}
	}
	p.Index = p.now.index
	p.planRounds()
	p.order()
	if err := p.check(ctx); err != nil {
		return nil, err
	}
	if err := p.warnOfStrangers(ctx); err != nil {
		return nil, err
	}
	if !guarded { // In a guarded zone, draft and meetManagers have taken these steps.
		p.planReruns()
		if err := p.retryJobs(ctx); err != nil {
			return nil, err
		}
	}
	p.followFiles()
	p.planGates()
	p.planMarks()
	p.Problems = sorted(p.Problems)
	return p.Plan, nil
}

// planRemovals prunes the stack's services that the files do not name, or warns of them. A
// service whose profile is off stays as it is.
func (p *planner) planRemovals(wanted []string) {
	if p.failed() { // The files may have more services than could be read.
		return
	}
	if p.opt.Prune && len(wanted) == 0 { // The usual cause is a truncated file.
		p.report(nil, "", warden.CodeInvalid, "the files have no services, so --prune would remove all services of the stack",
			"check the files. To delete the stack's services and secrets, run `wardenctl stack rm "+p.stack.Name+"`")
		return
	}
	wanted = slices.Sorted(slices.Values(slices.Concat(wanted, p.stack.Inactive)))
	var left []string
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		if _, found := slices.BinarySearch(wanted, name); found {
			continue
		}
		if p.opt.Prune {
			p.removals = append(p.removals, &Change{Action: Remove, Kind: api.Kind_KIND_SERVICE, Name: name, ID: p.now.records[key{api.Kind_KIND_SERVICE, name}].id})
		} else {
			left = append(left, name)
		}
	}
	if len(left) > 0 {
		p.report(nil, "", "", "the stack has services that the files do not name, and they keep running: "+some(left),
			"add them to the files, or delete them with --prune")
	}
}

// some lists the first few names.
func some(names []string) string { return namelist.Some(names, 5) }

// report adds a problem about a field of the object that was declared at the origin. field is a
// path in Docker's spec. The problem is a warning if code is empty, and concerns the whole stack if
// at is nil.
func (p *planner) report(at *compose.Origin, field string, code warden.Code, text, hint string) {
	problem := Problem{compose.Problem{Text: invisible.Explain(text), Hint: hint, Warning: code == ""}, code}
	if at != nil {
		problem.Position, problem.Key = at.Locate(field)
		if code == warden.CodeInvalid { // An invalid value may be a password in the wrong place.
			problem.Text = at.Conceal(field, text)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Problems = append(p.Problems, problem)
}

// refuse reports an error as a problem of an object.
func (p *planner) refuse(at *compose.Origin, field string, err error) {
	err = api.FromError(err)
	p.report(at, field, warden.CodeOf(err), err.Error(), warden.HintOf(err))
}

// found reports the findings of package dockerspec.
func (p *planner) found(at *compose.Origin, all dockerspec.Findings) {
	for _, f := range all {
		var code warden.Code
		if f.Refusal {
			code = warden.CodeInvalid
		}
		p.report(at, f.Field, code, f.Text, advice(f.Hint))
	}
}

// failed reports whether there is an error so far.
func (p *planner) failed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Errors(p.Problems) > 0
}

// claim returns the stack's existing object with a name, or a zero record if the name is free. If
// the object is not the stack's, claim reports that and returns false.
func (p *planner) claim(at *compose.Origin, k key) (record, bool) {
	r, exists := p.now.records[k]
	if !exists || r.stack() == p.stack.Name {
		return r, true
	}
	owner, kind := "no stack", noun(k.kind)
	if r.stack() != "" {
		owner = "stack " + r.stack()
	}
	hint := "to use it as it is, write `external: true` and `name: " + k.name + "`; otherwise choose another name"
	if k.kind == api.Kind_KIND_SERVICE {
		hint = fmt.Sprintf("choose another name, or move the service into this stack with `wardenctl service update --label-add %s=%s %s`", dockerspec.StackLabel, p.stack.Name, k.name)
	}
	p.report(at, "Name", warden.CodeExists, fmt.Sprintf("%s %s exists, and belongs to %s", kind, k.name, owner), hint)
	return r, false
}

// external checks that an object which the stack uses but does not own exists.
func (p *planner) external(at *compose.Origin, k key) {
	_, exists := p.now.records[k]
	zones := p.users[k]
	if p.usable[k] = p.usable[k] || exists; exists || len(zones) == 0 || p.alone {
		return
	}
	command := "wardenctl " + noun(k.kind) + " create --zone " + strings.Join(zones, " --zone ") + " " + k.name
	if k.kind != api.Kind_KIND_NETWORK {
		command += " FILE"
	}
	p.report(at, "", warden.CodeNotFound, fmt.Sprintf("the external %s %s does not exist", noun(k.kind), k.name), "create it first: `"+command+"`")
}

// zonesFor returns the zones of a new network, secret or config that names none: those of the
// services that use it. An unused object joins the stack's services if they share a zone.
func (p *planner) zonesFor(at *compose.Origin, k key) []string {
	if zones := p.users[k]; len(zones) > 0 {
		if len(zones) > 1 {
			p.report(at, "", "", fmt.Sprintf("%s %s is open to the zones %s, because services of each use it", noun(k.kind), k.name, strings.Join(zones, ", ")),
				"if that is intended, list them in its x-warden.zones")
		}
		return zones
	}
	if zones := p.Zones(); len(zones) == 1 {
		return zones
	}
	zone, err := p.ownZone()
	if err != nil && !p.failed() { // Otherwise the object's service may have been left out.
		p.refuse(at, "", err)
	}
	return []string{cmp.Or(zone, warden.DefaultZone)}
}
