// Package outsider verifies the certificates of nodes and tasks as other programs do: with the
// real OpenSSL and GnuTLS. Tests that use it are skipped if one of the two is missing.
package outsider

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// Trust is what such a program was given. Roots and Lists are PEM.
type Trust struct {
	Roots  string
	Lists  string // revocation lists; if there are any, OpenSSL wants one for each CA of the chain
	Host   string // the DNS name that the leaf must have, or ""
	Strict bool   // use the strict modes of both programs
}

// Accepts fails the test unless both programs accept the chain, leaf first, for clients and
// servers.
func (tr Trust) Accepts(t testing.TB, chain string) {
	t.Helper()
	for _, server := range []bool{false, true} {
		for _, v := range tr.verify(t, chain, server) {
			if !v.accepted {
				t.Errorf("%s refuses the chain, want it accepted:\n%s", v.command, v.output)
			}
		}
	}
}

// Refuses fails the test unless both programs refuse the chain for servers, and each of them names
// one of the reasons.
func (tr Trust) Refuses(t testing.TB, chain string, reasons ...string) {
	t.Helper()
	for _, v := range tr.verify(t, chain, true) {
		named := false
		for _, reason := range reasons {
			named = named || strings.Contains(v.output, reason)
		}
		if v.accepted || !named {
			t.Errorf("%s: accepted = %t, want a refusal with one of %q:\n%s", v.command, v.accepted, reasons, v.output)
		}
	}
}

type verdict struct {
	command, output string
	accepted        bool
}

func (tr Trust) verify(t testing.TB, chain string, server bool) (verdicts []verdict) {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{"root.pem": tr.Roots, "chain.pem": chain, "warden.crl": tr.Lists} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	openssl, certtool := "-purpose sslclient", "--verify-purpose 1.3.6.1.5.5.7.3.2"
	if server {
		openssl, certtool = "-purpose sslserver", "--verify-purpose 1.3.6.1.5.5.7.3.1"
	}
	if tr.Lists != "" {
		openssl, certtool = openssl+" -crl_check_all -CRLfile warden.crl", certtool+" --load-crl warden.crl"
	}
	if tr.Host != "" {
		openssl, certtool = openssl+" -verify_hostname "+tr.Host, certtool+" --verify-hostname "+tr.Host
	}
	if tr.Strict {
		openssl, certtool = openssl+" -x509_strict -check_ss_sig -auth_level 2", certtool+" --verify-profile medium"
	}
	for _, command := range []string{
		"openssl verify -no-CApath -no-CAstore -CAfile root.pem -untrusted chain.pem " + openssl + " chain.pem",
		"certtool --verify --load-ca-certificate root.pem --infile chain.pem " + certtool,
	} {
		words := strings.Fields(command)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
		testcluster.Need(t, words[0])
		out, err := cmd.CombinedOutput()
		verdicts = append(verdicts, verdict{command, string(out), err == nil})
	}
	return verdicts
}
