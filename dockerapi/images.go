package dockerapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/image"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// Bounds of asking the nodes for their images.
const (
	imageCallsMax = 32 // at one time, for one request
	imageCallFor  = 5 * time.Second
	imageCallsFor = 20 * time.Second // for all nodes together
)

// clusterImage is an image that at least one node has.
type clusterImage struct {
	id            string
	tags, digests []string
	bytes         int64
	nodes         []*api.Node
}

// clusterImages asks the ready nodes that the caller can see for their images. It fails only if
// none answers. If some do not answer in time, missing is a sentence that names them.
func (r engineRequest) clusterImages() (all []*clusterImage, missing string, err error) {
	lines, err := r.all(api.Kind_KIND_NODE)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(r.ctx, imageCallsFor)
	defer cancel()
	var (
		calls    sync.WaitGroup
		slots    = make(chan struct{}, imageCallsMax)
		mu       sync.Mutex // guards the variables below
		images   = map[string]*clusterImage{}
		answered bool
		silent   []string
		failure  error
	)
	r.idle(func() {
		for _, line := range lines {
			if line.GetNode().GetLiveness() != api.Liveness_LIVENESS_READY {
				continue
			}
			slots <- struct{}{}
			calls.Go(func() {
				defer func() { <-slots }()
				ctx, cancel := context.WithTimeout(ctx, imageCallFor)
				defer cancel()
				n := line.GetObject().GetNode()
				reply, err := r.Control.Images(ctx, &api.NodeImagesRequest{Reference: n.GetId()})
				mu.Lock()
				defer mu.Unlock()
				// A node that runs only programs of its host has no images.
				if err = api.FromError(err); err == nil || warden.CodeOf(err) == warden.CodeUnsupported {
					answered = true
				} else {
					silent, failure = append(silent, dockerspec.NodeName(n.GetHostname())), cmp.Or(failure, err)
				}
				for _, found := range reply.GetImages() {
					id := oneWord(found.GetId())
					images[id] = cmp.Or(images[id], &clusterImage{id: id, tags: []string{}, digests: []string{}})
					images[id].add(n, found)
				}
			})
		}
		calls.Wait()
	})
	if !answered && failure != nil {
		return nil, "", failure
	}
	tags, err := r.pinnedTags()
	if err != nil {
		return nil, "", err
	}
	for _, i := range images {
		slices.Sort(i.digests)
		i.digests = slices.Compact(i.digests)
		for _, digest := range i.digests {
			i.tags = append(i.tags, tags[digest]...)
		}
		slices.Sort(i.tags)
		i.tags = slices.Compact(i.tags)
		slices.SortFunc(i.nodes, func(a, b *api.Node) int { return strings.Compare(a.GetHostname(), b.GetHostname()) })
	}
	if len(silent) > 0 {
		slices.Sort(silent)
		missing = fmt.Sprintf("%d of the nodes did not list their images: %s", len(silent), warden.Clip(strings.Join(silent, ", ")))
	}
	return slices.SortedFunc(maps.Values(images), func(a, b *clusterImage) int {
		return cmp.Or(slices.Compare(a.tags, b.tags), strings.Compare(a.id, b.id))
	}), missing, nil
}

// oneWord escapes a text from a node, so that it adds no line or column to a table.
func oneWord(text string) string { return blankEscapes.Replace(dockerspec.PlainText(text)) }

var blankEscapes = strings.NewReplacer("\n", `\n`, " ", `\x20`)

// pinnedTags returns the tags that services have pinned, by REPOSITORY@DIGEST. Nodes pull such an
// image by its digest, and do not know the tag.
func (r engineRequest) pinnedTags() (map[string][]string, error) {
	lines, err := r.all(api.Kind_KIND_SERVICE)
	tags := map[string][]string{}
	for _, line := range lines {
		pinned := clusterImage{}
		pinned.addName(line.GetObject().GetService().GetSpec().GetTask().GetImage())
		for _, digest := range pinned.digests {
			tags[digest] = append(tags[digest], pinned.tags...)
		}
	}
	return tags, err
}

// add notes that a node has the image.
func (i *clusterImage) add(n *api.Node, found *api.NodeImage) {
	i.nodes, i.bytes = append(i.nodes, n), max(i.bytes, found.GetSizeBytes())
	for _, name := range found.GetNames() {
		i.addName(name)
	}
}

// addName takes a name that may have both a tag and a digest, which Docker keeps apart.
func (i *clusterImage) addName(name string) {
	name, digest, pinned := strings.Cut(oneWord(name), "@")
	tagged := dockerspec.FamiliarImage(name)
	if !pinned || strings.Contains(path.Base(name), ":") {
		i.tags = append(i.tags, tagged)
	}
	if pinned {
		i.digests = append(i.digests, repositoryOf(tagged)+"@"+digest)
	}
}

