package clusterhealth

import (
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
)

// CompanyWarning returns how long before the end of its chain a company CA needs attention. That is
// a quarter of the life of the certificate that expires first, and at most CAWarning.
func CompanyWarning(issuer *api.CompanyIssuer) (warning time.Duration) {
	for _, der := range issuer.GetChain() {
		if cert, err := x509.ParseCertificate(der); err == nil && warden.Nanos(cert.NotAfter) == issuer.ChainNotAfterNs {
			warning = max(warning, cert.NotAfter.Sub(cert.NotBefore)/4)
		}
	}
	return min(warning, CAWarning)
}
