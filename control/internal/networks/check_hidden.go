package networks

import (
	"slices"

	"warden/api"
	"warden/internal/lazy"
	"warden/store"
)

var aService = lazy.Regexp(`\bservice ([\w.-]*\w)`)

// withoutHidden replaces a node's findings about hidden records with a single finding, which says
// only that there is a problem. Such findings exist because a node also talks to nodes of other
// zones, and serves the ports that their services publish in its zone. Pure.
func withoutHidden(v *store.View, found []*api.NetworkFinding) (out []*api.NetworkFinding) {
	if v.SeesAllZones() {
		return found
	}
	for _, f := range found {
		if namesHidden(v, f) {
			if slices.ContainsFunc(out, func(o *api.NetworkFinding) bool { return o.Text == otherZoneFinding }) {
				continue
			}
			f = &api.NetworkFinding{Class: f.GetClass(), Text: otherZoneFinding, Hint: "ask an admin to run `wardenctl network check`"}
		}
		out = append(out, f)
	}
	return out
}

const otherZoneFinding = "this node has a problem with the traffic of another zone"

// namesHidden reports whether the finding names a node, a task or a service that the view lacks.
// Nodes send their findings as text, so the text is searched.
func namesHidden(v *store.View, f *api.NetworkFinding) bool {
	text := f.GetPeerId() + " " + f.GetText() + " " + f.GetHint()
	return slices.ContainsFunc(anID().FindAllString(text, -1), func(id string) bool { return v.Node(id) == nil && v.Task(id) == nil }) ||
		slices.ContainsFunc(aService().FindAllStringSubmatch(text, -1), func(m []string) bool {
			return v.ServiceByName(m[1]) == nil && v.Whole().ServiceByName(m[1]) != nil
		})
}