// repositoryOf returns the name of an image without its tag and its digest.
func repositoryOf(name string) string {
	name, _, _ = strings.Cut(name, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon]
	}
	return name
}

func listImages(r engineRequest) error {
	wanted, err := r.filters("reference", "dangling", "node")
	if err != nil {
		return err
	}
	if pattern := r.query("filter"); pattern != "" { // before API 1.25
		wanted["reference"] = append(wanted["reference"], pattern)
	}
	dangling, err := wanted.boolean("dangling")
	if err != nil {
		return err
	}
	images, missing, err := r.clusterImages()
	if err != nil {
		return err
	}
	if missing != "" { // The list has no field for a warning.
		r.w.Header().Set("Warning", "199 - "+strconv.QuoteToASCII(missing))
		r.server.cfg.Logger.Warn("a list of images is incomplete", "reason", missing)
	}
	unwanted := func(name string) bool {
		return len(wanted["reference"]) > 0 && !slices.ContainsFunc(wanted["reference"], func(pattern string) bool {
			whole, _ := path.Match(pattern, name)
			repository, _ := path.Match(pattern, repositoryOf(name))
			return whole || repository
		})
	}
	list := r.list()
	for _, i := range images {
		if !dangling(len(i.tags) == 0) || !slices.ContainsFunc(i.nodes, func(n *api.Node) bool { return wanted.node(n.GetId(), n.GetHostname()) }) {
			continue
		}
		// Nodes do not report when an image was built. Docker's clients show nothing for this time.
		shown := image.Summary{ID: i.id, RepoTags: slices.DeleteFunc(i.tags, unwanted), RepoDigests: slices.DeleteFunc(i.digests, unwanted),
			Created: time.Time{}.Unix(), Size: i.bytes, SharedSize: -1, Containers: -1, Labels: map[string]string{}}
		if len(wanted["reference"]) > 0 && len(shown.RepoTags)+len(shown.RepoDigests) == 0 {
			continue
		}
		if err := list.add(shown); err != nil {
			return err
		}
	}
	return list.end()
}

func inspectImage(r engineRequest) error {
	ref := r.id()
	if noun := r.swarmObject(ref); noun != "" {
		return dockerError(http.StatusNotFound, "No such image: %s; a %s has this name, so name the image with its tag", warden.Clip(ref), noun)
	}
	images, missing, err := r.clusterImages()
	if err != nil { // With any other status, `docker inspect` would not try other kinds of objects.
		return dockerError(http.StatusNotFound, "No such image: %s; %s", warden.Clip(ref), withHint(err))
	}
	name, digest, pinned := strings.Cut(ref, "@")
	name = dockerspec.FamiliarImage(name)
	prefix := strings.TrimPrefix(ref, "sha256:")
	at := slices.IndexFunc(images, func(i *clusterImage) bool {
		return pinned && slices.Contains(i.digests, repositoryOf(name)+"@"+digest) || !pinned && slices.Contains(i.tags, name)
	})
	if at < 0 && len(prefix) >= taskPrefixMin {
		at = slices.IndexFunc(images, func(i *clusterImage) bool { return strings.HasPrefix(strings.TrimPrefix(i.id, "sha256:"), prefix) })
	}
	if at < 0 && missing != "" {
		return dockerError(http.StatusNotFound, "No such image: %s; %s", warden.Clip(ref), missing)
	} else if at < 0 {
		return dockerError(http.StatusNotFound, "No such image: %s", warden.Clip(ref))
	}
	i := images[at]
	shown := struct {
		image.InspectResponse
		Config struct{} // Clients expect the object, but nodes do not report its settings.
		Nodes  []string
	}{InspectResponse: image.InspectResponse{ID: i.id, RepoTags: i.tags, RepoDigests: i.digests, Size: i.bytes, Os: "linux", Architecture: i.nodes[0].GetDescription().GetArch()}}
	for _, n := range i.nodes {
		shown.Nodes = append(shown.Nodes, dockerspec.NodeName(n.GetHostname()))
	}
	return r.reply(http.StatusOK, shown)
}

// swarmObject returns the noun of the swarm's object that ref names, such as "service", or "".
// `docker inspect NAME` asks for an image and a volume before it asks for these objects, and an
// image or a volume often has the name of its service.
func (r *request) swarmObject(ref string) string {
	for _, kind := range swarmKinds {
		if strings.ContainsAny(ref, ":/@") {
			break
		}
		line, err := r.peek(kind, ref)
		o := line.GetObject()
		names := []string{o.GetService().GetSpec().GetName(), o.GetNode().GetHostname(), o.GetNetwork().GetName(), o.GetSecret().GetName(), o.GetConfig().GetName()}
		if err == nil && (len(ref) >= taskPrefixMin || slices.Contains(names, ref)) {
			return nounOf(kind)
		}
	}
	return ""
}
