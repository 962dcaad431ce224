package ca

import "crypto/x509"

// Template returns the certificate that Issue will sign.
func (v *Vetted) Template() *x509.Certificate { return v.template }

// ForgetIssuers makes Verify judge as in a new process.
func ForgetIssuers() {
	knownIssuers.mu.Lock()
	defer knownIssuers.mu.Unlock()
	knownIssuers.known = nil
}

// KnownIssuers returns how many are remembered.
func KnownIssuers() int {
	knownIssuers.mu.RLock()
	defer knownIssuers.mu.RUnlock()
	return len(knownIssuers.known)
}
