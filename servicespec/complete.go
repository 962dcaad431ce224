// Package servicespec fills in the defaults of a service's spec.
//
// Every client calls [Complete] before it creates or updates a service, so that the same request
// gives the same service whichever client sends it. Complete needs no manager, so its result can be
// signed. A manager that accepts a completed spec stores it unchanged, except that the manager adds
// the IDs of the secrets, configs and networks that the spec names. If a secret or config is a
// template, the manager also marks its reference, and copies the service's labels for it.
//
// Managers call only [Normalize], which is the last step of Complete. They must not apply the other
// defaults, because older clients rely on the meaning of an absent field: a spec without a
// confinement is strict, and an image without a network uses the Docker Engine's default bridge.
//
// The package does not validate specs. An invalid value stays as it is, and package control refuses
// it.
package servicespec

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Options holds everything that Complete needs besides the spec.
type Options struct {
	// Guarded says that the spec will be signed for a guarded zone. The same request must then give
	// the same bytes in every release, whatever the managers say. Such a spec never gets a default
	// that release 0.3 lacks, so EarlyPeers has no effect. Nodes is not asked.
	Guarded bool

	// Current is the spec that an update replaces. It is nil for a new service.
	Current *api.ServiceSpec

	// Images finds the digest of the image. If Images is nil, the image stays as it is.
	Images ImageResolver

	// Nodes lets a new service fall back to the Docker Engine's default bridge if no node of its
	// zone can give tasks a network of their own. It also lets an update move a service off a
	// bridge that no node has. If Nodes is nil, neither happens. A caller that does not trust the
	// managers must leave it nil, because the bridge does not isolate tasks.
	Nodes NodeLister

	// NamesMayBeIDs says that the name of a secret or config may really be an ID or a prefix of
	// one, as on the command line. The default target is the real name, so Complete then leaves
	// missing targets to the manager.
	NamesMayBeIDs bool

	// EarlyPeers sets api.ServiceSpec.EarlyPeers in a new service. Clients set it for specs that
	// were written for Swarm, whose programs rely on it.
	EarlyPeers bool
}

// An ImageResolver finds the digest and the platforms of an image. If the registry cannot tell, the
// reply has the unchanged image and a warning. An [api.ControlServer] is an ImageResolver.
type ImageResolver interface {
	ResolveImage(context.Context, *api.ResolveImageRequest) (*api.ResolveImageReply, error)
}

// A NodeLister yields the nodes of a zone.
type NodeLister interface {
	NodesOf(ctx context.Context, zone string) iter.Seq2[*api.Node, error]
}

// Classes of the warnings that Complete returns.
const (
	WarnEngineBridge = "engine-bridge" // The tasks get no network of their own.
	WarnNoDigest     = "no-digest"     // The image is not pinned to a digest.
	WarnPlainBraces  = "plain-braces"  // Text that looks like a placeholder is not replaced.
	WarnVarRun       = "var-run"       // With most images, a mount below /var/run stops the tasks.
	WarnOneChannel   = "one-channel"   // A share asks for more connections than it gets.
	WarnSchedule     = "schedule"      // The schedule may not mean what its author intends.
	WarnIdleReload   = "idle-reload"   // Nothing makes the reload command run.
)

