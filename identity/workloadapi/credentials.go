package workloadapi

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"

	"warden/internal/sensitive"
)

// credentials holds one version of a task's identity, in DER.
type credentials struct {
	id, domain    string // the SPIFFE IDs of the task and of its trust domain
	chain, bundle []byte // nil until the task has an SVID
	key           sensitive.Bytes
	tokens        map[string]token // by audience
	jwtBundle     []byte           // the keys that verify tokens, in JSON
	replaced      chan struct{}    // closed when a newer version exists
}

// parseCredentials reads the result of encodeFiles.
func parseCredentials(files []byte) (*credentials, error) {
	svid, rest, _ := bytes.Cut(files, separator)
	bundle, rest, _ := bytes.Cut(rest, separator)
	keySet, rest, _ := bytes.Cut(rest, separator)
	tokens, key, _ := bytes.Cut(rest, separator)
	c := &credentials{chain: joinBlocks(svid), bundle: joinBlocks(bundle), replaced: make(chan struct{})}
	chain, err := x509.ParseCertificates(c.chain)
	if err != nil || len(chain) == 0 || !hasOneSPIFFEID(chain[0]) {
		return nil, errors.New("the SVID is not a certificate with one SPIFFE ID")
	}
	if len(c.bundle) == 0 {
		return nil, errors.New("the bundle has no certificate")
	}
	if err := c.setTokens(keySet, string(tokens)); err != nil {
		return nil, err
	}
	block, _ := pem.Decode(key)
	if block == nil {
		return nil, errors.New("the key is not in PEM")
	}
	id := chain[0].URIs[0]
	c.id, c.domain, c.key = id.String(), "spiffe://"+id.Host, sensitive.New(block.Bytes)
	return c, nil
}

func hasOneSPIFFEID(cert *x509.Certificate) bool {
	return len(cert.URIs) == 1 && cert.URIs[0].Scheme == "spiffe"
}

// joinBlocks returns the contents of all PEM blocks, one after the other.
func joinBlocks(text []byte) (der []byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		der = append(der, block.Bytes...)
	}
	return der
}
