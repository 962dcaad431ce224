package restore_test

import (
	"testing"

	"warden"
	"warden/api"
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
		"no other exposure is repeated":              len(v.Exposures()) == 3,
		"a theft that was noticed later still shows": v.Tombstone(retired.Id).GetCompromised(),
	})
}
