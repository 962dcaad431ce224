package fuzz_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
)

// This file holds the calls of FuzzControl for the workload CA.

func rotateIdentity(c *controlled) proto.Message {
	return &api.RotateIdentityRequest{OverlapNs: []*int64{nil, new(int64), new(int64(time.Hour)), new(int64(-1))}[c.in.pick(4)], Compromised: c.in.pick(2) == 1}
}

func checkRotateIdentity(c *controlled, k *call, before, after *store.View) {
	was, is := before.Cluster().WorkloadCa, after.Cluster().WorkloadCa
	if is == nil || was != nil && (!bytes.Equal(was.Cert, is.Cert) || len(is.NextCert) == 0) {
		c.t.Fatalf("RotateIdentity(%v) made %v of %v, want a first CA or a next CA", k.req, is, was)
	}
}

func issueIdentity(c *controlled) proto.Message {
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		c.t.Fatal(err)
	}
	if c.in.pick(4) == 3 {
		csr[c.in.pick(len(csr))]++
	}
	return &api.IssueIdentityRequest{Name: []string{"db", "mail", "db.example.org", "../zone"}[c.in.pick(4)], Csr: csr,
		TtlNs: []int64{0, 0, int64(time.Hour), 1<<63 - 1}[c.in.pick(4)], DnsNames: []string{"db.example.org", "db", "*"}[:c.in.pick(4)]}
}

func checkIssueIdentity(c *controlled, k *call, _, after *store.View) {
	cert, err := x509.ParseCertificate(k.reply.(*api.IssueIdentityReply).Cert)
	if err != nil || !slices.ContainsFunc(after.Cluster().WorkloadCa.Externals, func(e *api.ExternalIdentity) bool {
		return cert.URIs[0].Path == "/external/"+e.Name && bytes.Equal(e.Serial, cert.SerialNumber.Bytes())
	}) {
		c.t.Fatalf("IssueIdentity(%v) returned a certificate without a record (%v)", k.req, err)
	}
}
