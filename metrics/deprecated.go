package metrics

import (
	"context"
	"log/slog"
	"net"

	"warden/api"
)

// Address returns the address to listen on for a value of --metrics, and whether other hosts can
// reach that address.
//
// Deprecated: use Purpose.Address.
func Address(flag string) (addr string, exposed bool, err error) { return Purpose.Address(flag) }

// Listen opens the address that a value of --metrics names.
//
// Deprecated: use Purpose.Listen.
func Listen(flag string, logger *slog.Logger) (net.Listener, error) {
	return Purpose.Listen(flag, logger)
}

// Serve answers scrapes on l until ctx ends.
//
// Deprecated: use Purpose.Serve with Handler.
func Serve(ctx context.Context, l net.Listener, facts func() *api.Facts, logger *slog.Logger) error {
	return Purpose.Serve(ctx, l, Handler(facts, logger), logger)
}
