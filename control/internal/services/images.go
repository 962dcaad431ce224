package services

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/internal/imageref"
	"warden/policy"
	"warden/store"
	"warden/taskspec"
)

// Limits on the registry requests that a manager makes for callers.
const (
	resolveFor = 5 * time.Second
	silentFor  = time.Minute // how long an unresponsive registry is skipped
)

// ResolveImage finds the digest that an image's tag currently points to. Because the caller chooses
// the registry, the manager contacts only registries whose images the service's zone allows, and
// returns only the digest or the reason why there is none. Other problems with the image or the
// zone are reported when the service is stored.
func ResolveImage(ctx context.Context, s *core.Call, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	reply := &api.ResolveImageReply{Image: r.Image}
	if taskspec.IsPinned(r.Image) {
		return reply, nil
	}
	if taskspec.Registry(r.Image) == "" {
		reply.Warning = "it is not an image of a registry"
		return reply, nil
	}
	if err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	v := s.Seen()
	name, err := s.ZoneFor(policy.Deploy, r.Zone)
	if name = cmp.Or(name, warden.DefaultZone); err == nil {
		err = core.Denied(v.AsOf(time.Now().UnixNano()).AuthorisePull(s.Actor, r.Image, name))
	}
	if err != nil {
		return nil, warden.Wrap("looking up image "+warden.Clip(r.Image), err)
	}
	zone := v.Zone(name)
	// The request names no service, and an admin may be asking for a protected one.
	allowed := func(p *api.ProtectedService) bool {
		return !s.Limited() && zone.TaskPolicy.For(p.Name).Values().MayAllow(r.Image)
	}
	if zone == nil || !zone.TaskPolicy.Values().MayAllow(r.Image) && !slices.ContainsFunc(zone.TaskPolicy.GetProtectedServices(), allowed) {
		return reply, nil
	}
	pinned, platforms, err := askRegistry(ctx, s, v, r.Image, zone.Name)
	log := s.Logger.With("subject", s.Actor.Kind+":"+s.Actor.Name, "via", s.Actor.Via, "image", r.Image)
	if err != nil {
		log.Info("could not find the digest of an image", "error", err)
		reply.Warning, reply.Missing = report.WithHint(err), errors.Is(err, imageref.ErrMissing)
		return reply, nil
	}
	log.Info("found the digest of an image", "pinned", pinned)
	reply.Image, reply.Platforms = pinned, platforms
	return reply, nil
}

// askRegistry returns the image with its digest, and its platforms if the registry names them.
func askRegistry(ctx context.Context, s *core.Call, v *store.View, ref, zone string) (pinned string, platforms []string, err error) {
	if s.Resolve == nil {
		return "", nil, warden.Errorf(warden.CodeUnsupported, "", "this manager asks no registries")
	}
	registry := taskspec.Registry(ref)
	// A caller can cause a timeout with a short deadline, and must not silence a registry for
	// others.
	asked := s.Who() + " " + registry
	if ago, is := core.Kept[silent](s).since(asked, time.Now()); is {
		return "", nil, noAnswer("registry %s did not answer %s ago; it is asked again in %s",
			registry, ago.Round(time.Second), (silentFor - ago).Round(time.Second))
	}
	ctx, cancel := context.WithTimeout(ctx, resolveFor)
	defer cancel()
	done, err := s.MayAsk(ctx)
	if err != nil {
		return "", nil, err
	}
	defer done()
	// The zone's nodes also get a login without zones.
	login, err := secrets.LoginFor(v.Whole(), registry, zone)
	if err != nil {
		return "", nil, err
	}
	defer login.Password.Wipe()
	pinned, platforms, err = s.Resolve(ctx, ref, login)
	if err != nil && ctx.Err() != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			core.Kept[silent](s).add(asked, time.Now())
		}
		return "", nil, noAnswer("registry %s did not answer within %s", registry, resolveFor)
	}
	return pinned, platforms, err
}

func noAnswer(format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeTimeout, "", format, args...), "with --no-resolve-image, it is not asked")
}

// silent remembers for silentFor which registries did not answer a caller. If many services use an
// unreachable registry, only the first one waits for the timeout.
type silent struct {
	mu sync.Mutex
	at map[string]time.Time // guarded by mu
}

// since returns how long ago the registry failed to answer, and whether that was within silentFor.
func (s *silent) since(registry string, now time.Time) (ago time.Duration, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, is := s.at[registry]
	return now.Sub(at), is && now.Sub(at) < silentFor
}

func (s *silent) add(registry string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.at, func(_ string, at time.Time) bool { return now.Sub(at) >= silentFor })
	if s.at == nil {
		s.at = map[string]time.Time{}
	}
	s.at[registry] = now
}

// Images asks a node to list its images, or to remove those that NeededImages does not return.
func Images(ctx context.Context, s *core.Call, r *api.NodeImagesRequest) (*api.ImagesReply, error) {
	if err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	v := s.Seen()
	n, err := lookup.NodeOf(v, r.Reference)
	if err != nil {
		return nil, err
	}
	op, ask := "listing the images of node "+n.Hostname, &api.ImagesRequest{Prune: r.Prune}
	if err := core.CheckUpgraded(n); err != nil {
		return nil, err
	}
	if r.Prune {
		op, ask.Keep = "removing images of node "+n.Hostname, NeededImages(v, n)
		if err := s.Owns(v, n); err != nil {
			return nil, warden.Wrap(op, err)
		}
		// No command records a pruning, because it changes nothing in the state. The pruning does
		// not depend on its note, because a leader with a full disk can commit nothing.
		note := &api.AuditNote{Action: "prune images", Objects: []*api.AuditObject{lookup.DescribeStored(store.Wrap(n))}}
		if err := s.SendNote(ctx, note, true); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	reply, err := s.Cluster.NodeImages(ctx, n.Id, ask)
	return reply, warden.Wrap(op, err)
}

// NeededImages returns the images that the node may have to run again, each once: those of its
// tasks, and of its zone's services and their previous versions.
func NeededImages(v *store.View, n *api.Node) []string {
	needed := map[string]bool{}
	for _, sv := range v.Services() {
		if sv.Spec.Task.Zone == n.Zone {
			needed[sv.Spec.Task.Image], needed[sv.GetPrevious().GetSpec().GetTask().GetImage()] = true, true
		}
	}
	for _, t := range v.TasksByNode(n.Id) {
		if !t.Status.GetState().Ended() {
			needed[t.Spec.GetImage()] = true
		}
	}
	delete(needed, "")
	delete(needed, warden.HostImage)
	return slices.Sorted(maps.Keys(needed))
}
