package main

import (
	"path/filepath"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// An older node or manager could not read the charter beyond the entry, so nothing is signed.
func TestSignedSecretEnvWaitsForNodesAndManagers(t *testing.T) {
	k := newDesk(t)
	const forbid = "zone update --secret-env forbid pci"
	node := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER))
	node.Zone, node.Description.ApplyVersion = "pci", warden.SecretEnvVersion-1
	k.lie.Store(new(func(reply any) {
		if list, ok := reply.(*api.ListReply); ok && len(list.Objects) > 0 && list.Objects[0].GetNode() != nil {
			list.Objects = append(list.Objects, store.Wrap(node))
		}
	}))
	k.refuses(forbid, "node w1 is too old")
	k.lie.Store(nil)

	k.serveAt(warden.SecretEnvVersion-1, filepath.Join(t.TempDir(), "old"))
	k.refuses(forbid, "--secret-env")
	k.serve(filepath.Join(t.TempDir(), "new"))
	k.upload()
	k.signs(forbid, "secret_env_forbidden")
}