// Complete returns a copy of spec with all defaults filled in, and warnings for the user.
//
// A new service that runs an image gets ordinary confinement and a network of its own. A new
// service that runs a program of the host stays strict, and shares the node's network unless it
// publishes ports or joins networks. The image is pinned to its digest. The number of replicas has
// no default here, because zero is a valid number. A new service records the newest edition, which
// selects the defaults that nodes apply. TaskSpec.Templates is set if the spec has placeholders
// that need it.
//
// An update that leaves out the zone, the confinement or the edition keeps that of the current
// spec. A service without a network setting gets one only if the update needs it, or if no node can
// provide an engine's bridge. Plain text in braces does not become a placeholder. Except for a
// missing bridge, defaults alone therefore never replace the tasks of an older service.
//
// Complete is deterministic and idempotent as long as opt.Images and opt.Nodes give the same
// answers. It does no I/O of its own. Errors: CodeInvalid if the spec has no task, and the errors
// of opt.Images.
func Complete(ctx context.Context, spec *api.ServiceSpec, opt Options) (*api.ServiceSpec, []warden.Reason, error) {
	if spec.GetTask() == nil {
		return nil, nil, warden.Errorf(warden.CodeInvalid, "completing the spec of a service", "the spec has no task")
	}
	if opt.Guarded {
		opt.EarlyPeers, opt.Nodes = false, nil
	}
	spec = api.Clone(spec)
	t, current := spec.Task, opt.Current.GetTask()
	t.Zone = cmp.Or(t.Zone, current.GetZone(), warden.DefaultZone)
	if t.Resources == nil && (current == nil || current.Resources != nil) {
		t.Resources = &api.Resources{}
	}
	completePolicies(spec, opt.Current)
	completeContainer(t, current)
	completeEdition(t, current)
	if opt.EarlyPeers && opt.Current == nil {
		spec.EarlyPeers = true
	}
	warnings := completeTemplates(t, opt)
	warnings = append(warnings, completeNetwork(ctx, spec, opt)...)
	warnings = append(warnings, completeSchedule(spec.Schedule, opt.Current.GetSchedule())...)
	more, err := pinImage(ctx, t, opt)
	if err != nil {
		return nil, nil, err
	}
	if !opt.NamesMayBeIDs {
		completeTargets(t.Secrets, api.Kind_KIND_SECRET)
		completeTargets(t.Configs, api.Kind_KIND_CONFIG)
	}
	Normalize(spec)
	if err := taskspec.CheckVarRun(t.Values(warden.ApplyVersion)); err != nil {
		more = append(more, warden.Reason{Class: WarnVarRun, Text: "nodes will probably reject the tasks: " + err.Error() + "; " + warden.HintOf(err)})
	}
	return spec, slices.Concat(warnings, more, channelWarnings(t), reloadWarnings(t)), nil
}

// reloadWarnings reports a reload command that never runs. That is no error, because Docker's API
// can remove the last secret that needs the command, but cannot remove the command itself.
func reloadWarnings(t *api.TaskSpec) []warden.Reason {
	runs := t.IdentityOnChange() == api.OnChange_ON_CHANGE_COMMAND || slices.ContainsFunc(t.Files(), (*api.SecretReference).RunsCommand)
	if runs || len(t.ReloadCommand) == 0 {
		return nil
	}
	return []warden.Reason{{Class: WarnIdleReload,
		Text: "the reload command never runs, because neither the identity nor a secret or config has on-change=command"}}
}

// channelWarnings names the shares whose options for several connections have no effect.
func channelWarnings(t *api.TaskSpec) (warnings []warden.Reason) {
	for _, m := range t.Values(0).Mounts {
		if share, err := m.Share(); err == nil && share.AsksForChannels() {
			warnings = append(warnings, warden.Reason{Class: WarnOneChannel, Text: "the share at " + warden.Clip(m.Target) +
				" gets one connection despite max_channels or multichannel, " +
				"because further ones could reach addresses that the zone does not allow"})
		}
	}
	return warnings
}

// completePolicies leaves out the mode and the update settings that equal their defaults, as stored
// specs and signed orders do. A setting that means the same as in the current spec keeps its
// spelling from there, so that an update without a change makes no new version.
func completePolicies(spec, current *api.ServiceSpec) {
	if spec.Mode == api.ServiceMode_SERVICE_MODE_REPLICATED {
		spec.Mode = api.ServiceMode_SERVICE_MODE_UNSPECIFIED
	}
	spec.Update, spec.Rollback = shortest(spec.Update), shortest(spec.Rollback)
	if current == nil {
		return
	}
	if spec.Mode.Word() == current.Mode.Word() {
		spec.Mode = current.Mode
	}
	if proto.Equal(spec.Update, shortest(current.Update)) {
		spec.Update = api.Clone(current.Update)
	}
	if proto.Equal(spec.Rollback, shortest(current.Rollback)) {
		spec.Rollback = api.Clone(current.Rollback)
	}
}

