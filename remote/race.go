package remote

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
)

// stagger is the head start of each address over the next, and so the cost of a silent manager. RFC
// 8305, section 5, recommends this value.
const stagger = 250 * time.Millisecond

// verdictWait is how long one manager has the proof of the key before the next manager gets a
// proof, too. A manager may spend a second catching up with the leader. Tests raise the limit.
var verdictWait = 1500 * time.Millisecond

// spareWait is how long a race goes on after a manager without a leader has accepted the key. Tests
// raise the limit.
var spareWait = time.Second

// A manager that hangs still acknowledges TCP segments, so only a ping finds it out. gRPC allows no
// shorter interval.
var pings = keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}

// link is one TLS connection that a manager has accepted. A link never dials again.
type link struct {
	*grpc.ClientConn
	address string
	me      *api.WhoAmIReply
	made    time.Time
	users   int // the calls under way
}

// race dials the managers of a context until one accepts the key.
//
// The handshakes overlap, but take turns at proving the key. A losing manager therefore sees no
// proof. Otherwise a slow loser could judge the key after a renewal, and raise a false alarm.
type race struct {
	want    door.Expect
	key     crypto.Signer
	chain   [][]byte
	options []grpc.DialOption

	turn      chan struct{} // full while a handshake has the turn
	undecided atomic.Int32  // proofs that no manager has accepted or refused
}

func newRace(c *Context, options []grpc.DialOption) (*race, error) {
	r := &race{options: options, turn: make(chan struct{}, 1)}
	var err error
	if r.want, err = c.expect(time.Now()); err != nil {
		return nil, err
	}
	if r.key, err = ca.ParseKey(c.Key); err != nil {
		return nil, err
	}
	cert, err := door.SelfSigned(r.key)
	if err != nil {
		return nil, err
	}
	r.chain = cert.Certificate
	return r, nil
}

// run returns the first connection that is accepted, or else the errors of the attempts. It starts
// the next attempt after stagger, or as soon as an attempt ends. A verdict against the key ends the
// race, because all managers have the same record. All attempts end before run does.
//
// A manager that is cut off accepts connections until its lease ends, but lets calls wait. A
// manager without a leader therefore wins only if no better manager answers within spareWait.
func (r *race) run(ctx context.Context, addresses []string) (best *link, failures []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failures = make([]error, len(addresses))
	ended := make(chan *link)
	for started, running := 0, 0; ; {
		var next <-chan time.Time
		if i := started; i < len(addresses) && (i == 0 || ctx.Err() == nil) {
			started, running, next = started+1, running+1, time.After(stagger)
			go func() {
				var l *link
				l, failures[i] = r.attempt(ctx, addresses[i])
				if _, final := errors.AsType[refusal](failures[i]); final {
					cancel()
				}
				ended <- l
			}()
		}
		if running == 0 {
			return best, failures[:started]
		}
		var l *link
		select {
		case <-next:
			continue
		case l = <-ended:
			running--
		}
		switch {
		case l == nil:
			continue
		case best == nil:
			best = l
			defer time.AfterFunc(spareWait, cancel).Stop()
		case best.me.GetNoLeader() && !l.me.GetNoLeader():
			best.Close()
			best = l
		default:
			l.Close()
		}
		if !best.me.GetNoLeader() {
			cancel()
		}
	}
}

// refusal is the verdict of a verified manager against the key.
type refusal struct{ error }

// onlyUnpinned reports whether a manager's key was not pinned, and no manager has refused the key
// of the context.
func onlyUnpinned(failures []error) bool {
	return slices.ContainsFunc(failures, func(err error) bool { return warden.CodeOf(err) == warden.CodeWrongKey }) && !refused(failures)
}

// refused reports whether a manager has refused the key of the context.
func refused(failures []error) bool {
	return slices.ContainsFunc(failures, func(err error) bool { return errors.As(err, new(refusal)) })
}

