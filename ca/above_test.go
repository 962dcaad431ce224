package ca_test

import (
	"crypto/rand"
	"crypto/x509"
	"slices"
	"testing"

	"warden"
	"warden/ca"
)

// Above finds the chain in a file that also has strangers, namesakes and cross-signed CAs.
func TestAbove(t *testing.T) {
	topKey := got(ca.NewKey())
	top := got(x509.ParseCertificate(orgRoot(topKey, nil)))
	middle, middleKey := caUnder(t, caNamed("middle"), top, topKey)
	low, _ := caUnder(t, caNamed("low"), middle, middleKey)
	namesake, _ := caUnder(t, caNamed("middle"), top, topKey)
	loop := got(x509.ParseCertificate(got(x509.CreateCertificate(rand.Reader, top, middle, topKey.Public(), middleKey))))
	type certs = []*x509.Certificate
	for i, x := range []struct{ given, want certs }{
		{certs{low}, nil},
		{certs{top, low}, nil},
		{certs{namesake, loop, top, low, middle}, certs{middle, top}},
		{certs{loop, middle}, certs{middle, loop}},
	} {
		if above := ca.Above(low, x.given); !slices.Equal(above, x.want) {
			t.Errorf("Above(case %d) = %d certificates, want another chain of %d", i, len(above), len(x.want))
		}
	}
	most := 4 * warden.CertBytesMax / len(top.Raw)
	_, err := ca.ParseAbove(slices.Repeat([][]byte{top.Raw}, most))
	wantCode(t, "ParseAbove(as many bytes as may be)", err, "")
	_, err = ca.ParseAbove(slices.Repeat([][]byte{top.Raw}, most+1))
	wantCode(t, "ParseAbove(too many bytes)", err, warden.CodeTooLarge)
}

func TestWeighDNSName(t *testing.T) {
	for _, x := range []struct {
		permitted, excluded []string
		needed, allowed     bool
	}{
		{nil, nil, false, true},
		{[]string{"invalid"}, nil, true, true},
		{[]string{"example.com", ".Cluster.invalid"}, nil, true, true},
		{[]string{"example.com", "other.invalid"}, nil, true, false},
		{[]string{"invalid"}, []string{"cluster.invalid"}, true, false},
		{nil, []string{"example.com"}, false, true},
		{nil, []string{".invalid"}, false, false},
		{nil, []string{""}, true, false},
	} {
		path := []*x509.Certificate{{}, {PermittedDNSDomains: x.permitted, ExcludedDNSDomains: x.excluded}, {}}
		if needed, allowed := ca.WeighDNSName("cluster", path); needed != x.needed || allowed != x.allowed {
			t.Errorf("WeighDNSName(permitted %q, excluded %q) = %t, %t, want %t, %t", x.permitted, x.excluded, needed, allowed, x.needed, x.allowed)
		}
	}
}
