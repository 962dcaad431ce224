package remote

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
)

// noteWait bounds the wait for the lock when a command only has something to note in its context.
const noteWait = 100 * time.Millisecond

// Client is a gRPC connection to whichever manager of a context answers. Safe for concurrent use.
type Client struct {
	folder    Folder
	reference string
	options   []grpc.DialOption
	require   func(*api.WhoAmIReply) error // may be nil
	// full while a call connects, so that the other calls wait for its link
	dialling chan struct{}
	closing  sync.WaitGroup // the retired links that are being closed

	mu      sync.Mutex     // guards what follows, and the users of each link
	known   *Context       // as it was read last; never changed in place
	link    *link          // for new calls; nil before the first call, and after a failure
	links   map[*link]bool // all that are open
	address string         // of the newest link
	shunned []string       // addresses to dial last
	// undecided is when this Client last left a manager with a proof of the key, but without that
	// manager's verdict.
	undecided time.Time
	// exported keys that a renewal has removed, until Maintain reports them
	removed []*api.OperatorKey
}

// Open returns a client for a context, given by name or by the path of an exported file. Open does
// not dial. The options apply to each connection. Errors: those of Read.
func (f Folder) Open(reference string, options ...grpc.DialOption) (*Client, error) {
	c := &Client{folder: f, reference: reference, options: options, dialling: make(chan struct{}, 1), links: map[*link]bool{}}
	var err error
	if c.known, err = f.Read(reference); err != nil {
		return nil, err
	}
	return c, nil
}

// Context returns the context as the client has read it last. The caller must not change it.
func (c *Client) Context() *Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}

// read reads the context again. Until the caller calls unlock, no renewal can replace the key. An
// exported file is read only once, because it may be a pipe.
func (c *Client) read(ctx context.Context) (now *Context, unlock func(), err error) {
	before := c.Context()
	unlock = func() {}
	if IsPath(c.reference) {
		return before, unlock, nil
	}
	if c.folder.has(c.reference) {
		// Go on without the lock if the file system refuses it. A renewal fails there, too.
		if release, err := lock(ctx, c.folder.path(c.reference, ".lock"), shared); err == nil {
			unlock = release
		} else if warden.CodeOf(err) == warden.CodeTimeout {
			return nil, nil, err
		}
	}
	now, err = c.folder.Read(c.reference)
	if err == nil && now.ClusterID != before.ClusterID {
		err = warden.Hint(warden.Errorf(warden.CodeWrongCluster, "", "context %s was replaced by one of another cluster", c.reference), "start the command again")
	}
	if err != nil {
		unlock()
		return nil, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = now
	return now, unlock, nil
}

// update changes the stored context, or only the copy in memory of an exported file.
func (c *Client) update(ctx context.Context, change func(*Context) bool) (*Context, error) {
	now := new(*c.Context())
	if IsPath(c.reference) {
		change(now)
	} else {
		var err error
		if now, err = c.folder.update(ctx, c.reference, now.KeyID, change); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = now
	return now, nil
}

// note is like update for a change that a later command can make just as well. It takes no lock if
// there is nothing to change, and ignores a folder that is busy or read-only.
func (c *Client) note(ctx context.Context, change func(*Context) bool) {
	if change(new(*c.Context())) {
		ctx, cancel := context.WithTimeout(ctx, noteWait)
		defer cancel()
		_, _ = c.update(ctx, change)
	}
}

// Connect connects to a manager unless the client is connected, and returns what that manager has
// said about the caller and itself. Calls connect by themselves.
//
// Errors: those of Read; CodeDenied, CodeExpired or CodeWrongKey if the cluster refuses the key;
// CodeUnavailable, or a code of door.Dial, if no manager serves.
func (c *Client) Connect(ctx context.Context) (*api.WhoAmIReply, error) {
	l, done, err := c.use(ctx)
	if err != nil {
		return nil, err
	}
	done()
	return l.me, nil
}

// Require makes the client use only the managers for which check returns nil. If it finds none, a
// call fails with the error of check, and is not sent. Call Require before the first call.
func (c *Client) Require(check func(*api.WhoAmIReply) error) { c.require = check }

// use is like useAny, but does not use a manager that c.require refuses.
func (c *Client) use(ctx context.Context) (l *link, done func(), err error) {
	for try := 1; ; try++ {
		if l, done, err = c.useAny(ctx); err != nil || c.require == nil {
			return l, done, err
		}
		if err = c.require(l.me); err == nil {
			return l, done, nil
		}
		done()
		if !c.retire(l) || try == callTries {
			return nil, nil, err
		}
	}
}

// useAny returns the link for a call, and connects if necessary. The link stays open until done
// is called. done may be called repeatedly.
func (c *Client) useAny(ctx context.Context) (l *link, done func(), err error) {
	select {
	case c.dialling <- struct{}{}:
		defer func() { <-c.dialling }()
	case <-ctx.Done():
		return nil, nil, status.FromContextError(ctx.Err()).Err()
	}
	c.mu.Lock()
	if l = c.link; l == nil {
		c.mu.Unlock()
		if l, err = c.dial(ctx); err != nil {
			return nil, nil, err
		}
		c.learn(ctx, l.address, l.me)
		c.mu.Lock()
		c.link, c.links[l], c.address = l, true, l.address
	}
	l.users++
	c.mu.Unlock()
	return l, sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		l.users--
		c.closeUnused(l)
	}), nil
}

