package state_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A manager of apply version 7 stores fields that it does not know, and leaves them out of its
// audit records. Until the cluster has a higher version, a newer manager must write the same ones.
func TestAuditRecordsOfVersion7LackNewerFields(t *testing.T) {
	w := newWorldOf(t, warden.AuditVersion)
	network, operator := storetest.Network("back", "pci"), &api.Operator{Id: warden.NewID(), Name: "dana", Subjects: []string{"CN=dana"}}
	network.Options = map[string]string{"encrypted": ""}
	for _, op := range (ops{
		put(w.s.View().Zone("pci"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{ReadApi: true} }),
		put(w.s.View().Service(w.web.Id), func(s *api.Service) {
			s.Spec.DockerFields, s.Spec.Task.Container = map[string]string{"a": "b"}, &api.Container{NoNewPrivileges: true}
		}),
		put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApiCaCert, c.SealedApiCaKey = []byte("cert"), []byte("key") }),
		store.Put(network, 0), store.Put(operator, 0),
	}) {
		w.ok(op)
		records := bytes.Join(w.s.Audited(), nil)
		for _, name := range []string{"read_api", "docker_fields", "no_new_privileges", "api_ca", "options", "subjects"} {
			if len(records) == 0 || bytes.Contains(records, []byte(name)) {
				t.Errorf("the records = %s, want a record without %s", records, name)
			}
		}
	}
}
