package control

import (
	"context"
	"net/netip"
	"testing"
)

// ResolveWith replaces the resolver for managers' host names until the test ends.
func ResolveWith(t *testing.T, resolve func(ctx context.Context, network, host string) ([]netip.Addr, error)) {
	old := lookUpIP
	lookUpIP = resolve
	t.Cleanup(func() { lookUpIP = old })
}
