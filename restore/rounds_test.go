package restore_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestTheRestoreDropsAnOpenRoundAndAsksForTwo(t *testing.T) {
	c := newCluster(t)
	job := storetest.Service("job", warden.DefaultZone)
	job.Spec.Mode, job.Spec.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_NONE
	job.Spec.Task.Makes = &api.Making{Secrets: []string{"pw"}, Seed: "seed"}
	// The backup must also open although these secrets have no value yet.
	empty := func(name string) *api.Operation {
		return store.Put(&api.Secret{Id: warden.NewID(), Name: name, Zones: []string{warden.DefaultZone}}, 0)
	}
	c.do(empty("pw"), empty("seed"), store.Put(job, 0))
	begin := &api.BeginRound{ServiceId: job.Id, Serial: c.View().Service(job.Id).Rounds.Serial, Id: 7}
	c.do(&api.Operation{Of: &api.Operation_BeginRound{BeginRound: begin}})

	v, _ := prepare(t, input(c.backUp(), c.export(1)))
	r := v.Service(job.Id).Rounds
	wantAll(t, map[string]bool{
		"no round is open":          r.Open == 0,
		"the job owes two rounds":   r.Owed == 2 && r.Restored && r.Cause == api.RoundCause_ROUND_CAUSE_RESTORE,
		"the round gets a new seed": !r.KeepsSeed,
	})
}
