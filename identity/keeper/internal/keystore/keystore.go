// Package keystore puts the identity of a task into the formats of programs that cannot read a key
// and its certificate from two PEM files. It does no I/O.
package keystore

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
)

// password opens the key stores. Java reads no key that lacks a password. The password is public,
// and only the mode of a file protects the key.
const password = "changeit"

// Derive returns combined.pem, keystore.p12, pgjdbc.p12 and truststore.p12. For a task with a
// company certificate, it also returns company-combined.pem and company.p12. The caller wipes their
// data. Errors: CodeInvalid. No error quotes the key.
func Derive(id executor.IdentityFiles) (files []executor.DerivedFile, err error) {
	err = id.Key.Use(func(key []byte) error {
		trust, err := trustStore(id.Bundle)
		if err != nil {
			return err
		}
		keys, err := keyStore(id.SVID, key)
		if err != nil {
			return err
		}
		named, err := withUserAlias(keys)
		if err != nil {
			return err
		}
		company, err := companyFiles(id.Company, key)
		if err != nil {
			return err
		}
		files = []executor.DerivedFile{
			{Name: "combined.pem", Data: sensitive.New(slices.Concat(id.SVID, key))},
			{Name: "keystore.p12", Data: sensitive.New(keys)},
			{Name: "pgjdbc.p12", Data: sensitive.New(named)},
			{Name: "truststore.p12", Data: sensitive.New(trust), Public: true},
		}
		files = append(files, company...)
		return nil
	})
	return files, warden.Recode(warden.CodeInvalid, "encoding the PKCS #12 stores", err)
}

func companyFiles(chainPEM, keyPEM []byte) ([]executor.DerivedFile, error) {
	if len(chainPEM) == 0 {
		return nil, nil
	}
	keys, err := keyStore(chainPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	return []executor.DerivedFile{
		{Name: "company-combined.pem", Data: sensitive.New(slices.Concat(chainPEM, keyPEM))},
		{Name: "company.p12", Data: sensitive.New(keys)},
	}, nil
}

func keyStore(chainPEM, keyPEM []byte) ([]byte, error) {
	certs, err := certificates(chainPEM)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return nil, errors.New("the key is not in PEM")
	}
	defer clear(block.Bytes)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errors.New("the key is not in PKCS #8")
	}
	// The library's newer encodings need Java 26. Iterations would only slow down a task's start.
	return pkcs12.Modern2023.WithIterations(1).Encode(key, certs[0], certs[1:], password)
}

// trustStore returns a store that Java opens with any password, and without one.
func trustStore(bundle []byte) ([]byte, error) {
	certs, err := certificates(bundle)
	if err != nil {
		return nil, err
	}
	// Java keeps one entry for each alias, and the CAs of a rotation have the same subject.
	var entries []pkcs12.TrustStoreEntry
	for _, c := range certs {
		entries = append(entries, pkcs12.TrustStoreEntry{Cert: c, FriendlyName: fmt.Sprintf("warden-%x", sha256.Sum256(c.Raw))})
	}
	return pkcs12.Passwordless.EncodeTrustStoreEntries(entries, "")
}

// certificates returns at least one certificate, or an error.
func certificates(text []byte) (certs []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		return nil, errors.New("a file has no certificate")
	}
	return certs, nil
}