// attempt dials one address. A manager completes the handshake with any key, and gives its verdict
// in the answer to the first call.
func (r *race) attempt(ctx context.Context, address string) (_ *link, err error) {
	ctx, cancel := context.WithTimeout(ctx, warden.HandshakeTimeout)
	defer cancel()
	p := &prover{Signer: r.key, race: r, ctx: ctx, yield: func() {}}
	defer func() {
		// A verdict ends the race.
		if _, final := errors.AsType[refusal](err); err != nil && !final {
			p.yield()
		}
	}()
	conn, err := door.Dial(ctx, address, warden.DoorControl, &tls.Certificate{Certificate: r.chain, PrivateKey: p}, r.want)
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(verdictWait, p.yield).Stop()
	l := &link{address: address, made: time.Now()}
	if l.ClientConn, err = over(conn, r.options); err == nil {
		if l.me, err = api.NewControlClient(l).WhoAmI(ctx, &api.WhoAmIRequest{}); err == nil {
			if r.undecided.Add(-1); l.me.GetNoLeader() {
				p.yield()
			}
			return l, nil
		}
		l.Close()
	}
	conn.NetConn().Close()
	if len(status.Convert(err).Details()) > 0 { // The manager has answered.
		r.undecided.Add(-1)
	}
	switch err = api.FromError(err); warden.CodeOf(err) {
	case warden.CodeDenied, warden.CodeExpired, warden.CodeWrongKey:
		return nil, refusal{err}
	}
	return nil, warden.Wrap("asking "+address, err)
}

// over returns a gRPC connection that uses conn and no other transport.
func over(conn net.Conn, options []grpc.DialOption) (*grpc.ClientConn, error) {
	var used atomic.Bool
	return grpc.NewClient("passthrough:///manager", append([]grpc.DialOption{
		grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax)),
		grpc.WithKeepaliveParams(pings),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, net.ErrClosed
			}
			return conn, nil
		}),
	}, options...)...)
}

// prover is the key in one handshake. crypto/tls asks for the signature after it has verified the
// manager.
type prover struct {
	crypto.Signer
	race  *race
	ctx   context.Context
	yield func() // gives the turn up; may be called repeatedly
}

// Sign waits for the turn, then signs.
func (p *prover) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	select {
	case p.race.turn <- struct{}{}:
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
	p.yield = sync.OnceFunc(func() { <-p.race.turn })
	p.race.undecided.Add(1)
	return p.Signer.Sign(random, digest, opts)
}

// unreachable explains why no address of the context has led to a connection.
func (c *Context) unreachable(name string, failures []error) error {
	op := "connecting to the managers of context " + name
	again := fmt.Sprintf("ask an admin for `wardenctl operator invite %s`, and log in again", c.Operator)
	if c.Issuer != "" {
		again = "ask an admin for the command in `wardenctl oidc ls --format '{{.Login}}'`, and log in again"
	}
	var texts []string
	var code warden.Code
	for _, err := range failures {
		if verdict, ok := errors.AsType[refusal](err); ok {
			// A manager forgets such a key soon after its expiry, and then suggests an invitation.
			if why := warden.CodeOf(verdict.error); c.Issuer != "" && (why == warden.CodeDenied || why == warden.CodeExpired) {
				if time.Now().After(c.Expires) {
					verdict.error = warden.Errorf(warden.CodeExpired, "", "the key of operator %s expired at %s", c.Operator, warden.FormatTime(c.Expires))
				}
				verdict.error = warden.Hint(verdict.error, c.howToLogInAgain(name))
			}
			return warden.Wrap("using context "+name, verdict.error)
		}
		if warden.CodeOf(err).Refusal() {
			code = cmp.Or(code, warden.CodeOf(err))
		}
		texts = append(texts, err.Error())
	}
	hint := "check the network, and the addresses in `wardenctl context ls`; a manager that is locked or has no leader serves only its " +
		"own socket: use `wardenctl --host ssh://MANAGER status`. If all these managers were replaced, " + again
	switch code {
	case "":
		code = warden.CodeUnavailable
	case warden.CodeLimited:
		hint = "end some of the commands that run as this operator, or try again later"
	case warden.CodeWrongKey:
		hint = "if that manager is new, repeat the command after " + warden.FormatTime(c.Listed.Add(warden.PinStale)) + "; until then, the context accepts only the managers that it knows"
	case warden.CodeClock, warden.CodeExpired:
		hint = "check the clock of this machine, which says " + warden.FormatTime(time.Now())
	default:
		hint = "a host that answers cannot prove that it is a manager of cluster " + c.ClusterID + "; if the cluster was created anew, " + again
	}
	return warden.Hint(warden.Errorf(code, op, "no manager is available: %s", strings.Join(texts, "; ")), hint)
}
