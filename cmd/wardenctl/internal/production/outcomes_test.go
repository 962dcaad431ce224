package production

import (
	"testing"

	"warden/api"
	"warden/internal/clients/finding"
)

func TestOnlyWhatIsBrokenIsADifference(t *testing.T) {
	has := func(found *api.Finding) func(*facts) {
		return func(f *facts) { f.status.Findings = finding.List{found} }
	}
	for name, c := range map[string]struct {
		change             func(*facts)
		differences, notes string
	}{
		"a note of the status": {has(finding.RootKeyPlace.New("here")), "", ""},
		"logs do not arrive":   {has(finding.LogsFailing.New("tcp://logs:514", "refused", "w1")), "logs-not-arriving", ""},
		"backups fail":         {has(finding.BackupFailing.New(manager("m2"), "the disk is full")), "backup-failing/m2", ""},
		"the backup key is new": {func(f *facts) {
			has(finding.BackupFailing.New(manager("m1"), "no backup key"))(f)
			f.status.Nodes[0].Duties.LackedBackupKey = true
		}, "", ""},
		"a rollout":                 {has(finding.TasksMissing.New("1 of 2 tasks running")), "", "tasks-missing"},
		"no schedule":               {func(f *facts) { f.status.Nodes[0].Duties.SchedulesBackups = false }, "", "backup-schedule"},
		"no metrics":                {func(f *facts) { f.status.Nodes[0].Duties.ServesMetrics = false }, "", "metrics"},
		"no scrapes":                {func(f *facts) { f.status.Nodes[0].Duties.Scraped = false }, "", "scrapes"},
		"an older manager":          {func(f *facts) { f.status.Nodes[0].Duties = nil }, "", "unchecked"},
		"a silent manager":          {func(f *facts) { f.status.Nodes[0].Reachable = false }, "", "unchecked"},
		"a volume without a backup": {func(f *facts) { f.volumes[0].BackedUpNs = 0 }, "", "volume-backup"},
	} {
		f := ready()
		f.status, f.volumes = &api.StatusReply{}, []*api.Volume{{BackedUpNs: 1}, {Fresh: true}, {Removing: true}}
		for _, n := range f.nodes[:3] {
			f.status.Nodes = append(f.status.Nodes, &api.NodeState{NodeId: n.Id, Reachable: true,
				Duties: &api.ManagerDuties{SchedulesBackups: true, ServesMetrics: true, Scraped: true}})
		}
		c.change(&f)
		ids := func(all []*difference) (text string) {
			for _, d := range all {
				text += d.ID
			}
			return text
		}
		found, notes := compare(f, []string{"unsealed"})
		if notes = unaccepted(notes); ids(found) != c.differences || ids(notes) != c.notes {
			t.Errorf("compare(%s) = %q and the notes %q, want %q and %q", name, ids(found), ids(notes), c.differences, c.notes)
		}
	}
}
