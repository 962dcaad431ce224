package image

import (
	"context"
	"errors"
	"net"
	"net/http"
)

// SetVariant pretends that the processor has this level of amd64, until undo is called.
func SetVariant(variant string) (undo func()) {
	old := platform
	platform.Architecture, platform.Variant = "amd64", variant
	return func() { platform = old }
}

// StayOnLoopback makes this process refuse to dial other hosts, without looking up their names.
func StayOnLoopback() {
	t := transports.inner.(*http.Transport)
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !isLoopback(address) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("the test does not dial " + address)}
		}
		return dial(ctx, network, address)
	}
}

// SetNetwork puts something else in the place of the network, until undo is called.
func SetNetwork(inner http.RoundTripper) (undo func()) {
	old, confine := transports.inner, InProcess()
	transports.inner = inner
	return func() { transports.inner = old; confine() }
}
