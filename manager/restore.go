package manager

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"strings"

	"warden"
	"warden/store"
)

// CheckLost returns CodeInUse if a manager of the backup's view still answers at its address,
// because two clusters would then fight over the nodes. A locked manager does not answer.
func CheckLost(ctx context.Context, backup *store.View) error {
	root, err := x509.ParseCertificate(backup.Cluster().GetRootCert())
	if err != nil {
		return warden.Recode(warden.CodeCorrupt, "reading the root certificate", err)
	}
	// A manager proves who it is before it looks at the client's certificate, so none is needed.
	cfg := Config{ClusterID: backup.Cluster().Id, Root: func() *x509.Certificate { return root }, Certificate: func() *tls.Certificate { return nil }}
	if up := answering(ctx, cfg, backup, backup.Managers()); len(up) > 0 {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "managers of this cluster are up: %s", strings.Join(up, ", ")),
			"a surviving manager has a newer state than the backup: if its cluster has no majority, run `warden recover` there, "+
				"which loses fewer changes. To restore anyway, stop the daemons of all managers first")
	}
	return nil
}

// Restore writes the state of a restored manager into cfg.Dir. See store.Seed.Write.
func Restore(cfg Config, seed *store.Seed, records func(func(line []byte) error) error) error {
	t := loneTransport(cfg)
	defer t.Close()
	return seed.Write(storeConfig(cfg, t), records)
}
