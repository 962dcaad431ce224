// Package join implements both sides of the protocol warden-join/1. With it, a node that has only a
// join token gets its identity from a manager that it has never seen. An operator who has only an
// invitation logs in with the same protocol, and gets a recorded key instead of a leaf (Login).
// An operator with an ID token has no such secret; see oidc.go.
//
// The joining node checks the cluster's root against its token during the first handshake (I2). It
// then sends a CSR and a proof that it holds the token. It trusts the grant in the reply only after
// the reply's MAC has shown that the manager holds the token too. The token's secret is never sent.
// Both proofs are bound to the TLS connection by its exporter, so they are useless if they are
// relayed or replayed on another connection.
//
// The package does not decide what a token allows (package tokens), and does not create nodes or
// certificates (the Server.Admit callback does). It does not store the granted identity or retry.
// It has no listener; the caller passes established connections.
//
// Invariants:
//   - The role, zone and ID come from the token and from Admit, never from the request (I1).
//   - An unknown token and a wrong secret get the same answer.
//   - A reply holds either a grant or an error, never both.
//   - Every message is limited in size and time.
//
// The server trusts its Token and Admit callbacks. In the request it trusts only the public key,
// whose CSR the proof covers. The host name, versions and addresses are unverified claims. The
// joining node trusts its token and its clock.
//
// # Frames
//
// A connection carries one request and one reply, and is then closed. Each frame is a four-byte
// big-endian length, followed by that many bytes of protobuf. A JoinRequest has at most
// JoinFrameMax bytes, and a JoinReply at most JoinReplyMax.
//
// References: RFC 8446 §7.5 (exporters), RFC 9266 (why an exporter binds the channel).
package join

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
)

// joinerSkewMax is how far a joiner's clock may be from the manager's.
const joinerSkewMax = 5 * time.Minute

const (
	exporterLabel = "EXPORTER-warden-join"
	exporterSize  = 32
	proofSize     = 32
	versionMax    = 64                        // bytes of a program's version
	textMax       = 1024                      // bytes of an error's text that a joiner shows
	grantMax      = warden.JoinReplyMax - 128 // leaves room for the MAC
)

// exporter returns a secret that only the two ends of this TLS connection know.
func exporter(cs *tls.ConnectionState) ([]byte, error) {
	key, err := cs.ExportKeyingMaterial(exporterLabel, nil, exporterSize)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, "exporting keying material", "%w", err)
	}
	return key, nil
}

// checkDoor refuses a connection that is not TLS 1.3 at the join door.
func checkDoor(cs *tls.ConnectionState) error {
	const op = "checking the connection"
	if !cs.HandshakeComplete || cs.Version != tls.VersionTLS13 {
		return warden.Errorf(warden.CodeUnsupported, op, "the connection does not use TLS 1.3")
	}
	if cs.NegotiatedProtocol != warden.DoorJoin {
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "the other side does not speak %s", warden.DoorJoin),
			"check the address and that it is a manager's")
	}
	return nil
}

func writeFrame(w io.Writer, m proto.Message, limit int) error {
	const op = "sending frame"
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, op, "%w", err)
	}
	if len(body) > limit {
		return warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(body), limit)
	}
	if _, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)); err != nil {
		return network(op, err)
	}
	return nil
}

// readLength reads and checks the length of a frame, so that readBody never allocates more than
// limit bytes.
func readLength(r io.Reader, limit int) (int, error) {
	const op = "receiving frame"
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, network(op, err)
	}
	n := binary.BigEndian.Uint32(head[:])
	if n == 0 {
		return 0, warden.Errorf(warden.CodeInvalid, op, "the frame is empty")
	}
	if int64(n) > int64(limit) {
		return 0, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", n, limit)
	}
	return int(n), nil
}

func readBody(r io.Reader, n int) ([]byte, error) {
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, network("receiving frame", err)
	}
	return body, nil
}

// network adds a code to a connection error: CodeTimeout for a timeout, CodeInvalid for a truncated
// frame, and otherwise CodeUnavailable.
func network(op string, err error) error {
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return warden.Wrap(op, err)
	}
	nerr, isNet := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), isNet && nerr.Timeout(), warden.CodeOf(err) == warden.CodeTimeout:
		return warden.Errorf(warden.CodeTimeout, op, "the other side did not answer in time")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return warden.Errorf(warden.CodeInvalid, op, "the connection ended before the message was complete")
	case errors.Is(err, io.EOF):
		return warden.Errorf(warden.CodeUnavailable, op, "the other side closed the connection")
	}
	return warden.Errorf(warden.CodeUnavailable, op, "%w", err)
}
