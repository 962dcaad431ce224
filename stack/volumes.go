package stack

import (
	"slices"

	"warden/api"
)

// firstWriters returns, for each service, the other services that are the first to write one of its
// volumes. If those are created earlier, the managers know them when they judge the service.
func firstWriters(all []*serviceChange) map[*serviceChange][]*serviceChange {
	task := func(s *serviceChange) *api.Task { return &api.Task{ServiceName: s.Name, Slot: 1, Spec: s.spec.Task} }
	first := map[string]*serviceChange{}
	for _, s := range slices.Backward(all) {
		for name := range task(s).Volumes() {
			if !task(s).OnlyReads(name) {
				first[name] = s
			}
		}
	}
	writers := map[*serviceChange][]*serviceChange{}
	for _, s := range all {
		for name := range task(s).Volumes() {
			if w := first[name]; w != nil && w != s {
				writers[s] = append(writers[s], w)
			}
		}
	}
	return writers
}
