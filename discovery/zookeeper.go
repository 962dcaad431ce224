package discovery

import (
	"context"
	"errors"
	"strings"

	"github.com/go-zookeeper/zk"

	"warden"
)

// zooKeeper uses ZooKeeper's own protocol. A manager's entry is an ephemeral node.
type zooKeeper struct {
	servers
	access
	folder string
}

func newZooKeeper(text string, secure bool, getenv func(string) string, t *timing) (z *zooKeeper, err error) {
	z = &zooKeeper{access: access{getenv: getenv, secure: secure, caFile: "ZK_CACERT", certFile: "ZK_CERT", keyFile: "ZK_KEY"}}
	z.folder, err = z.parseStore(text, "2181", "ZK_AUTH", t)
	return z, err
}

// explain gives an error of ZooKeeper's client a code.
func (z *zooKeeper) explain(err error) error {
	if errors.Is(err, zk.ErrNoAuth) || errors.Is(err, zk.ErrAuthFailed) {
		return warden.Hint(warden.Recode(warden.CodeDenied, "", err), "set ZK_AUTH to USER:PASSWORD, and check the ACL of "+z.folder)
	}
	return err
}

func (z *zooKeeper) find(ctx context.Context) ([]string, error) {
	return z.search(ctx, func(ctx context.Context, server string) ([]string, error) {
		s, err := z.open(ctx, server)
		if err != nil {
			return nil, z.explain(err)
		}
		defer s.close()
		defer s.abortWith(ctx)()
		entries, err := s.values(z.folder)
		return entries, z.explain(err)
	})
}

// values returns the data of the folder's children.
func (s *zkSession) values(folder string) (values []string, err error) {
	names, _, err := s.Children(folder)
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil
	}
	for _, name := range sample(names) {
		var data []byte
		// One node that has gone or is unreadable must not hide the others.
		if data, _, err = s.Get(folder + "/" + name); err == nil {
			values = append(values, string(data))
		} else if errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer) {
			return nil, err
		}
	}
	if len(values) > 0 || errors.Is(err, zk.ErrNoNode) {
		return values, nil
	}
	return nil, err
}

func (z *zooKeeper) entry(name string) entry {
	return &zkEntry{zooKeeper: z, path: z.folder + "/" + name}
}

type zkEntry struct {
	*zooKeeper
	path    string
	session *zkSession // nil if there is none; its pings keep the node alive
}

func (e *zkEntry) keep(ctx context.Context, address string) error {
	if e.session != nil {
		one, cancel := context.WithTimeout(ctx, e.timing.server)
		defer cancel()
		if err := e.write(one, address); err == nil || ctx.Err() != nil {
			return err
		}
		e.drop()
	}
	return e.ask(ctx, func(ctx context.Context, server string) (err error) {
		if e.session, err = e.open(ctx, server); err == nil {
			if err = e.write(ctx, address); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				e.drop()
			}
		}
		return e.explain(err)
	})
}

// write makes the node belong to the current session and hold the address.
func (e *zkEntry) write(ctx context.Context, address string) error {
	s := e.session
	defer s.abortWith(ctx)()
	data, stat, err := s.Get(e.path)
	switch {
	case err == nil && stat.EphemeralOwner == s.SessionID() && string(data) == address:
		return nil
	case err == nil:
		err = s.Delete(e.path, stat.Version)
	case errors.Is(err, zk.ErrNoNode):
		err = s.makeFolders(e.folder)
	}
	if err == nil {
		_, err = s.Create(e.path, []byte(address), zk.FlagEphemeral, s.acl)
	}
	return err
}

// makeFolders creates the node at path and its ancestors, unless they exist.
func (s *zkSession) makeFolders(path string) error {
	if path == "" {
		return nil
	}
	exists, _, err := s.Exists(path)
	if exists || err != nil {
		return err
	}
	if err := s.makeFolders(path[:strings.LastIndex(path, "/")]); err != nil {
		return err
	}
	if _, err = s.Create(path, nil, zk.FlagPersistent, s.acl); errors.Is(err, zk.ErrNodeExists) {
		return nil
	}
	return err
}

func (e *zkEntry) drop() {
	e.session.close()
	e.session = nil
}

func (e *zkEntry) withdraw(ctx context.Context) error {
	if e.session == nil {
		return nil
	}
	remove := func(ctx context.Context) error {
		defer e.drop()
		defer e.session.abortWith(ctx)()
		if err := e.session.Delete(e.path, -1); !errors.Is(err, zk.ErrNoNode) {
			return e.explain(err)
		}
		return nil
	}
	if remove(ctx) == nil {
		return nil
	}
	// The node outlives a broken connection until the session expires.
	return e.ask(ctx, func(ctx context.Context, server string) (err error) {
		if e.session, err = e.open(ctx, server); err != nil {
			return err
		}
		return remove(ctx)
	})
}
