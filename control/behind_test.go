package control_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// leader applies a step of the orchestrator.
func (w robbed) leader(op *api.Operation) {
	w.t.Helper()
	c := storetest.Command(op)
	c.Actor = store.System("orchestrator", "")
	if _, err := w.store.Propose(w.t.Context(), c); err != nil {
		w.t.Fatal(err)
	}
}

func (w robbed) service() *api.Service { return w.store.View().Service(w.web.Id) }

// prove ends the service's update as a success.
func (w robbed) prove() { w.leader(storetest.Advance(w.service(), api.UpdateState_UPDATE_COMPLETED)) }

func (w robbed) rotate(call, name string) *api.RotateSecretReply {
	w.t.Helper()
	return do[*api.RotateSecretReply](w.t, w.Server, call, &api.RotateSecretRequest{Reference: name, Data: []byte("new")})
}

func (w robbed) change(edit func(*api.TaskSpec)) {
	next := api.Clone(w.service())
	edit(next.Spec.Task)
	storetest.Propose(w.t, w.store, store.Put(next, next.Meta.Version))
	w.prove()
}

func (w robbed) rollBackByItself() {
	s := w.service()
	w.leader(&api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version, Message: "it failed"}}})
}

func warningsOf(reply *api.RotateSecretReply) (warnings []string) {
	for _, p := range reply.GetPassedOver() {
		warnings = append(warnings, p.Warning)
	}
	return warnings
}

func TestAnAutomaticPinIsNamed(t *testing.T) {
	const quiet = "!automatic rollback"
	w := newRobbed(t)
	w.change(func(spec *api.TaskSpec) { // A person keeps the first value in a second file.
		chosen := api.Clone(spec.Secrets[0])
		chosen.Target, chosen.Version = "first", 1
		spec.Secrets[0].Env, spec.Secrets = "PASSWORD", append(spec.Secrets, chosen)
	})
	wantText(t, "a rotation past a person's pin", warningsOf(w.rotate("RotateSecret", "db")), quiet)
	w.wantStatus("with a person's pin", quiet, quiet)

	w.rollBackByItself()
	const pin = "service web keeps secret db@1, because an automatic rollback has pinned it. To follow the current version again, run " +
		"`wardenctl service update --secret-add 'source=db,target=db,uid=0,gid=0,mode=0400,env=PASSWORD' web`"
	w.wantStatus("after the rollback", quiet, pin)
	wantText(t, "a rotation", warningsOf(w.rotate("RotateSecret", "db")), pin)
	dry := do[*api.UpdateSecretReply](t, w.Server, "UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Data: []byte("newer"), DryRun: true})
	wantText(t, "a deploy", warningsOf(dry.Rotation), pin)

	w.follow()
	w.wantStatus("after the command", quiet, quiet)
	w.prove()
	w.rotate("RotateSecret", "db")
	do[*api.ChangeReply](t, w.Server, "RollBackService", &api.ReferenceRequest{Reference: "web"})
	wantText(t, "a rotation after a person's rollback", warningsOf(w.rotate("RotateSecret", "db")), quiet)
	w.wantStatus("after a person's rollback", quiet, quiet)
}

func TestAnAutomaticPinOfAConfigIsNamed(t *testing.T) {
	w := newRobbed(t)
	id := do[*api.ChangeReply](t, w.Server, "CreateConfig", &api.CreateSecretRequest{Name: "site", Data: []byte("old")}).Id
	w.change(func(spec *api.TaskSpec) {
		spec.Configs = []*api.SecretReference{{SecretId: id, SecretName: "site", Target: "/site", Mode: 0o444}}
	})
	w.rotate("RotateConfig", "site")
	w.rollBackByItself()
	wantText(t, "a rotation", warningsOf(w.rotate("RotateConfig", "site")), "keeps config site@1", "`wardenctl service update --config-add site web`")
}

func TestARoundNamesAnAutomaticPin(t *testing.T) {
	w := newRobbed(t)
	w.prove()
	w.rotate("RotateSecret", "db")
	w.rollBackByItself()
	db := api.Clone(w.store.View().Secret(w.db.Id))
	db.Zones = []string{warden.DefaultZone}
	storetest.Propose(t, w.store, store.Put(db, db.Meta.Version))
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: makerSpec(func(s *api.ServiceSpec) {
		s.Task.Zone, s.Task.Constraints, s.Task.Makes = warden.DefaultZone, nil, &api.Making{Secrets: []string{"db"}}
	})})
	reply := do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Job: &api.RoundOptions{}})
	wantText(t, "the request for a round", warningsOf(reply), "service web keeps secret db@1")
}

func TestRemovingTheWayBackWarns(t *testing.T) {
	for _, c := range []struct{ noun, ref string }{{"Secret", "key@1"}, {"Config", "key@1"}, {"Secret", "key"}} {
		for _, finished := range []bool{false, true} {
			w := newRobbed(t)
			id := do[*api.ChangeReply](t, w.Server, "Create"+c.noun, &api.CreateSecretRequest{Name: "key", Data: []byte("old")}).Id
			w.change(func(spec *api.TaskSpec) {
				if c.noun == "Config" {
					spec.Configs = []*api.SecretReference{{SecretId: id, SecretName: "key", Target: "/key"}}
				} else {
					spec.Secrets = append(spec.Secrets, &api.SecretReference{SecretId: id, SecretName: "key", Target: "key"})
				}
			})
			if c.ref == "key" {
				next := api.Clone(w.service())
				next.Spec.Task.Secrets = next.Spec.Task.Secrets[:1]
				storetest.Propose(t, w.store, store.Put(next, next.Meta.Version))
			} else {
				w.rotate("Rotate"+c.noun, "key")
			}
			want := c.ref + " was the way back for the unfinished update of web"
			if finished {
				w.prove()
				want = "!way back"
			}
			reply := do[*api.ChangeReply](t, w.Server, "Remove"+c.noun, &api.ReferenceRequest{Reference: c.ref})
			wantText(t, "Remove"+c.noun+"("+c.ref+")", reply.Warnings, want)
		}
	}
}

func TestStatusSaysWhatTheRetriesGet(t *testing.T) {
	w := newRobbed(t)
	w.prove()
	w.remove("box", true)
	w.rotate("RotateSecret", "db")
	pause := storetest.Advance(w.service(), api.UpdateState_UPDATE_PAUSED)
	retries := &api.Retries{OldVersions: []string{"db@1"}, NewVersions: []string{"db@2"}}
	pause.GetAdvanceUpdate().Retries = retries
	w.leader(pause)
	unwell := func() []string { return do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Unwell }
	wantText(t, "during the pause", unwell(), "retries get db@1, or db@2 if that fails too", "service rollback web",
		"gives its retries db@1, which the compromised node box had")

	retries.NoWayBack = true
	w.leader(pause)
	wantText(t, "without a way back", unwell(), "retries get db@2, because", "!service rollback", "!gives its retries")
}

// An update that starts new tasks first and ignores their failures completes beside the old tasks.
func TestStatusNamesTasksThatAnUpdateHasLeft(t *testing.T) {
	const left, nothing = "keep an old version of a secret or config, because their successors have failed: web", "!keep an old version"
	w := newRobbed(t)
	w.prove()
	w.wantStatus("before the rotation", nothing, nothing)
	w.rotate("RotateSecret", "db")
	w.wantStatus("during the update", nothing, nothing)
	w.prove()
	w.wantStatus("after the update", nothing, left)
}
