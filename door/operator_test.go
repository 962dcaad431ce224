package door_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"io"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/ca"
	"warden/door"
)

// operators returns the rules of a world's operators' door. A key is known if w.operatorOf has it.
// A refused client is sent the code of its refusal.
func (w *world) operators() *door.Operators {
	return &door.Operators{
		Admit: func(_ context.Context, hash [32]byte, _ netip.Addr) (door.Operator, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.operatorOf[hash] == "" {
				return door.Operator{}, warden.Errorf(warden.CodeDenied, "", "unknown key")
			}
			return door.Operator{ID: w.operatorOf[hash], KeyHash: hash}, nil
		},
		Keep: func(o door.Operator) (time.Time, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if !time.Now().Before(w.keysExpire) {
				return w.keysExpire, warden.Errorf(warden.CodeExpired, "", "expired key")
			}
			return w.keysExpire, w.shut[o.ID]
		},
		Refuse: func(_ context.Context, c *door.Conn) {
			io.WriteString(c, string(warden.CodeOf(c.Refusal)))
			io.Copy(io.Discard, c)
		},
	}
}

// operator returns the certificate of a new key, which belongs to the operator id unless id is "".
func (w *world) operator(t *testing.T, id string) *tls.Certificate {
	t.Helper()
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	hash, _ := ca.KeyHash(key.Public())
	w.set(func() { w.operatorOf[hash] = id })
	return selfSigned(t, key)
}

func selfSigned(t *testing.T, key crypto.Signer) *tls.Certificate {
	t.Helper()
	cert, err := door.SelfSigned(key)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// inMemory runs f with a world whose clock is synctest's. dial shakes hands at the operators' door.
func inMemory(t *testing.T, f func(t *testing.T, w *world, dial func(*tls.Certificate) *tls.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipes()
		w := newWorld(t, l, time.Now().Add(-time.Hour), map[string]func(context.Context, *door.Conn){})
		w.handlers[warden.DoorControl] = func(ctx context.Context, c *door.Conn) { w.entered <- c; <-ctx.Done() }
		f(t, w, func(cert *tls.Certificate) *tls.Conn {
			raw := l.dial()
			t.Cleanup(func() { raw.Close() })
			conn := tls.Client(raw, &tls.Config{NextProtos: []string{warden.DoorControl}, InsecureSkipVerify: true, Certificates: []tls.Certificate{*cert}})
			if err := conn.Handshake(); err != nil {
				t.Fatal(err)
			}
			return conn
		})
	})
}

func TestOperatorsDoorRefusesOtherCertificates(t *testing.T) {
	w := onLoopback(t, map[string]func(context.Context, *door.Conn){warden.DoorControl: func(context.Context, *door.Conn) { t.Error("a client got in") }})
	node, id := w.leaf(t, ca.RoleManager, warden.NewID(), time.Hour, time.Now())
	w.set(func() { w.operatorOf[id.KeyHash] = "alice" })
	slow, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	copied := w.operator(t, "alice")
	copied.PrivateKey = w.operator(t, "").PrivateKey
	for _, c := range []struct {
		what string
		cert *tls.Certificate
		want warden.Code
	}{
		{"no certificate", nil, warden.CodeUnauthentic},
		{"a node's leaf", node, warden.CodeWrongRole},
		{"an RSA key", selfSigned(t, slow), warden.CodeInvalid},
		{"an operator's certificate without its key", copied, warden.CodeUnauthentic},
	} {
		w.dial(t, c.cert, warden.DoorControl)
		if r := <-w.refused; warden.CodeOf(r.err) != c.want {
			t.Errorf("%s is refused with %v [%s], want [%s]", c.what, r.err, warden.CodeOf(r.err), c.want)
		}
	}
}

func TestRefusedOperatorsAreToldAndBounded(t *testing.T) {
	inMemory(t, func(t *testing.T, w *world, dial func(*tls.Certificate) *tls.Conn) {
		start, conn := time.Now(), dial(w.operator(t, ""))
		synctest.Wait()
		if shaking, live := w.server.Handshakes(), w.server.Operators(); shaking != 1 || live != 0 {
			t.Errorf("a stranger counts as %d handshakes and %d connections, want 1 and 0", shaking, live)
		}
		if told, _ := io.ReadAll(conn); string(told) != "denied" || time.Since(start) != 5*time.Second {
			t.Errorf("a stranger is told %q and closed after %s, want denied and 5s", told, time.Since(start))
		}

		conn = dial(w.operator(t, ""))
		go io.Copy(io.Discard, conn)
		if n, err := conn.Write(make([]byte, 1<<20)); err == nil || n > 128<<10 {
			t.Errorf("a stranger could send %d bytes: %v", n, err)
		}

		alice := w.operator(t, "alice")
		for range 64 {
			dial(alice)
			<-w.entered
		}
		if told, _ := io.ReadAll(dial(alice)); string(told) != "limited" {
			t.Errorf("the 65th connection is told %q, want limited", told)
		}
		dial(w.operator(t, "bob"))
		<-w.entered
		if nodes, live := w.server.Live(), w.server.Operators(); nodes != 0 || live != 65 {
			t.Errorf("the tables hold %d connections of nodes and %d of operators, want 0 and 65", nodes, live)
		}
	})
}

// Removing an operator cuts only that operator's connection, for good, and Hold delays only its
// closing. The connection of a renewed key ends at the new expiry.
func TestOperatorsConnectionsEnd(t *testing.T) {
	inMemory(t, func(t *testing.T, w *world, dial func(*tls.Certificate) *tls.Conn) {
		client := dial(w.operator(t, "alice"))
		alice := <-w.entered
		dial(w.operator(t, "bob"))
		bob := <-w.entered
		synctest.Wait()

		release := alice.Hold()
		w.set(func() { w.shut["alice"] = warden.Errorf(warden.CodeDenied, "", "removed") })
		w.server.Rejudge("alice")
		if cause := context.Cause(alice.Context()); warden.CodeOf(cause) != warden.CodeDenied || bob.Check() != nil {
			t.Errorf("after the removal of alice, her connection has ended with %v, and bob's with %v", cause, bob.Check())
		}
		w.set(func() { delete(w.shut, "alice") })
		if err := alice.Check(); warden.CodeOf(err) != warden.CodeDenied {
			t.Errorf("Check of a connection that was cut = %v, want [denied] for good", err)
		}
		start := time.Now()
		time.AfterFunc(time.Minute, release)
		io.ReadAll(client)
		if took := time.Since(start); took < time.Minute || took > time.Minute+3*time.Second {
			t.Errorf("a connection that is held for a minute closes after %s", took)
		}

		renewed := time.Now().Add(2*time.Hour + time.Second)
		w.set(func() { w.keysExpire = renewed })
		<-bob.Context().Done()
		if err := bob.Check(); warden.CodeOf(err) != warden.CodeExpired || !time.Now().Equal(renewed) {
			t.Errorf("the connection of a renewed key ends at %s with %v, want [expired] at %s", time.Now(), err, renewed)
		}
	})
}
