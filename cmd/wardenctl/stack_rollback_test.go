package main

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// shopReleases deploys versions of the stack shop to a manager without nodes.
type shopReleases struct{ *desk }

// write writes the stack file. Each service is NAME:TAG, and may be followed by further keys.
func (r shopReleases) write(services ...string) {
	file := "configs: {site: {file: site}}\nservices:\n"
	for _, s := range services {
		image, more, _ := strings.Cut(s, " ")
		name, tag, _ := strings.Cut(image, ":")
		file += fmt.Sprintf("  %s: {image: host, x-warden: {host_program: true}, command: [%q], %s}\n", name, tag, more)
	}
	r.desk.write("stack.yml", file)
}

// deploy deploys the services, and lets their updates succeed.
func (r shopReleases) deploy(services ...string) {
	r.t.Helper()
	r.write(services...)
	r.passes(deployShop+" --prune", "")
	r.end(api.UpdateState_UPDATE_COMPLETED, "")
}

// end does the leader's part: it ends the ongoing updates of the services with the prefix.
func (r shopReleases) end(state api.UpdateState, prefix string) {
	for _, s := range r.store.View().Services() {
		if !strings.HasPrefix(s.Spec.Name, "shop_"+prefix) || !s.UpdateStatus.GetState().Ongoing() {
			continue
		}
		advance := &api.AdvanceUpdate{ServiceId: s.Id, Index: s.UpdateStatus.Index, State: state, Steady: !state.Paused()}
		if s.UpdateStatus.State.RollsBack() {
			advance.State = api.UpdateState_UPDATE_ROLLED_BACK
		}
		r.lead(&api.Operation{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: advance}})
	}
}

func (r shopReleases) lead(op *api.Operation) {
	_, err := r.store.Propose(r.t.Context(),
		&api.Command{Actor: &api.Actor{Kind: "system", Name: "orchestrator"}, RequestId: warden.NewID(), Operations: []*api.Operation{op}})
	r.check(err)
}

// runs checks the tag of each service, and the versions to which its configs are pinned.
func (r shopReleases) runs(want string) {
	r.t.Helper()
	var got []string
	for _, name := range []string{"db", "migrate", "web", "worker"} {
		if task := r.store.View().ServiceByName("shop_" + name).GetSpec().GetTask(); task != nil {
			got = append(got, name+":"+strings.Join(task.Command, ""))
			for _, c := range task.Configs {
				got = append(got, fmt.Sprint("site@", c.Version))
			}
		}
	}
	if strings.Join(got, " ") != want {
		r.t.Errorf("the stack runs %v, want %s", got, want)
	}
}

const (
	rollBackShop = "stack rollback shop"
	asJob        = " deploy: {mode: replicated-job}"
)