// learn stores what a manager has said, and which address has led to that manager.
func (c *Client) learn(ctx context.Context, address string, me *api.WhoAmIReply) {
	c.note(ctx, func(stored *Context) bool {
		moved := stored.Last != address
		stored.Last = address
		return stored.learn(me.GetManagers(), time.Now()) || moved
	})
}

// dial makes a new link. It reads the context again, because another command may have renewed the
// key.
func (c *Client) dial(ctx context.Context) (*link, error) {
	now, unlock, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	addresses := now.Endpoints()
	c.mu.Lock()
	slices.SortStableFunc(addresses, func(a, b string) int { return slices.Index(c.shunned, a) - slices.Index(c.shunned, b) })
	c.mu.Unlock()
	r, err := newRace(now, c.options)
	if err != nil {
		return nil, err
	}
	l, failures := r.run(ctx, addresses)
	// A load balancer may have chosen a manager that is newer than the list.
	for try := 1; l == nil && try < callTries && ctx.Err() == nil && onlyUnpinned(failures); try++ {
		l, failures = r.run(ctx, addresses)
	}
	if l == nil && len(now.Discovery) > 0 && ctx.Err() == nil && !refused(failures) {
		var more []error
		l, more = r.discover(ctx, now.Discovery, addresses)
		failures = append(failures, more...)
	}
	if r.undecided.Load() > 0 {
		c.mu.Lock()
		c.undecided = time.Now()
		c.mu.Unlock()
	}
	if l == nil {
		return nil, now.unreachable(c.reference, failures)
	}
	return l, nil
}

// Address returns the address of the manager that the client uses or has used last. It returns ""
// before the first connection.
func (c *Client) Address() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.address
}

// Avoid moves the client to another manager if its present manager is the one that reference names.
// reference is a host name, or the beginning of an ID. The client stays if no other manager
// answers.
//
// Errors: those of Connect.
func (c *Client) Avoid(ctx context.Context, reference string) error {
	// The avoided manager is dialled last, but may still win a race against slow managers.
	for range callTries {
		l, done, err := c.use(ctx)
		if err != nil {
			return err
		}
		done()
		isNamed := strings.EqualFold(l.me.GetHostname(), reference) || strings.HasPrefix(l.me.GetNodeId(), reference)
		if !isNamed || !c.retire(l) {
			break
		}
	}
	return nil
}

// retire keeps new calls away from a link, and makes dial prefer the other managers. The calls that
// use the link go on. retire reports whether the context knows another manager.
func (c *Client) retire(l *link) (others bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	same := []string{l.address}
	for _, m := range c.known.Managers.GetManagers() {
		if m.GetNodeId() == l.me.GetNodeId() {
			same = append(same, m.GetAddress())
		} else {
			others = true
		}
	}
	if c.link == l {
		c.link = nil
		c.shunned = append(slices.DeleteFunc(c.shunned, func(a string) bool { return slices.Contains(same, a) }), same...)
		c.closeUnused(l)
	}
	return others
}

// closeUnused closes a retired link after its last call. c.mu is held.
func (c *Client) closeUnused(l *link) {
	if l != c.link && l.users == 0 && c.links[l] {
		delete(c.links, l)
		c.closing.Go(func() { l.Close() }) // The caller may be a callback of the connection itself.
	}
}

// Close ends all calls and connections. The client must not be used afterwards.
func (c *Client) Close() error {
	c.mu.Lock()
	for l := range c.links {
		c.closing.Go(func() { l.Close() })
	}
	clear(c.links)
	c.link = nil
	c.mu.Unlock()
	c.closing.Wait()
	return nil
}

// Maintain renews the key if a renewal is due, and refreshes a list of managers that has become
// old. A command calls Maintain once, and a program that runs for days calls it every hour. A
// renewal costs two handshakes and two changes. Otherwise a new connection needs no call.
//
// A failure leaves the context as usable as before. Maintain therefore returns only a warning for
// the user, and only if the key expires soon or a copy of the context has exported keys.
func (c *Client) Maintain(ctx context.Context) (warning error) {
	l, done, err := c.use(ctx)
	if err != nil {
		return nil
	}
	defer done()
	if time.Since(l.made) > warden.PinStale {
		// The call may need a new link, because a link with a replaced key takes no more calls.
		if me, err := api.NewControlClient(c).WhoAmI(ctx, &api.WhoAmIRequest{}); err == nil {
			c.learn(ctx, c.Address(), me)
		}
	}
	if c.Context().due(time.Now()) {
		err = c.renew(ctx)
	}
	c.mu.Lock()
	removed := c.removed
	c.removed = nil
	c.mu.Unlock()
	return cmp.Or(strangers(c.reference, removed), c.Context().warning(c.reference, err, time.Now()))
}
