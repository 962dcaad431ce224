package remote

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/durable"
)

// A renewal alternates between the file and the cluster. The cluster accepts the file's Key after
// every step, so any command can resume a renewal that was killed.
//
//  1. The file gets NextKey.
//  2. Key announces NextKey. The cluster accepts both keys from then on.
//  3. In the file, NextKey becomes Key, and Unconfirmed is set. The old key is gone.
//  4. Key confirms itself. The cluster regards the old key as replaced.
//  5. The file drops Unconfirmed.
//
// A command holds the shared lock from reading the key until a manager's verdict, and step 3 takes
// the exclusive lock. So no handshake with the old key is under way at step 4. The calls to the
// cluster hold only the renewal's own lock, which no other command waits for.

const (
	// renewPause is the time from a failed renewal to the next attempt. Without the pause, every
	// command would wait for its renewal while the cluster has no leader.
	renewPause = 5 * time.Minute
	// expiresSoon is the remaining lifetime of a key from which commands warn.
	expiresSoon = 7 * 24 * time.Hour
)

// due reports whether a renewal should begin or go on. It compares only times of this machine's
// clock, so a clock that is wrong does not make every command renew the key.
func (c *Context) due(now time.Time) bool {
	if c.Static || now.Sub(c.Failed).Abs() < renewPause {
		return false
	}
	return len(c.NextKey) > 0 || c.Unconfirmed || now.Sub(c.Renewed).Abs() >= warden.OperatorKeyRenew
}

// renew replaces the key, unless another command is doing so or has just done so.
func (c *Client) renew(ctx context.Context) error {
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	unlock, err := lock(noWait, c.folder.path(c.reference, ".renew"), exclusive)
	if warden.CodeOf(err) == warden.CodeTimeout {
		return nil
	} else if err != nil {
		return err
	}
	defer unlock()
	if err = c.takeSteps(ctx); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		c.note(context.WithoutCancel(ctx), func(stored *Context) bool { stored.Failed = time.Now(); return true })
	}
	return err
}

func (c *Client) takeSteps(ctx context.Context) error {
	fresh, err := newKey()
	if err != nil {
		return err
	}
	now, err := c.update(ctx, func(stored *Context) bool {
		begins := stored.due(time.Now()) && len(stored.NextKey) == 0 && !stored.Unconfirmed
		if begins {
			stored.NextKey = fresh
		}
		return begins
	})
	if err != nil || !now.due(time.Now()) {
		return err
	}
	// A command that was killed may have renamed the file without syncing the folder.
	if err := durable.SyncDir(filepath.Dir(c.folder.path(c.reference, ".json"))); err != nil {
		return err
	}
	if next := now.NextKey; len(next) > 0 {
		hash, err := hashOf(next)
		if err != nil {
			return err
		}
		if _, err := c.renewKey(ctx, &api.RenewKeyRequest{NextHash: hash}); err != nil {
			return err
		}
		if _, err := c.update(ctx, func(stored *Context) bool {
			stored.Key, stored.NextKey, stored.Unconfirmed = next, nil, true
			return true
		}); err != nil {
			return err
		}
	}
	c.mu.Lock()
	undecided := time.Since(c.undecided) < warden.HandshakeTimeout
	c.mu.Unlock()
	if undecided {
		return warden.Errorf(warden.CodeUnavailable, "", "a slow manager may still be judging the old key")
	}
	reply, err := c.renewKey(ctx, &api.RenewKeyRequest{Exported: now.Exported})
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.removed = append(c.removed, reply.GetRemoved()...)
	c.mu.Unlock()
	_, err = c.update(ctx, func(stored *Context) bool {
		stored.Unconfirmed, stored.Failed = false, time.Time{}
		stored.Renewed, stored.Expires = time.Now(), time.Unix(0, reply.GetKey().GetExpiresNs()).UTC()
		return true
	})
	return err
}

// renewKey makes one call over a new connection, which proves the key that the file has now.
func (c *Client) renewKey(ctx context.Context, request *api.RenewKeyRequest) (*api.RenewKeyReply, error) {
	l, err := c.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	reply, err := api.NewControlClient(l).RenewKey(ctx, request)
	return reply, api.FromError(err)
}

// warning returns an error if the key expires soon. cause is the error of the last renewal, or nil.
func (c *Context) warning(name string, cause error, now time.Time) error {
	left := c.Expires.Sub(now)
	what := fmt.Sprintf("the key of context %s expires at %s", name, warden.FormatTime(c.Expires))
	switch {
	case left > expiresSoon:
	case c.Issuer != "":
		if left < c.Expires.Sub(c.Renewed)/24 {
			return warden.Errorf(warden.CodeExpired, "", "%s; %s", what, c.howToLogInAgain(name))
		}
	case c.Static && left < c.Expires.Sub(c.Renewed)/4:
		return warden.Errorf(warden.CodeExpired, "", "%s; ask an admin for `wardenctl operator invite %s --static`", what, c.Operator)
	case cause != nil:
		return warden.Errorf(warden.CodeOf(cause), "", "%s, and its renewal has failed: %w", what, cause)
	}
	return nil
}

// newKey returns a new private key as PKCS #8.
func newKey() ([]byte, error) {
	key, err := ca.NewKey()
	if err != nil {
		return nil, err
	}
	return ca.MarshalKey(key)
}

// hashOf returns the hash by which the cluster knows a private key.
func hashOf(der []byte) ([]byte, error) {
	key, err := ca.ParseKey(der)
	if err != nil {
		return nil, err
	}
	hash, err := ca.KeyHash(key.Public())
	return hash[:], err
}