func TestStackRollback(t *testing.T) {
	for name, story := range map[string]func(r shopReleases){
		"only the last deploy goes back, and only once": func(r shopReleases) {
			r.deploy("db:2", "web:1", "worker:1")
			r.deploy("db:2", "web:2", "worker:2")
			before := r.store.View().Index()
			r.passes(deployShop, "nothing changed")
			r.passes(rollBackShop+" --dry-run", "would roll back service shop_worker")
			// The comparison of the config is audited.
			if after := r.store.View().Index(); after > before+1 {
				r.t.Errorf("the index went from %d to %d without a change", before, after)
			}
			r.passes(rollBackShop, "undoes no migration")
			r.runs("db:2 web:1 worker:1")
			r.end(api.UpdateState_UPDATE_COMPLETED, "")
			r.passes(rollBackShop, "shop_web, shop_worker (already rolled back)")
			r.runs("db:2 web:1 worker:1")
			r.deploy("db:2", "web:3", "worker:1")
			r.passes(rollBackShop, "rolled back service shop_web")
			r.runs("db:2 web:1 worker:1")
		},
		"a first deploy has no way back": func(r shopReleases) {
			r.refuses(rollBackShop, "no earlier version of shop_db, shop_web, shop_worker")
			r.refuses("stack rollback web", `there is no stack "web"`)
			r.passes("service create -d --name lone --label com.docker.stack.namespace=other host true", "")
			r.refuses("stack rollback other", "has recorded no deploy")
		},
		"new services stay, and pruned ones stay away": func(r shopReleases) {
			r.deploy("db:1", "web:2", "migrate:1")
			r.passes(rollBackShop, "shop_migrate (created by the last deploy")
			r.runs("db:1 migrate:1 web:1")
		},
		"a deploy that only prunes, adds or scales is the last one": func(r shopReleases) {
			r.deploy("db:1", "web:2", "worker:1")
			r.deploy("db:1", "web:2")
			r.passes(rollBackShop, "nothing changed")
			r.deploy("db:2", "web:2")
			r.deploy("db:2", "web:2", "worker:1")
			r.passes("service rm shop_worker", "")
			r.passes(rollBackShop, "nothing changed")
			r.deploy("db:2", "web:2 deploy: {replicas: 2}")
			r.passes(rollBackShop, "shop_web (the deploy changed no setting of the tasks")
			r.runs("db:2 web:2")
		},
		"a job does not run again": func(r shopReleases) {
			r.deploy("migrate:1"+asJob, "web:1")
			r.deploy("migrate:2"+asJob, "web:2")
			r.passes(rollBackShop, "shop_migrate (an earlier version of a job")
			r.runs("migrate:2 web:1")
		},
		"a deploy that has stopped at its migration leaves the release before it alone": func(r shopReleases) {
			r.deploy("migrate:1"+asJob, "web:2")
			r.write("migrate:2"+asJob, "web:3 depends_on: [migrate]")
			r.failUpdateOf("shop_web")
			r.passes(rollBackShop, "nothing changed")
			r.runs("migrate:2 web:2")
		},
		"an interrupted deploy and its repetition are one deploy": func(r shopReleases) {
			r.write("db:1", "web:2", "worker:2")
			r.failUpdateOf("shop_web")
			r.runs("db:1 web:1 worker:2")
			r.deploy("db:1", "web:2", "worker:2")
			r.passes(rollBackShop, "")
			r.runs("db:1 web:1 worker:1")
		},
		"so are a paused deploy and its repetition": func(r shopReleases) {
			r.write("db:1", "web:2", "worker:2")
			r.passes(deployShop, "")
			r.end(api.UpdateState_UPDATE_PAUSED, "web")
			r.end(api.UpdateState_UPDATE_COMPLETED, "")
			r.passes(deployShop, "updated service shop_web")
			r.end(api.UpdateState_UPDATE_PAUSED, "web")
			// A rollback is still possible after this attempt.
			r.passes("service update -d --force shop_web", "")
			r.passes(rollBackShop, "")
			r.runs("db:1 web:1 worker:1")
		},
		"a service that has gone back by itself stays there": func(r shopReleases) {
			r.deploy("db:1", "web:2", "worker:2")
			web := r.store.View().ServiceByName("shop_web")
			r.lead(&api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: web.Id, Expect: web.Meta.Version}}})
			r.passes(rollBackShop, "shop_web (already rolled back)")
			r.runs("db:1 web:1 worker:1")
		},
		"a change by hand stops the rollback only if it concerns the deploy": func(r shopReleases) {
			r.deploy("db:1", "web:2", "worker:2")
			r.passes("service scale -d shop_web=3", "")
			r.passes("service update -d shop_db -- 9", "")
			r.passes(rollBackShop+" --dry-run", "shop_db (not part of the last deploy")
			r.passes("service update -d shop_web -- 9", "")
			r.refuses(rollBackShop, "run `wardenctl service rollback shop_worker`")
			r.runs("db:9 web:9 worker:2")
		},
		"the tasks get the configs that they had": func(r shopReleases) {
			r.deploy("web:1 configs: [site]", "worker:1 configs: [site]")
			r.desk.write("site", "two")
			r.deploy("web:2 configs: [site]", "worker:1 configs: [site]")
			r.passes(rollBackShop, "")
			r.runs("web:1 site@1 worker:1 site@1")
			r.deploy("web:2 configs: [site]", "worker:1 configs: [site]")
			r.runs("web:2 site@0 worker:1 site@0")
			r.desk.write("site", "three")
			r.passes("config rotate shop_site site", "")
			r.refuses(rollBackShop, "a rotation has changed shop_web, shop_worker")
		},
		"a rollback that another has overtaken is refused": func(r shopReleases) {
			r.deploy("db:1", "web:2", "worker:1")
			r.falsify(func(o *api.Object) {
				if s := o.GetService(); s != nil {
					s.Meta.Version--
				}
			})
			r.refuses(rollBackShop, "somebody else has just changed it")
			r.runs("db:1 web:2 worker:1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := shopReleases{newShopDesk(t)}
			r.deploy("db:1", "web:1", "worker:1")
			story(r)
		})
	}
}

// failUpdateOf runs a deploy in which the update of one service fails, as after an interrupt.
func (r shopReleases) failUpdateOf(service string) {
	r.t.Helper()
	id := r.store.View().ServiceByName(service).Id
	r.failsFor.Store(id)
	r.refuses(deployShop, "changes were made")
	r.failsFor.Store("")
}

// One entry takes back all services of a guarded stack, and a second rollback signs nothing.
func TestSignedStackRollback(t *testing.T) {
	r := shopReleases{newShopDesk(t)}
	deploy := func(services ...string) {
		r.write(services...)
		r.signs(deployShop+" --zone pci", "")
		r.end(api.UpdateState_UPDATE_COMPLETED, "")
	}
	deploy("db:1", "web:1", "worker:1 configs: [site]")
	r.desk.write("site", "two")
	deploy("db:1", "web:2", "worker:2 configs: [site]")
	r.passes(rollBackShop+" --propose back", "")
	r.runs("db:1 web:2 worker:2 site@0")
	r.signs(rollBackShop, "rolled back service shop_worker")
	r.runs("db:1 web:1 worker:1 site@1")
	if got := r.orders("shop_web")[0].Spec.Task.Command; got[0] != "1" {
		t.Errorf("the newest order runs %v, want release 1", got)
	}
	r.passes(rollBackShop, "nothing changed")

	r.end(api.UpdateState_UPDATE_COMPLETED, "")
	deploy("db:1", "web:3", "worker:1 configs: [site]")
	r.signs("service update -d shop_db -- 9", "")
	r.refuses(rollBackShop, "has changed shop_db since the last deploy")
}
