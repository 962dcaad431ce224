package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"

	"warden/api"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/ui"
)

func TestGoSpiffeReadsTheBundle(t *testing.T) {
	f := newFakeManager(time.Now())
	for range 2 {
		if _, err := f.RotateIdentity(t.Context(), &api.RotateIdentityRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	w := f.cluster().WorkloadCa
	var text bytes.Buffer
	if o, err := ca.SpiffeBundle(w); err != nil || ui.WriteObject(&text, o) != nil {
		t.Fatalf("spiffeBundle = %v, %v", o, err)
	}
	bundle, err := spiffebundle.Parse(spiffeid.RequireTrustDomainFromString("example.org"), text.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	if sequence, _ := bundle.SequenceNumber(); sequence != w.Sequence || len(bundle.X509Authorities()) != 2 {
		t.Errorf("the bundle is %s, want two CAs and the sequence %d", &text, w.Sequence)
	}
}
