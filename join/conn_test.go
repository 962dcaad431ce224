package join_test

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"syscall"
	"testing"

	"warden"
	"warden/ca"
	"warden/join"
	"warden/tokens"
)

type countedWrites struct {
	net.Conn
	writes int
}

func (c *countedWrites) Write(p []byte) (int, error) {
	c.writes++
	return c.Conn.Write(p)
}

func TestRequestTravelsWithTheHandshake(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	conn := &countedWrites{Conn: must[net.Conn](t)(net.Dial("tcp", addr))}
	_, err := join.Join(t.Context(), addr, c.mint(t, tokens.Rule{Role: ca.RoleWorker, Zone: "default"}), newRequest(t),
		func(context.Context, string) (net.Conn, error) { return conn, nil })
	if err != nil || conn.writes != 2 {
		t.Errorf("Join() = %v after %d writes, want success after 2", err, conn.writes)
	}
}

func TestRefusedManagerGetsAnAlert(t *testing.T) {
	other, failure := serverConfig(newCluster(t).manager(t)), make(chan error, 1)
	addr := listen(t, func(raw net.Conn) { failure <- tls.Server(raw, other).Handshake() })
	_, err := join.Join(t.Context(), addr, newCluster(t).mint(t, tokens.Rule{}), newRequest(t), nil)
	wantCode(t, "joining another cluster", err, warden.CodeWrongRoot)
	if err := <-failure; err == nil || !strings.Contains(err.Error(), "bad certificate") {
		t.Errorf("the manager's Handshake() = %v, want the alert about a bad certificate", err)
	}
}

// resetAtEnd reports the end of the connection as a reset.
type resetAtEnd struct{ net.Conn }

func (c resetAtEnd) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		err = syscall.ECONNRESET
	}
	return n, err
}

// The kernel resets a connection that the manager closes with unread bytes. A client that reads to
// the end must get TLS's close_notify first, after a grant and after a refusal.
func TestReplyEndsWithCloseNotify(t *testing.T) {
	c := newCluster(t)
	addr := c.serve(t, c.manager(t))
	for want, issuer := range map[warden.Code]*cluster{"": c, warden.CodeUnknownToken: newCluster(t)} {
		conn := tls.Client(resetAtEnd{must[net.Conn](t)(net.Dial("tcp", addr))}, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{warden.DoorJoin}})
		defer conn.Close()
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		r := &raw{conn, exporterOf(t, conn)}
		r.Write(frameOf(t, r.valid(t, issuer.mint(t, tokens.Rule{}))))
		if got := readReply(t, r).GetError().GetCode(); got != string(want) {
			t.Errorf("the reply has the code %q, want %q", got, want)
		}
	}
}
