package main

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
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
	if o, err := spiffeBundle(w); err != nil || writeObject(&text, o) != nil {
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

// stuckRotation is a cluster whose rotation waits for a node that is down.
type stuckRotation struct{ api.ControlClient }

func (stuckRotation) IdentityStatus(context.Context, *api.IdentityStatusRequest, ...grpc.CallOption) (*api.IdentityStatusReply, error) {
	return &api.IdentityStatusReply{Ca: &api.WorkloadCA{Rotation: &api.IdentityRotation{}}, LateNodes: []*api.LateNode{{Hostname: "w1", Down: true}}}, nil
}

func TestRotateNamesTheLateNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes strings.Builder
		c := &cli{console: console{stdout: &checkedWriter{w: io.Discard}, stderr: &notes}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := c.followIdentityRotation(ctx, &daemon{control: stuckRotation{}}, false)
		if warden.CodeOf(err) != warden.CodeTimeout || !strings.Contains(err.Error(), "w1 (down)") || strings.Count(notes.String(), "w1 (down)") != 1 {
			t.Errorf("followIdentityRotation = %v after %q, want a timeout and one note that name the node", err, &notes)
		}
	})
}
