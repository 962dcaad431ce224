package remote

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/discovery"
	"warden/internal/durable"
	"warden/join"
	"warden/tokens"
)

// Login makes a key, has a manager at one of the addresses accept the key for the invitation, and
// stores the context as the current one. It returns the context's name. If name is empty, the
// context is named after the operator. If a context of the same operator and cluster has that name,
// Login replaces it, but keeps the paths of its guard folder and signing key. A context with a new
// name copies both paths from another context of that operator and cluster.
//
// The key is stored before it is sent, so a login that has failed or was killed can be repeated.
// Repeating a login that has succeeded only stores the addresses and makes its context current.
//
// Each of the addresses may also be a list or a URL for discovery.Parse. The context keeps such a
// URL, but not the addresses that the URL has yielded.
//
// Errors: those of join.Login and of discovery; CodeUsage; CodeExists if the name is taken.
func (f Folder) Login(ctx context.Context, name string, invitation tokens.Token, addresses []string) (string, error) {
	at, err := parsePlaces(ctx, addresses)
	if err != nil {
		return "", err
	}
	if name != "" {
		if err := CheckName(name); err != nil {
			return "", err
		}
	}
	if err := cmp.Or(f.prepare("logins"), f.prepare("contexts")); err != nil {
		return "", err
	}
	unlock, err := lock(ctx, filepath.Join(string(f), "logins", "lock"), exclusive)
	if err != nil {
		return "", err
	}
	defer unlock()
	pending := f.Locate("logins", invitation.ID)
	if done := f.withKey(invitation.ID); done != "" {
		name = done
		_, err = f.update(ctx, name, invitation.ID, func(c *Context) bool { c.Addresses, c.Discovery = at.addresses, at.urls; return true })
	} else {
		name, err = f.login(ctx, name, pending, invitation, at)
	}
	if err != nil {
		return "", err
	}
	return name, cmp.Or(durable.RemoveAll(pending), f.Use(name))
}

// withKey returns the name of the context whose key has this ID, or "".
func (f Folder) withKey(id string) string {
	names, _ := f.Names()
	for _, name := range names {
		if c, err := f.Read(name); err == nil && c.KeyID == id {
			return name
		}
	}
	return ""
}

// login stores a new context. pending is the file that keeps the key until then.
func (f Folder) login(ctx context.Context, name, pending string, invitation tokens.Token, at places) (string, error) {
	der, err := pendingKey(pending)
	if err != nil {
		return "", err
	}
	grant, address, err := askToLogIn(ctx, der, at.sources, "repeat the command; the invitation stays valid for this machine",
		func(ctx context.Context, address string, key crypto.Signer) (*api.JoinGrant, error) {
			return join.Login(ctx, address, invitation, key, nil)
		})
	if err != nil {
		return "", err
	}
	return f.storeLogin(ctx, name, newContext(grant, der, address, at))
}

// pendingKey returns the key that an earlier attempt has left in the file, or stores a new key.
func pendingKey(pending string) ([]byte, error) {
	der, _, err := readFile(pending, FileMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, durable.InputError("reading the key of an earlier attempt", err)
	}
	if _, unusable := ca.ParseKey(der); unusable != nil {
		if der, err = newKey(); err != nil {
			return nil, err
		}
	}
	// Write an existing key, too: the command that made the key may have been killed before the
	// sync.
	return der, durable.WriteFile(pending, der, 0o600)
}

// newContext returns the context for a login that the manager at address has granted.
func newContext(grant *api.JoinGrant, der []byte, address string, at places) *Context {
	key, now := grant.GetOperator().GetKeys()[0], time.Now()
	return &Context{
		Format: format, ClusterID: grant.GetClusterId(), Operator: grant.GetOperator().GetName(), Addresses: at.addresses, Discovery: at.urls, Last: address,
		KeyID: key.GetId(), Static: key.GetStatic(), Expires: time.Unix(0, key.GetExpiresNs()).UTC(), Renewed: now, Key: der,
		Root: grant.GetChain()[0], Managers: List{grant.GetManagers()}, Listed: now,
	}
}

// storeLogin stores a new context, and returns its name. If name is empty, it chooses one.
func (f Folder) storeLogin(ctx context.Context, name string, c *Context) (string, error) {
	if err := c.check(); err != nil {
		return "", warden.Recode(warden.CodeInvalid, "checking the answer of "+c.Last, err)
	}
	if name != "" {
		return name, f.addLogin(ctx, name, c)
	}
	if CheckName(c.Operator) == nil {
		if err := f.addLogin(ctx, c.Operator, c); warden.CodeOf(err) != warden.CodeExists {
			return c.Operator, err
		}
	}
	name = c.Operator + "@" + c.ClusterID[:min(12, len(c.ClusterID))]
	return name, f.addLogin(ctx, name, c)
}

// addLogin is like add. A context with a new name also gets the paths from signerPathsFor. An
// existing context keeps its own paths, so that its guard folder is never combined with the signing
// key of another context.
func (f Folder) addLogin(ctx context.Context, name string, c *Context) error {
	if _, err := f.Read(name); warden.CodeOf(err) == warden.CodeNotFound {
		c.GuardDir, c.SignKey = f.signerPathsFor(c)
	}
	return f.add(ctx, name, c)
}

// signerPathsFor returns the paths of a stored context of the same operator at the same cluster, so
// that a login under another name does not forget which zones are guarded. The current context
// comes first. An invitation's static key is for another machine, so it shares paths only with
// other such keys.
func (f Folder) signerPathsFor(c *Context) (guardDir, signKey string) {
	names, _ := f.Names()
	current, _ := f.Current()
	for _, name := range slices.Insert(names, 0, current) {
		old, err := f.Read(name)
		if err == nil && old.GuardDir != "" && old.ClusterID == c.ClusterID && old.Operator == c.Operator && old.travels() == c.travels() {
			return old.GuardDir, old.SignKey
		}
	}
	return "", ""
}

// travels reports whether the context was made to be exported.
func (c *Context) travels() bool { return c.Static && c.Issuer == "" }

// An askFunc makes one request at the join door of a manager.
type askFunc func(ctx context.Context, address string, key crypto.Signer) (*api.JoinGrant, error)

// askToLogIn tries the addresses of the sources until a manager grants the login or refuses it for
// good. hint is for a failure that has none.
func askToLogIn(ctx context.Context, der []byte, sources []*discovery.Source, hint string, ask askFunc) (*api.JoinGrant, string, error) {
	key, err := ca.ParseKey(der)
	if err != nil {
		return nil, "", err
	}
	addresses, failures := discovery.FindAll(ctx, sources)
	if len(addresses) > 0 {
		type answer struct {
			grant   *api.JoinGrant
			address string
		}
		a, more := discovery.First(ctx, addresses, func(ctx context.Context, address string) (answer, error) {
			grant, err := ask(ctx, address, key)
			return answer{grant, address}, err
		}, join.Final)
		if more == nil {
			return a.grant, a.address, nil
		}
		failures = append(more, failures...)
	}
	// A host that has answered says more than a host that is down.
	first := failures[max(0, slices.IndexFunc(failures, func(err error) bool { return !api.Transient(err) }))]
	var texts, reasons []string
	for _, err := range failures {
		// Managers refuse alike.
		if reason := cmp.Or(errors.Unwrap(err), err).Error(); !slices.Contains(reasons, reason) {
			texts, reasons = append(texts, err.Error()), append(reasons, reason)
		}
	}
	return nil, "", warden.Hint(warden.Errorf(warden.CodeOf(first), "", "%s", strings.Join(texts, "; ")),
		cmp.Or(warden.HintOf(first), hint))
}
