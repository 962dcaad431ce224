package door

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net/netip"
	"sync"
	"time"

	"warden"
	"warden/ca"
)

// Limits of the operators' door. Operators have a table of their own, so that they cannot take the
// places of nodes.
const (
	operatorConnsMax = 2048
	connsPerOperator = 64
	// connsPerShared is the limit for keys from ID tokens, of which one operator has hundreds.
	connsPerShared = 512
	// connsReserved connections are left to the other keys, so that an invited admin gets in.
	connsReserved = 512
	// A refused client has refusalTime to ask for the reason, and may send refusalBytes. The bytes
	// cover the first flow-control window of HTTP/2, so that a large request gets its answer too.
	refusalTime  = 5 * time.Second
	refusalBytes = 96 << 10
	// recheckEvery bounds how late a key's expiry is noticed after the clock was set forward.
	recheckEvery = 10 * time.Second
)

// Operator describes the client of a connection at the operators' door, as of its handshake.
type Operator struct {
	ID, Name string
	KeyID    string
	KeyHash  [32]byte // SHA-256 of the public key (SPKI) that the client has proven
	Grants   string   // the grants as text, so that Operators.Keep can notice a change
	Person   string   // who holds a key from an ID token; otherwise empty
	Voucher  Voucher  // set instead of KeyHash for a client of a CA at Docker's port
}

// sharedSuffix follows an operator's ID in the name under which keys from ID tokens are counted.
const sharedSuffix = "/oidc"

// Share returns the name under which the connections and calls of the key are counted. Keys from ID
// tokens count apart, so that CI jobs do not lock out the operator's other keys.
func (o Operator) Share() string {
	if o.Person != "" {
		return o.ID + sharedSuffix
	}
	return o.ID
}

// Operators holds the decisions of the operators' door, warden.DoorControl. No CA signs for
// operators: a client presents a self-signed certificate, of which only the key counts.
type Operators struct {
	// Admit finds the operator who has the key. It is called after the client has proven the key,
	// and may block until ctx ends.
	Admit func(ctx context.Context, keyHash [32]byte, remote netip.Addr) (Operator, error)
	// Keep decides whether an admitted operator may keep the connection, and until when. It must
	// not block.
	Keep func(Operator) (until time.Time, err error)
	// Refuse serves a refused connection, only to tell the client c.Refusal. A TLS alert could not
	// carry the reason. The connection still counts as a handshake, and is closed after a few
	// seconds.
	Refuse func(ctx context.Context, c *Conn)
}

// SelfSigned returns the certificate with which an operator presents key to Dial. Managers ignore
// its name and its dates.
func SelfSigned(key crypto.Signer) (*tls.Certificate, error) {
	own := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Warden operator"},
		// no expiry (RFC 5280 §4.1.2.5)
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating the operator's certificate", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// readOperatorKey runs during the handshake, before the client has proven its key. It refuses the
// leaves of nodes, and types of keys that are expensive to verify. The certificate's signature is
// not checked, because the handshake proves the key.
func readOperatorKey(c *Conn, leaf *x509.Certificate) (err error) {
	if !bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
		return warden.Errorf(warden.CodeWrongRole, "entering "+c.Door, "the certificate is not self-signed, so it is not an operator's")
	}
	c.Operator.KeyHash, err = ca.KeyHash(leaf.PublicKey)
	return err
}

// entrance holds what differs between the ports that lead to the operators' door.
type entrance struct {
	shaking        *handshakes
	admit          func() (Operator, error)
	handle, refuse func(context.Context, *Conn)
}

// serveOperator handles a connection at the operators' door from the end of its handshake until it
// closes. first is the reader that has limited the handshake, and ctx is the context of Serve.
func (s *Server) serveOperator(ctx context.Context, c *Conn, first *bounded, e entrance) {
	leave := func() { s.operators.remove(c.Operator.Share(), c) }
	defer leave()
	c.Refusal = s.enterOperator(c, e.admit)
	if c.Refusal != nil {
		leave()
		s.refused(c, c.Refusal)
		first.left = refusalBytes
		defer time.AfterFunc(refusalTime, func() { c.Close() }).Stop()
		e.refuse(c.ctx, c)
		return
	}
	e.shaking.end(c)
	first.left = -1
	c.raw.SetDeadline(time.Time{})
	defer context.AfterFunc(ctx, func() { c.cut(errStops) })()
	var keeping sync.WaitGroup
	defer keeping.Wait()
	defer c.Close()
	keeping.Go(func() { // ends with the connection
		for {
			until, err := s.keep(c)
			if err != nil || !warden.Sleep(c.ctx, min(time.Until(until), recheckEvery)) {
				return
			}
		}
	})
	e.handle(c.ctx, c)
	if c.ctx.Err() != nil {
		<-c.closed // Open calls have the grace period to send the reason for the cut.
	}
}

// enterOperator adds the connection to the table before the last check of the record, so that
// Rejudge finds the connection if the record changes concurrently.
func (s *Server) enterOperator(c *Conn, admit func() (Operator, error)) error {
	o, err := admit()
	if err != nil {
		return err
	}
	c.Operator, c.server = o, s
	if err := s.addOperator(c); err != nil {
		return err
	}
	_, err = s.cfg.Operators.Keep(o)
	return err
}

// keep checks an operator's connection again, and cuts the connection if the operator has lost
// access. It returns when the key expires. A cut is final: keep then always returns the reason.
func (s *Server) keep(c *Conn) (time.Time, error) {
	until, err := s.cfg.Operators.Keep(c.Operator)
	if err != nil && c.ctx.Err() == nil {
		s.cfg.Logger.Info("closed a connection of an operator", "operator", c.Operator.Name, "remote", c.Remote.String(), "reason", err, "code", warden.CodeOf(err))
		c.cut(err)
	}
	return until, context.Cause(c.ctx)
}

// Check returns nil if the operator may still use the connection, and otherwise the reason. Call it
// for each request, because a change of the record is visible a moment before Rejudge is called.
// The connection must have been admitted at the operators' door.
func (c *Conn) Check() error {
	_, err := c.server.keep(c)
	return err
}

// Hold keeps a cut from closing the connection until release is called, so that a call which causes
// the cut can still be answered. The cut ends the connection's context as usual.
func (c *Conn) Hold() (release func()) {
	c.holds.Add(1)
	// The answer is still on its way when the call returns.
	return func() { time.AfterFunc(cutGrace, func() { c.holds.Add(-1) }) }
}

// Operators returns the number of live connections of operators.
func (s *Server) Operators() int { return s.operators.count() }

func (s *Server) addOperator(c *Conn) error {
	const op, hint = "accepting the connection", "wait until other commands have ended"
	ownMax, allMax := connsPerOperator, operatorConnsMax
	if c.Operator.Person != "" {
		ownMax, allMax = connsPerShared, operatorConnsMax-connsReserved
	}
	own, all, added := s.operators.add(c.Operator.Share(), c, ownMax, allMax)
	switch {
	case added:
		return nil
	case own >= ownMax:
		return warden.Hint(warden.Errorf(warden.CodeLimited, op, "operator %s has %d connections to this manager, which is the limit",
			c.Operator.Name, own), hint)
	}
	return warden.Hint(warden.Errorf(warden.CodeLimited, op, "operators have %d connections to this manager, which is the limit", all), hint)
}
