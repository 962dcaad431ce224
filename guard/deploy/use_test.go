package deploy

import (
	"context"
	"errors"
	"slices"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// folder is a signer's folder that has a charter, but no values.
type folder struct {
	Zone
	charter *guard.Charter
}

func (f folder) Charter() *guard.Charter { return f.charter }

// deaf is a manager that notes which names a request asks for, and does not answer.
type deaf struct {
	api.ControlClient
	names []string
}

func (d *deaf) Browse(_ context.Context, r *api.BrowseRequest, _ ...grpc.CallOption) (api.Control_BrowseClient, error) {
	d.names = r.Filters[0].Values
	return nil, errors.New("no answer")
}

// An entry concerns only the services that it changes, and those that use a concerned object.
func TestAnEditLeavesOtherServicesAlone(t *testing.T) {
	z := guardtest.New(t, "pci")
	z.Value(&api.ValueLine{Name: "token"}, "x")
	user := z.Spec("user", "true")
	user.Task.Secrets = []*api.SecretReference{{SecretName: "token", Target: "token", Mode: 0o400}}
	z.Order(user)
	for _, release := range []string{"1", "2"} {
		z.Order(z.Spec("web", release))
		z.Order(z.Spec("other", release))
	}
	e := New(folder{charter: z.Charter}, "")
	if err := e.SetService(z.Spec("web", "3")); err != nil {
		t.Fatal(err)
	}
	if orders, _ := e.outdated(); !slices.Equal(orders, z.Charter.Orders("web")[1:]) {
		t.Errorf("outdated() = %v, want only the oldest order of web", orders)
	}
	var manager deaf
	e.readUses(t.Context(), &manager, []removal{{object: valueObject(false, "token")}})
	if want := []string{"user", "web"}; !slices.Equal(manager.names, want) {
		t.Errorf("readUses(the secret) asks for %q, want %q", manager.names, want)
	}
}
