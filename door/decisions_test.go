package door

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"warden"
	"warden/ca"
)

func TestADoorNeedsAPolicyAndAHandler(t *testing.T) {
	handle := func(context.Context, *Conn) {}
	s := &Server{cfg: Config{
		Handlers:    map[string]func(context.Context, *Conn){warden.DoorNode: handle, warden.DoorControl: handle, "other": handle},
		Certificate: func() *tls.Certificate { return new(tls.Certificate) },
	}}
	for name, want := range map[string]warden.Code{
		warden.DoorNode:    "",
		warden.DoorPeer:    warden.CodeInvalid,
		warden.DoorControl: warden.CodeInvalid, // Config.Operators is not set.
		"other":            warden.CodeInvalid,
	} {
		if _, err := s.configFor(new(Conn), &tls.ClientHelloInfo{SupportedProtos: []string{name}}); warden.CodeOf(err) != want {
			t.Errorf("configFor(%s) = %v, want [%s]", name, err, want)
		}
	}
}

// A client that hangs up has not failed to authenticate, except at the join door.
func TestWhichBrokenHandshakesAreHangUps(t *testing.T) {
	for _, err := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed} {
		for door, want := range map[string]warden.Code{warden.DoorNode: warden.CodeUnavailable, warden.DoorJoin: warden.CodeUnauthentic} {
			if got := warden.CodeOf(broken(err, door)); got != want {
				t.Errorf("broken(%v, %s) = [%s], want [%s]", err, door, got, want)
			}
		}
	}
}

func TestASelfSignedCertificateNeedsAnOperatorsKey(t *testing.T) {
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for public, want := range map[any]warden.Code{key.Public(): "", nil: warden.CodeDenied} {
		c := new(Conn)
		err := DockerPort{}.read(c, []*x509.Certificate{{PublicKey: public}})
		if hasKey := c.Operator.KeyHash != [32]byte{}; warden.CodeOf(err) != want || hasKey != (want == "") {
			t.Errorf("read(a %T) = %v with the key %x, want [%s]", public, err, c.Operator.KeyHash, want)
		}
	}
}

func TestATableHasTwoLimits(t *testing.T) {
	var conns table
	for i, c := range []struct {
		id   string
		want bool
	}{{"a", true}, {"a", true}, {"a", false}, {"b", true}, {"c", false}} {
		if _, _, added := conns.add(c.id, new(Conn), 2, 3); added != c.want {
			t.Errorf("add(%s) as call %d = %t, want %t", c.id, i+1, added, c.want)
		}
	}
}

// The fair share of handshakes depends on the number of sources.
func TestASourceEndsWithItsLastHandshake(t *testing.T) {
	var h handshakes
	conns := []*Conn{{Remote: netip.IPv6Loopback()}, {Remote: netip.IPv6Loopback()}}
	for _, c := range conns {
		h.begin(c)
	}
	for i, want := range []int{1, 0} {
		h.end(conns[i])
		if len(h.sources) != want {
			t.Errorf("after %d of 2 handshakes have ended, there are %d sources, want %d", i+1, len(h.sources), want)
		}
	}
}

// failing is a listener that returns its errors, one for each call.
type failing struct {
	net.Listener
	errs []error
}

func (l *failing) Close() error { return nil }

func (l *failing) Accept() (net.Conn, error) {
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, err
}

func TestServeOutlastsALackOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}
		err := s.Serve(t.Context(), &failing{errs: []error{syscall.EMFILE, os.ErrDeadlineExceeded, net.ErrClosed}})
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Serve = %v, want the listener's timeout", err)
		}
	})
}
