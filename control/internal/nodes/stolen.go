package nodes

import (
	"bytes"
	"crypto/x509"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/store"
)

// ReportStolen adds the keys and files of compromised hosts to the list of what a thief can still
// use. v must show all zones.
func ReportStolen(r report.Status, v *store.View) {
	c := v.Cluster()
	var root, unlock, further []string
	shown := 0
	for _, t := range v.Tombstones() {
		if t.Theft == nil {
			continue
		}
		if trustsKeyOf(c, t.Theft.RootCert) {
			root = append(root, t.Hostname)
		}
		if c.GetAutolock() && t.Theft.UnlockKeyId == c.UnlockKeyId {
			unlock = append(unlock, t.Hostname)
		}
		if t.Theft.Revoked {
			continue
		}
		if shown++; shown > report.ProblemsMax {
			further = append(further, t.Hostname)
			continue
		}
		kinds := "passwords in variables, configs and volumes; join tokens of other zones; " + hostFiles(t.WasManager)
		if t.WasManager && c.GetRootPlace() == api.RootPlace_ROOT_PLACE_HSM {
			kinds = "the PIN of the HSM; " + kinds
		}
		r.Usable("any other credential that was on "+t.Hostname+" ("+kinds+")",
			"replace those that the host had, give `wardenctl swarm ca crl` to outside programs that trust node certificates, "+
				"and then run `wardenctl secret revoked --node "+t.Id+"`")
	}
	add := func(what string, hosts []string, step string) {
		if slices.Sort(hosts); len(hosts) > 0 {
			r.Usable(what+report.Some(hosts), step)
		}
	}
	add("any other credential that was on ", further, "their steps appear once you have done those above")
	add("the root CA key, stolen from ", root, "run `wardenctl swarm ca --rotate`, and wait until the rotation has ended")
	add("the unlock key, if it was entered on ", unlock, "run `wardenctl swarm unlock-key --rotate`")
}

// trustsKeyOf reports whether a root that the cluster trusts has the key of the certificate.
func trustsKeyOf(c *api.Cluster, certificate []byte) bool {
	stolen, err := x509.ParseCertificate(certificate)
	if err != nil {
		return false
	}
	hasKey := func(root []byte) bool { return bytes.Contains(root, stolen.RawSubjectPublicKeyInfo) }
	return hasKey(c.RootCert) || slices.ContainsFunc(c.OldRoots, func(old *api.OldRoot) bool { return old.LeftNs == 0 && hasKey(old.Cert) })
}
