package dockerapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/image"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/imageref"
)

// Nodes pull images when tasks need them. A client's pull only pins a tag to its present digest.
// The server remembers that pin for the caller, whose next containers then get that very image.
const (
	pulledFor     = 24 * time.Hour
	pulledNameMax = 1024 // bytes
	pulledMax     = 1024 // for one caller; beyond this number, the oldest pin is forgotten
)

// pulls holds the images that callers have pulled. The zero value is empty. Safe for concurrent
// use.
type pulls struct {
	mu       sync.Mutex        // guards byCaller
	byCaller map[string][]pull // The key is a caller's ID. The newest pull comes first.
}

type pull struct {
	name string // without the digest, unless the client has named one
	*api.ResolveImageReply
	at time.Time
}

func (p pull) expired() bool { return time.Since(p.at) > pulledFor }

// set replaces the caller's pull of a name. A nil reply only forgets that pull. set reports whether
// there was one.
func (p *pulls) set(caller, name string, reply *api.ResolveImageReply) (had bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byCaller == nil {
		p.byCaller = map[string][]pull{}
	}
	maps.DeleteFunc(p.byCaller, func(_ string, all []pull) bool { return len(all) == 0 || all[0].expired() })
	all := slices.DeleteFunc(p.byCaller[caller], func(old pull) bool {
		had = had || old.name == name && !old.expired()
		return old.name == name
	})
	if reply != nil {
		all = slices.Insert(all[:min(len(all), pulledMax-1)], 0, pull{name, reply, time.Now()})
	}
	p.byCaller[caller] = all
	return had
}

// list returns the caller's pulls, with the newest first.
func (p *pulls) list(caller string) []pull {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.byCaller[caller]), pull.expired)
}

func pullImage(r *request) error {
	name, tag := r.query("fromImage"), r.query("tag")
	switch {
	case name == "": // `docker import`
		return r.unsupported()
	case strings.Contains(tag, ":"):
		name = imageref.Repository(name) + "@" + tag
	case tag != "":
		name = imageref.Repository(name) + ":" + tag
	}
	name = dockerspec.FamiliarImage(name)
	if err := warden.CheckText("the name", name, pulledNameMax); err != nil {
		return dockerError(http.StatusBadRequest, "invalid reference format: %v", err)
	}
	reply, err := r.resolveImage(name)
	if err != nil {
		return err
	}
	r.server.pulls.set(r.ID, name, reply)
	// Libraries read the answer as a stream only if it is sent in chunks, and docker-py takes each
	// chunk for one message.
	send, err := r.stream("application/json")
	if err != nil {
		return err
	}
	say := func(status string) error {
		line, _ := json.Marshal(map[string]string{"status": status})
		return send(append(line, "\r\n"...))
	}
	return cmp.Or(say("Digest: "+imageref.Digest(reply.Image)), say("Status: Pinned "+name+". Nodes pull the image when a task needs it"))
}

// unpinImage forgets the caller's pull of a name, or its pulls of the image with an ID. It removes
// no image from a node. It answers 409 (in use) for any other image of the cluster, and 404 for an
// unknown image. Compose continues after both answers.
func unpinImage(r *request) error {
	name := dockerspec.FamiliarImage(r.id())
	if r.server.pulls.set(r.ID, name, nil) {
		return r.reply(http.StatusOK, []image.DeleteResponse{{Untagged: name}})
	}
	i, err := r.lookUpImage(r.id())
	if err != nil {
		return err
	}
	var forgotten []image.DeleteResponse
	for _, p := range r.server.pulls.list(r.ID) {
		// Removing one tag keeps the pulls of the image's other tags.
		if imageref.Digest(p.Image) == i.id && !slices.Contains(i.tags, name) && r.server.pulls.set(r.ID, p.name, nil) {
			forgotten = append(forgotten, image.DeleteResponse{Untagged: p.name})
		}
	}
	if len(forgotten) == 0 {
		return dockerError(http.StatusConflict, "conflict: unable to remove image %s: a node holds it, or a service or container uses it; "+
			"`wardenctl image prune --node NODE` removes the unused images of a node", warden.Clip(r.id()))
	}
	return r.reply(http.StatusOK, forgotten)
}

// pins returns the pinned images that the caller knows: first those that it has pulled, then those
// of the services that it can see. Newer ones come first.
func (r *request) pins() (pins []string, err error) {
	for _, p := range r.server.pulls.list(r.ID) {
		pins = append(pins, p.Image)
	}
	lines, err := r.all(api.Kind_KIND_SERVICE)
	created := func(line *api.Line) int64 { return line.GetObject().GetService().GetMeta().GetCreatedNs() }
	slices.SortFunc(lines, func(a, b *api.Line) int { return cmp.Compare(created(b), created(a)) })
	for _, line := range lines {
		if name := line.GetObject().GetService().GetSpec().GetTask().GetImage(); imageref.Digest(name) != "" {
			pins = append(pins, name)
		}
	}
	return pins, err
}

// pinOf returns the first of the pins that has this familiar name with its tag, or "".
func pinOf(pins []string, tagged string) string {
	for _, pin := range pins {
		if imageref.HasTag(pin) && dockerspec.FamiliarImage(imageref.Unpinned(pin)) == tagged {
			return pin
		}
	}
	return ""
}

// pulledFirst resolves a tag as the caller's pull has pinned it, and otherwise asks the registry.
type pulledFirst struct{ clusterOf }

func (c pulledFirst) ResolveImage(ctx context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	for _, p := range c.r.server.pulls.list(c.r.ID) {
		if r.Image != warden.HostImage && p.name == dockerspec.FamiliarImage(r.Image) {
			return &api.ResolveImageReply{Image: r.Image + "@" + imageref.Digest(p.Image), Platforms: p.Platforms}, nil
		}
	}
	return c.clusterOf.ResolveImage(ctx, r)
}
