package ca

import (
	"crypto/x509"
	"slices"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/cmd/wardenctl/internal/cli"
)

// rootChain returns the CAs above a root in the form that a request needs.
func rootChain(above []*x509.Certificate) *api.RootChain {
	chain := &api.RootChain{}
	for _, c := range above {
		chain.Certs = append(chain.Certs, c.Raw)
	}
	return chain
}

// writeRoots prints the roots that the cluster trusts, the present one first. The CAs above them
// follow, because OpenSSL accepts only a chain that ends in a self-signed certificate.
func writeRoots(c *cli.Run, now *api.Cluster) error {
	roots := [][]byte{now.GetRootCert()}
	for _, old := range now.GetOldRoots() {
		if old.GetLeftNs() == 0 {
			roots = append(roots, old.GetCert())
		}
	}
	warnOfMissingTop(c, now)
	return writeCertificates(c, slices.Concat(roots, now.GetRootChain().GetCerts(), now.GetRootRotation().GetLeavingChain()))
}

// writeCertificates prints each certificate once.
func writeCertificates(c *cli.Run, ders [][]byte) error {
	written := map[string]bool{}
	for _, der := range ders {
		if written[string(der)] {
			continue
		}
		written[string(der)] = true
		if err := writePEM(c, "CERTIFICATE", der); err != nil {
			return err
		}
	}
	return nil
}

// pathOf returns the issuing CA, the root and the CAs above it, or nil if one cannot be read.
func pathOf(now *api.Cluster) []*x509.Certificate {
	path, err := ca.ParseChain([][]byte{now.GetIssuingCert(), now.GetRootCert()})
	above, aboveErr := ca.ParseAbove(now.GetRootChain().GetCerts())
	if err != nil || aboveErr != nil {
		return nil
	}
	return append(path, above...)
}

// warnOfMissingTop warns if the CAs that the cluster knows do not end in a self-signed one.
func warnOfMissingTop(c *cli.Run, now *api.Cluster) {
	path := pathOf(now)
	if path == nil || ca.SelfSigned(path[len(path)-1]) {
		return
	}
	how := "give all CAs up to the top to `wardenctl swarm ca install`, beside the issuing CA"
	if now.GetRootPlace() != api.RootPlace_ROOT_PLACE_ORGANISATION {
		how = "put all CAs up to the top into the file of `wardenctl swarm ca --rotate --ca-cert`"
	}
	c.Warn("%q is an intermediate CA, and the cluster does not know the CAs above it. "+
		"OpenSSL accepts it as a root only with -partial_chain. To have the whole chain checked and printed, %s",
		warden.Clip(path[len(path)-1].Subject.String()), how)
}

// warnOfChain warns if OpenSSL or GnuTLS will refuse nodes under the cluster's chain of CAs.
func warnOfChain(c *cli.Run, now *api.Cluster) {
	warnOfMissingTop(c, now)
	if needed, allowed := ca.WeighDNSName(now.GetId(), pathOf(now)); needed && !allowed {
		c.Warn("programs that use GnuTLS will refuse the certificates of nodes, "+
			"because a CA of the chain does not permit DNS names below %s.invalid", now.GetId())
	}
}
