package status

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/guard"
	"warden/internal/clients/finding"
	"warden/store"
)

// near reports whether so much of a limit is used that status warns about it.
func near(used, limit int) bool { return used >= limit*9/10 }

// nearLimits names the lists that are about to reach their limits, and that only an operator can
// shorten. Pure.
func nearLimits(v *store.View, now time.Time) (found finding.List) {
	c := v.Cluster()
	hosts := slices.DeleteFunc(slices.Clone(c.GetWorkloadCa().GetExternals()), func(e *api.ExternalIdentity) bool {
		return e.NotAfterNs < now.UnixNano()
	})
	removeWith := func(noun string) string { return "delete the unused ones for good with `wardenctl " + noun + " rm`" }
	for _, list := range []struct {
		what        string
		used, limit int
		advice      string
	}{
		{"nodes", len(v.Nodes()), warden.NodesMax, removeWith("node")},
		{"services", len(v.Services()), warden.ServicesMax, removeWith("service")},
		{"secrets", len(v.Secrets()), warden.SecretsMax, removeWith("secret")},
		{"configs", len(v.Configs()), warden.SecretsMax, removeWith("config")},
		{"networks", len(v.Networks()), warden.NetworksMax, removeWith("network")},
		{"volumes", len(v.Volumes()), warden.VolumesMax, removeWith("volume")},
		{"zones", len(v.Zones()), warden.ZonesMax, removeWith("zone")},
		{"operators", len(v.Operators()), warden.OperatorsMax, removeWith("operator")},
		{"outside hosts", len(hosts), warden.ExternalsMax, "a host stops counting when its certificate expires"},
		{"distrusted issuing CAs", c.Distrusted(), api.DistrustedOrdinaryMax, api.HowToEmptyDistrusted},
	} {
		if near(list.used, list.limit) {
			found.Add(finding.NearLimit, list.used, list.what, list.limit, list.advice)
		}
	}
	return slices.Concat(found, longChains(v, guard.ChainBytesMax), report.PerNode(crowdedFiles(v)))
}

// longChains names the guarded zones whose chains have nearly bytesMax.
func longChains(v *store.View, bytesMax int) (found finding.List) {
	for _, z := range v.Zones() {
		size := 0
		for i := range z.GetGuard().GetLength() {
			size += proto.Size(v.CharterEntry(z.Name, i+1))
		}
		if near(size, bytesMax) {
			found.Add(finding.LongChain, z.Name, size>>20, bytesMax>>20)
		}
	}
	return found
}

// crowdedFiles names the secrets and configs that may soon have no version to spare for a rotation.
func crowdedFiles(v *store.View) (found finding.List) {
	var rollbacks map[string]bool
	for _, f := range slices.Concat(v.Secrets(), v.Configs()) {
		if f.CurrentVersion < warden.SecretVersionsMax/2 { // Most files need no closer look.
			continue
		}
		kept := len(v.SecretVersions(f.Id))
		if near(kept, warden.SecretVersionsMax) {
			if rollbacks == nil {
				rollbacks = secrets.RollbackVersions(v)
			}
			kept -= len(secrets.UnusedVersions(v, f, rollbacks))
		}
		if near(kept, warden.SecretVersionsMax) {
			found.Add(finding.ManyVersions, lookup.NounOf(f), f.Name, kept, warden.SecretVersionsMax, secrets.FreeVersions(f))
		}
	}
	return found
}
