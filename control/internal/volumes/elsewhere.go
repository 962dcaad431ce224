package volumes

import (
	"maps"
	"slices"
	"sync"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/placing/volumerule"
	"warden/store"
)

// This file shows operators what package volumerule finds.

// A survey applies the rule to whole services.
type survey struct {
	view  *store.View
	nodes func() []*api.Node
	rule  *volumerule.Rule
}

// newSurvey returns a survey of the view in which changed, if not nil, is the record of its
// service.
func newSurvey(v *store.View, changed *api.Service) survey {
	state := volumerule.State{ApplyVersion: v.ApplyVersion(), Nodes: sync.OnceValue(v.Nodes), Node: v.Node, Zone: v.Zone,
		Services: v.Services, Service: v.ServiceByName, Volumes: v.VolumesByName, Slot: v.TasksBySlot}
	if changed != nil {
		state.Services = func() []*api.Service {
			return append(slices.DeleteFunc(v.Services(), func(s *api.Service) bool { return s.Id == changed.Id }), changed)
		}
		state.Service = func(name string) *api.Service {
			if name == changed.Spec.Name {
				return changed
			}
			return v.ServiceByName(name)
		}
	}
	return survey{v, state.Nodes, volumerule.New(state)}
}

// verdicts returns what the rule finds for the next task of each of the service's slots.
func (y survey) verdicts(s *api.Service) (found []*volumerule.Verdict) {
	if !s.GetSpec().GetTask().KeepsVolumes() {
		return nil
	}
	slots, last, onNode := map[uint64]bool{}, map[uint64]*api.Task{}, map[string]uint64{}
	for _, t := range y.view.TasksByService(s.Id) {
		if t.DesiredState < api.TaskState_TASK_SHUTDOWN {
			slots[t.Slot] = true
		}
		if onNode[t.OnlyNode] = t.Slot; t.NodeId != "" && t.Meta.GetCreatedNs() >= last[t.Slot].GetMeta().GetCreatedNs() {
			last[t.Slot] = t
		}
	}
	if s.Spec.Mode.Global() {
		for _, n := range volumerule.Hosts(y.nodes(), s.Spec.Task) {
			t := volumerule.TaskOf(s, max(1, onNode[n.Id]))
			t.OnlyNode = n.Id
			found = append(found, y.rule.Check(s, t, last[t.Slot])...)
		}
		return found
	}
	for slot := uint64(1); uint64(len(slots)) < max(1, s.Spec.Replicas); slot++ {
		slots[slot] = true
	}
	for _, slot := range slices.Sorted(maps.Keys(slots)) {
		found = append(found, y.rule.Check(s, volumerule.TaskOf(s, slot), last[slot])...)
	}
	return found
}

// texts returns the different texts of one service's verdicts, for up to report.VolumesShown slots
// of each mount. A reader that awaits its writer needs no operator, and gets no text.
func texts(verdicts []*volumerule.Verdict) (lines []string) {
	count := map[string]int{}
	for _, v := range verdicts {
		if v.Kind == volumerule.Early {
			continue
		}
		var text string
		switch count[v.Source()]++; {
		case count[v.Source()] <= report.VolumesShown:
			text = v.Text()
		case v.Kind == volumerule.InEngine:
			text = "the Docker Engines of more nodes have volume " + v.Source() + "; they appear when you have dealt with those above"
		}
		if text != "" && !slices.Contains(lines, text) {
			lines = append(lines, text)
		}
	}
	return lines
}

// ElsewhereWarnings names the data that the tasks of a created or changed service do not get.
// before is the state from before the change, so that a deploy says the same as its dry run,
// however fast the tasks are placed. s may be nil.
func ElsewhereWarnings(before *store.View, s *api.Service) []string {
	if !s.GetSpec().GetTask().KeepsVolumes() {
		return nil
	}
	y := newSurvey(before, s)
	lines := texts(y.verdicts(s))
	if before.Service(s.Id) != nil {
		return lines
	}
	// The docker command may create a reader before its writer.
	uses := s.Spec.Task.VolumeUses(s.Spec.Name)
	for _, o := range before.Services() {
		if len(lines) < report.ProblemsMax && slices.ContainsFunc(o.Spec.Task.VolumeUses(o.Spec.Name), func(u api.Use) bool { return u.In(uses) }) {
			lines = append(lines, texts(slices.DeleteFunc(y.verdicts(o), func(v *volumerule.Verdict) bool { return v.Other != s || !v.Follows }))...)
		}
	}
	return lines
}

// elsewhereNotes returns the lines of `status` about tasks that are apart from their data.
func elsewhereNotes(v *store.View) (lines []string) {
	y := newSurvey(v, nil)
	for _, s := range v.Services() {
		if len(lines) > report.ProblemsMax {
			return append(lines[:report.ProblemsMax], "more lines about volumes appear when you have dealt with those above")
		}
		// A task that waits has the text as its reason, and a loss has its own line.
		lines = append(lines, texts(slices.DeleteFunc(y.verdicts(s), func(o *volumerule.Verdict) bool {
			return s.Wanted() > 0 && (o.Waits || o.Kind == volumerule.Excluded) ||
				slices.ContainsFunc(s.LostVolumes, func(l *api.LostVolume) bool { return l.Name == o.Name })
		}))...)
	}
	return lines
}

// acceptable returns the next value of s.AcceptedEmpty, and the sources that are new in it.
func acceptable(v *store.View, s *api.Service) (all, added []string) {
	open := map[string]bool{}
	for _, o := range newSurvey(v, nil).verdicts(s) {
		open[o.Source()] = open[o.Source()] || o.Kind != volumerule.Excluded
	}
	for _, m := range s.Spec.Task.GetMounts() {
		switch {
		case slices.Contains(all, m.Source):
		case open[m.Source]:
			all, added = append(all, m.Source), append(added, m.Source)
		case slices.Contains(s.AcceptedEmpty, m.Source):
			all = append(all, m.Source)
		}
	}
	return all, added
}
