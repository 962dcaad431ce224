package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/control"
)

// forwarders lists the calls that Server has as deprecated methods.
var forwarders = strings.Fields(`CreateSecret CreateService CreateToken CreateZone Events List Logs
	RemoveNode RemoveSecret RemoveService RemoveZone RevokeToken RotateDEK RotateIssuing RotateSecret
	RotateUnlockKey ScaleService Status UpdateCluster UpdateNode UpdateService`)

// Each deprecated method asks the policy about its own action, even without the interceptor. All
// other calls of the API are unimplemented on a Server.
func TestDeprecatedCallsAreDecided(t *testing.T) {
	w := newWorld(t)
	for name, ctx := range map[string]context.Context{
		"no actor":    t.Context(),
		"a nil actor": control.WithActor(t.Context(), nil),
		"a node":      control.WithActor(t.Context(), &api.Actor{Kind: "node", Name: w.self}),
		"an operator": control.WithActor(t.Context(), &api.Actor{Kind: "operator", Name: "eve"}),
	} {
		refused := func(method string, err error) {
			reason := service + method
			if name == "an operator" {
				reason = "operator eve was removed"
			}
			if slices.Contains(forwarders, method) {
				wantError(t, name+" calls "+method, api.FromError(err), warden.CodeDenied, reason)
			} else if status.Code(err) != codes.Unimplemented {
				t.Errorf("%s calls %s = %v, want Unimplemented", name, method, err)
			}
		}
		for _, m := range api.Control_ServiceDesc.Methods {
			_, err := m.Handler(w.Server, ctx, func(any) error { return nil }, nil)
			refused(m.MethodName, err)
		}
		for _, m := range api.Control_ServiceDesc.Streams {
			refused(m.StreamName, m.Handler(w.Server, untouched{ctx: ctx}))
		}
		secret := &api.CreateSecretRequest{Name: "db", Data: []byte{1}}
		_, err := w.Intercept(ctx, secret, &grpc.UnaryServerInfo{FullMethod: service + "CreateSecret"}, func(context.Context, any) (any, error) {
			t.Errorf("Intercept ran the handler for %s", name)
			return nil, nil
		})
		wantError(t, "Intercept for "+name, api.FromError(err), warden.CodeDenied)
		if secret.Data[0] != 0 {
			t.Errorf("Intercept for %s left the secret's value in the request", name)
		}
	}
	if w.store.View().Index() > 1 {
		t.Error("a denied call reached the log")
	}
}

func TestDeprecatedCallsRun(t *testing.T) {
	w := newWorld(t)
	ctx := control.WithActor(t.Context(), root)
	info := &grpc.UnaryServerInfo{FullMethod: service + "CreateZone"}
	if _, err := w.Intercept(ctx, &api.CreateZoneRequest{Name: "dmz"}, info, func(ctx context.Context, req any) (any, error) {
		return w.CreateZone(ctx, req.(*api.CreateZoneRequest))
	}); err != nil {
		t.Fatalf("CreateZone(dmz) = %v", err)
	}
	list, err := w.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_ZONE, References: []string{"dmz"}})
	if err != nil || len(list.Objects) != 1 {
		t.Errorf("List(dmz) = %v, %v, want the new zone", list, err)
	}
}