// DefaultPolicy returns the policy that applies to a service without an update or rollback policy.
func DefaultPolicy() *api.UpdatePolicy {
	return &api.UpdatePolicy{Parallelism: (*api.UpdatePolicy)(nil).AtOnce()}
}

// shortest returns a copy of p without its default values, or nil if p is the default policy.
func shortest(p *api.UpdatePolicy) *api.UpdatePolicy {
	if p == nil {
		return nil
	}
	p = api.Clone(p)
	if p.FailureAction == api.FailureAction_FAILURE_ACTION_PAUSE {
		p.FailureAction = api.FailureAction_FAILURE_ACTION_UNSPECIFIED
	}
	if p.Order == api.UpdateOrder_UPDATE_ORDER_STOP_FIRST {
		p.Order = api.UpdateOrder_UPDATE_ORDER_UNSPECIFIED
	}
	if proto.Equal(p, DefaultPolicy()) {
		return nil
	}
	return p
}

// completeEdition chooses the edition of the defaults if t names none. A new service gets the
// newest edition. An update keeps the edition of the current spec, even if that edition is 0.
// current is nil for a new service.
func completeEdition(t, current *api.TaskSpec) {
	edition := uint32(warden.FirstEdition)
	if current != nil {
		edition = current.Edition
	}
	t.Edition = cmp.Or(t.Edition, edition)
}

// completeContainer chooses the confinement if t has none. current is nil for a new service.
func completeContainer(t, current *api.TaskSpec) {
	confinement := current.GetContainer().GetConfinement()
	if current == nil && t.Image != warden.HostImage {
		confinement = api.Confinement_CONFINEMENT_ORDINARY
	}
	if t.Image == warden.HostImage && confinement == api.Confinement_CONFINEMENT_ORDINARY {
		return // Programs of the host are always strict.
	}
	if t.Container == nil && confinement != api.Confinement_CONFINEMENT_UNSPECIFIED {
		t.Container = &api.Container{}
	}
	if c := t.Container; c != nil {
		c.Confinement = cmp.Or(c.Confinement, confinement)
	}
}

// pinImage adds the digest to the image, so that all nodes run the same image even if its tag moves
// later. As in Docker, a registry that does not answer causes only a warning, because the nodes may
// already have the image.
func pinImage(ctx context.Context, t *api.TaskSpec, opt Options) (warnings []warden.Reason, err error) {
	if opt.Images != nil && !taskspec.IsPinned(t.Image) {
		reply, err := opt.Images.ResolveImage(ctx, &api.ResolveImageRequest{Image: t.Image, Zone: t.Zone})
		if err != nil {
			return nil, err
		}
		if why := reply.GetWarning(); why != "" {
			warnings = append(warnings, warden.Reason{Class: WarnNoDigest, Text: fmt.Sprintf(
				"could not record the digest of image %s: %s. Each node gets the image by its name, so nodes may run different versions of it", t.Image, why)})
		}
		t.Image = reply.GetImage()
		if len(reply.GetPlatforms()) > 0 {
			t.Platforms = api.Clone(&api.ImagePlatforms{Image: t.Image, Names: reply.GetPlatforms()})
		}
	}
	if known := opt.Current.GetTask().GetPlatforms(); !hasPlatforms(t) && known.GetImage() == t.Image {
		t.Platforms = api.Clone(known)
	}
	return warnings, nil
}

// completeTargets gives a default target to each reference that has a name and no target.
func completeTargets(refs []*api.SecretReference, kind api.Kind) {
	for _, r := range refs {
		if r.Target == "" && r.SecretName != "" {
			r.Target = DefaultTarget(kind, r.SecretName)
		}
	}
}
