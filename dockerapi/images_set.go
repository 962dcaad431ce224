package dockerapi

import (
	"cmp"
	"slices"
	"strings"

	"warden/api"
	"warden/dockerspec"
	"warden/internal/imageref"
)

// clusterImage is an image that a node has, or that a pull or a service has pinned.
type clusterImage struct {
	// id is the digest of the image in its registry, as in the field Image of a container. Compose
	// replaces a container if the ID of its image changes, so the ID must be the same before and
	// after a node has pulled the image. An image without a digest has the ID that its node gives.
	id            string
	nodeIDs       []string // the IDs that nodes give the image
	tags, digests []string
	bytes         int64
	nodes         []*api.Node
}

// imageSet holds images by their IDs.
type imageSet map[string]*clusterImage

// of returns the image with this ID, and adds it if it is missing.
func (set imageSet) of(id string) *clusterImage {
	set[id] = cmp.Or(set[id], &clusterImage{id: id, tags: []string{}, digests: []string{}})
	return set[id]
}

// byDigest returns the images under their digests. An image with several digests counts once for
// each, and the first one gets its tags.
func (set imageSet) byDigest() imageSet {
	result := imageSet{}
	for id, i := range set {
		slices.Sort(i.digests)
		key := id
		if len(i.digests) > 0 {
			key = imageref.Digest(i.digests[0])
		}
		first := result.of(key)
		first.tags = append(first.tags, i.tags...)
		same := map[*clusterImage]bool{first: true}
		for _, name := range slices.Compact(i.digests) {
			o := result.of(imageref.Digest(name))
			o.digests, same[o] = append(o.digests, name), true
		}
		for o := range same {
			o.nodes, o.nodeIDs, o.bytes = append(o.nodes, i.nodes...), append(o.nodeIDs, id), max(o.bytes, i.bytes)
		}
	}
	return result
}

// addPins adds the images that pulls and services have pinned, even if no node has them. Nodes pull
// such an image by its digest, and may not know its tag.
func (set imageSet) addPins(pins []string) {
	for _, pin := range pins {
		set.of(imageref.Digest(oneWord(pin))).addName(pin)
	}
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
	if !pinned || imageref.HasTag(name) {
		i.tags = append(i.tags, tagged)
	}
	if pinned {
		i.digests = append(i.digests, imageref.Repository(tagged)+"@"+digest)
	}
}

// findImage returns the index of the image that ref names, or -1. Several images can have one tag.
// The first pin of that tag then decides.
func findImage(images []*clusterImage, pins []string, ref string) int {
	name, digest, pinned := strings.Cut(ref, "@")
	name = dockerspec.FamiliarImage(name)
	if pin := pinOf(pins, name); !pinned && pin != "" {
		digest, pinned = imageref.Digest(pin), true
	}
	at := slices.IndexFunc(images, func(i *clusterImage) bool {
		return pinned && slices.Contains(i.digests, imageref.Repository(name)+"@"+digest) || !pinned && slices.Contains(i.tags, name)
	})
	prefix := strings.TrimPrefix(ref, "sha256:")
	if at >= 0 || len(prefix) < taskPrefixMin {
		return at
	}
	fits := func(id string) bool { return strings.HasPrefix(strings.TrimPrefix(id, "sha256:"), prefix) }
	return slices.IndexFunc(images, func(i *clusterImage) bool { return fits(i.id) || slices.ContainsFunc(i.nodeIDs, fits) })
}
