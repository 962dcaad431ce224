package restore_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/keys/fingerprint"
	"warden/store"
	"warden/store/storetest"
)

func TestTheExportSaysWhichSecretsNodesGot(t *testing.T) {
	c, nodes := newCluster(t), map[string]*api.Node{}
	for _, name := range []string{"present", "stolen", "retired"} {
		nodes[name] = c.join(name, api.Role_ROLE_WORKER)
	}
	old, retired := c.secret("old"), nodes["retired"]
	c.do(store.Put(&api.Tombstone{Id: retired.Id, Hostname: retired.Hostname, Role: retired.Role}, 0), store.Delete(stored(c, retired)))
	file := c.backUp()

	lost, late := c.secret("lost"), c.join("late", api.Role_ROLE_WORKER)
	nodes["late"] = late
	service := storetest.Service("web", warden.DefaultZone, storetest.Reference(old), storetest.Reference(lost))
	c.do(store.Put(service, 0))
	for i, n := range []*api.Node{nodes["present"], nodes["stolen"], late} {
		c.do(store.Put(storetest.Placed(storetest.Task(service, uint64(i+1)), n.Id), 0))
	}
	c.evict(nodes["stolen"])
	edit(c, c.View().Tombstone(retired.Id), func(t *api.Tombstone) { t.Compromised = true })

	v, _ := prepare(t, input(file, c.export(1)))
	had := func(node string, s *api.Secret) bool {
		e := v.Object(api.Kind_KIND_EXPOSURE, store.ExposureID(nodes[node].Id, s.Id, 1)).GetExposure()
		return e.GetSecretName() == s.Name && e.GetFirstNs() > 0
	}
	wantAll(t, map[string]bool{
		"a node had a secret of the backup":          had("present", old),
		"a node had a secret that is lost":           had("present", lost),
		"a removed node had a secret of the backup":  had("stolen", old),
		"a newcomer had a secret of the backup":      had("late", old),
		"no other exposure is repeated":              len(v.Exposures()) == 5,
		"the thief can still use both secrets":       len(v.Stolen()) == 2 && had("stolen", lost),
		"a theft that was noticed later still shows": v.Tombstone(retired.Id).GetCompromised(),
	})
}

// describe stores what the first session of a node stores.
func (c cluster) describe(n *api.Node) {
	d := &api.DescribeNode{NodeId: n.Id, Description: &api.NodeDescription{Hostname: n.Hostname, ApplyVersion: warden.ApplyVersion}}
	c.do(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: d}})
}

func TestTheRestoreRemembersStolenLogins(t *testing.T) {
	c := newCluster(t)
	stolen, retired := c.join("stolen", api.Role_ROLE_WORKER), c.join("retired", api.Role_ROLE_WORKER)
	// use gives the node a new login for the registry, and returns the removal of that login.
	use := func(n *api.Node, registry string) *api.Operation {
		login, version := storetest.Sealed(t, c.View().Cluster(), registry, "password")
		login.Login = &api.RegistryLogin{Registry: registry, User: "ci"}
		c.describe(n)
		service := storetest.Service(n.Hostname, warden.DefaultZone)
		service.Spec.Task.Image = registry + "/web"
		c.do(store.Put(login, 0), store.Put(version, 0), store.Put(service, 0))
		c.do(store.Put(storetest.Placed(storetest.Task(service, 1), n.Id), 0))
		return store.Delete(stored(c, login))
	}
	logOut := use(retired, "old.example")
	c.do(store.Put(&api.Tombstone{Id: retired.Id, Hostname: retired.Hostname, Role: retired.Role}, 0), store.Delete(stored(c, retired)))
	file := c.backUp()

	edit(c, c.View().Tombstone(retired.Id), func(t *api.Tombstone) { t.Compromised = true })
	c.do(logOut)
	use(stolen, "new.example")
	c.evict(stolen)

	restored, _ := prepare(t, input(file, c.export(1)))
	for when, v := range map[string]*store.View{"before": c.View(), "after": restored} {
		for n, want := range map[*api.Node]string{retired: "old.example", stolen: "new.example"} {
			if got := v.ExposuresByNode(n.Id); len(got) != 1 || got[0].Registry != want {
				t.Errorf("%s the restore, ExposuresByNode(%s) = %v, want the login for %s", when, n.Hostname, got, want)
			}
		}
	}
}

func TestATombstoneKnowsOfAPromotionAfterTheBackup(t *testing.T) {
	c, nodes := newCluster(t), map[string]*api.Node{}
	for _, name := range []string{"stolen", "left behind", "worker", "retired"} {
		nodes[name] = c.join(strings.Fields(name)[0], api.Role_ROLE_WORKER)
	}
	promote := func(n *api.Node) {
		edit(c, n, func(n *api.Node) { n.Role, n.DesiredRole = api.Role_ROLE_MANAGER, api.Role_ROLE_MANAGER })
		c.describe(n)
	}
	retired := nodes["retired"]
	promote(retired)
	c.do(store.Put(&api.Tombstone{Id: retired.Id, Hostname: retired.Hostname, Role: retired.Role}, 0), store.Delete(stored(c, retired)))
	file := c.backUp()

	promote(nodes["stolen"])
	promote(nodes["left behind"])
	c.evict(nodes["stolen"])
	c.evict(nodes["worker"])
	edit(c, c.View().Tombstone(retired.Id), func(t *api.Tombstone) { t.Compromised = true })

	v, report := prepare(t, input(file, c.export(1)))
	for name, n := range nodes {
		if got := v.Tombstone(n.Id); got == nil || got.WasManager != (name != "worker") {
			t.Errorf("Tombstone(%s) = %v, want one that says whether the node was a manager", name, got)
		}
	}
	wantLines(t, report.Warnings, "manager stolen was removed as compromised", "manager retired was removed as compromised")
}

func TestTheRestoreRemembersAThiefWhoJoinedAfterTheBackup(t *testing.T) {
	c := newCluster(t)
	service := storetest.Service("web", warden.DefaultZone, storetest.Reference(c.secret("db")))
	c.do(store.Put(service, 0))
	file := c.backUp()

	late := c.join("late", api.Role_ROLE_WORKER)
	c.do(store.Put(storetest.Placed(storetest.Task(service, 1), late.Id), 0))
	c.evict(late)

	v, _ := prepare(t, input(file, c.export(1)))
	if got := v.Stolen(); len(got) != 1 || got[0].SecretName != "db" || got[0].Theft.Hostname != "late" {
		t.Errorf("Stolen() = %v, want db, stolen from late", got)
	}
}

func TestTheRestoreRemembersAStolenManagerThatJoinedAfterTheBackup(t *testing.T) {
	c := newCluster(t)
	c.secret("db")
	file := c.backUp()
	manager, worker := c.join("manager", api.Role_ROLE_MANAGER), c.join("worker", api.Role_ROLE_WORKER)
	c.evict(manager)
	c.evict(worker)

	v, _ := prepare(t, input(file, c.export(1)))
	wantAll(t, map[string]bool{
		"the root key is stolen":    len(v.ManagerKeys(v.Tombstone(manager.Id)).GetRoots()) > 0,
		"the secret is stolen":      len(v.Stolen()) == 1,
		"the worker was no manager": v.Tombstone(worker.Id).GetCompromised() && !v.Tombstone(worker.Id).WasManager,
	})
}

func TestAConfirmationAfterTheBackupIsNoNewTheft(t *testing.T) {
	c := newCluster(t)
	manager := c.join("manager", api.Role_ROLE_MANAGER)
	c.evict(manager)
	file := c.backUp()
	c.do(&api.Operation{Of: &api.Operation_EndTheft{EndTheft: &api.EndTheft{Kind: api.Kind_KIND_TOMBSTONE, Id: manager.Id}}})
	if _, report := prepare(t, input(file, c.export(1))); strings.Contains(strings.Join(report.Warnings, ""), "as compromised") {
		t.Errorf("the warnings are %q, want none about the theft", report.Warnings)
	}
}

func TestAStolenValueIsRecognisedAfterARestore(t *testing.T) {
	for _, theftFirst := range []bool{true, false} {
		c := newCluster(t)
		thief, secret := c.join("thief", api.Role_ROLE_WORKER), c.secret("db")
		service := storetest.Service("web", warden.DefaultZone, storetest.Reference(secret))
		task := storetest.Placed(storetest.Task(service, 1), thief.Id)
		c.do(store.Put(service, 0), store.Put(task, 0))
		c.do(storetest.Report(task, api.TaskState_TASK_SHUTDOWN))
		file := c.backUp()

		c.evict(thief)
		c.do(must(fingerprint.Due(c.View()))...)
		c.do(store.Delete(stored(c, service)), store.Delete(stored(c, secret)))
		if theftFirst {
			file = c.backUp()
		}

		v, _ := prepare(t, input(file, c.export(1)))
		thieves, err := fingerprint.Thieves(v.Cluster(), v.Fingerprinted(secret), []byte("value"))
		if len(thieves) != 1 || v.Secret(secret.Id) != nil {
			t.Errorf("with the theft before the backup: %t, Thieves() = %v, %v, want one node although the secret is gone", theftFirst, thieves, err)
		}
	}
}
