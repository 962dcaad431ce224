package idtoken

import (
	"context"
	"crypto"
	"crypto/rsa"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"warden"
	"warden/api"
)

const (
	// fetchPause is the least time between two fetches that logins cause, because strangers choose
	// the key IDs in their tokens. It is also the pause after a fetch that has failed.
	fetchPause = time.Minute
	// refreshEvery bounds how long a manager accepts a key that the provider has withdrawn.
	refreshEvery = 10 * time.Minute
	// keysKept is that bound while the provider does not answer.
	keysKept = time.Hour
	// fetchTimeout covers both requests of a fetch.
	fetchTimeout = 5 * time.Second
	lookEvery    = 2 * time.Second // for new issuers
	keysMax      = 100             // of one issuer
	rsaBitsMin   = 2048
	rsaBitsMax   = 8192
)

// A Verifier verifies tokens, and keeps the keys of their issuers. The zero value is ready, and
// uses the proxy in the environment. Safe for concurrent use.
type Verifier struct {
	transport http.RoundTripper // set by tests

	mu      sync.Mutex          // guards sources and their fields; not held during a fetch
	sources map[string]*keyFeed // by the issuer's URL
}

// keyFeed is what a manager knows of one issuer's keys.
type keyFeed struct {
	keys     []jose.JSONWebKey
	fetched  time.Time     // when keys arrived
	tried    time.Time     // when the last fetch ended
	demanded time.Time     // when a login last caused a fetch
	failure  error         // of the last fetch
	fetching chan struct{} // closed at the end of the fetch that is under way, or nil
}

// ParseKeys returns the public keys for signatures in a JSON Web Key Set. It skips keys that it
// does not know, as RFC 7517 §5 asks. Errors: CodeInvalid.
func ParseKeys(data []byte) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(data, &set) != nil || len(set.Keys) > keysMax {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the keys are not a JSON Web Key Set of at most %d keys", keysMax)
	}
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(raw) != nil || k.Use == "enc" {
			continue
		}
		if !k.IsPublic() {
			return nil, warden.Errorf(warden.CodeInvalid, "", "the key set contains a private key")
		}
		if hasUsableSize(k.Key) {
			keys = append(keys, jose.JSONWebKey{Key: k.Key, KeyID: k.KeyID})
		}
	}
	if len(keys) == 0 {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the key set has no usable key: ECDSA, Ed25519, or RSA with %d to %d bits",
			rsaBitsMin, rsaBitsMax)
	}
	return keys, nil
}

// hasUsableSize reports whether the key is neither weak nor costly. Only RSA keys can be either.
func hasUsableSize(key crypto.PublicKey) bool {
	r, isRSA := key.(*rsa.PublicKey)
	if !isRSA {
		return true
	}
	return r.N.BitLen() >= rsaBitsMin && r.N.BitLen() <= rsaBitsMax
}

// CompactKeys returns a key set with only what ParseKeys uses. Certificates make up most of some
// providers' sets. Errors: CodeInvalid.
func CompactKeys(data []byte) ([]byte, error) {
	keys, err := ParseKeys(data)
	if err != nil {
		return nil, err
	}
	data, err = json.Marshal(jose.JSONWebKeySet{Keys: keys})
	return data, warden.Recode(warden.CodeInvalid, "", err)
}

// signers returns the key that has signed the token, if it is among the keys. named reports whether
// some key has the ID that the token states.
func signers(keys []jose.JSONWebKey, token *jose.JSONWebSignature) (found []crypto.PublicKey, named bool) {
	id := token.Signatures[0].Header.KeyID
	for _, k := range keys {
		if id != "" && k.KeyID != "" && k.KeyID != id {
			continue
		}
		if _, err := token.Verify(k.Key); err == nil {
			return []crypto.PublicKey{k.Key}, true
		}
		if id != "" && k.KeyID == id {
			named = true
		}
	}
	return nil, named
}

// keysFor returns the issuer's key that has signed the token. If no known key has, it fetches the
// keys again, because the provider may have rotated them.
func (v *Verifier) keysFor(ctx context.Context, issuer *api.OIDCIssuer, token *jose.JSONWebSignature) ([]crypto.PublicKey, error) {
	forged := func(hint string) error {
		return unauthentic(hint, "the ID token is not signed with a key of issuer %s", issuer.Name)
	}
	if len(issuer.Keys) > 0 {
		keys, _ := ParseKeys(issuer.Keys)
		if found, _ := signers(keys, token); found != nil {
			return found, nil
		}
		return nil, forged("if the provider has new keys, an admin repeats `wardenctl oidc add` with the new --keys")
	}
	keys, _ := v.known(issuer.Url)
	if found, _ := signers(keys, token); found != nil {
		return found, nil
	}
	fresh := v.refresh(ctx, issuer.Url, func(f *keyFeed) bool {
		if time.Since(f.demanded) < fetchPause {
			return false
		}
		f.demanded = time.Now()
		return true
	})
	keys, failure := v.known(issuer.Url)
	hasNewestKeys := fresh && failure == nil
	switch found, named := signers(keys, token); {
	case found != nil:
		return found, nil
	case named || hasNewestKeys:
		return nil, forged("get a new token from the provider")
	case failure != nil:
		// The cause can name hosts of the managers' network, and the caller is a stranger.
		return nil, warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager cannot fetch the keys of issuer %s", issuer.Name),
			"`wardenctl status` tells an admin why. Invitations and the managers' sockets work without the provider")
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the ID token has a key that this manager has not fetched from issuer %s",
		issuer.Name), "if the provider has just rotated its keys, try again in a minute")
}

// known returns the usable keys of an issuer, and the error of the last fetch.
func (v *Verifier) known(url string) ([]jose.JSONWebKey, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch f := v.sources[url]; {
	case f == nil:
		return nil, nil
	case time.Since(f.fetched) > keysKept:
		return nil, f.failure
	default:
		return f.keys, f.failure
	}
}

// refresh waits for the fetch that is under way, or else makes one if due allows it. It reports
// whether a fetch has ended meanwhile. due runs under v.mu.
func (v *Verifier) refresh(ctx context.Context, url string, due func(*keyFeed) bool) bool {
	v.mu.Lock()
	if v.sources == nil {
		v.sources = map[string]*keyFeed{}
	}
	if v.sources[url] == nil {
		v.sources[url] = &keyFeed{}
	}
	f := v.sources[url]
	other := f.fetching
	own := other == nil && due(f)
	if own {
		f.fetching = make(chan struct{})
	}
	v.mu.Unlock()
	if other != nil {
		<-other // The fetch has a timeout.
	}
	if !own {
		return other != nil
	}
	keys, err := v.fetch(ctx, url)
	v.mu.Lock()
	defer v.mu.Unlock()
	f.tried, f.failure = time.Now(), err
	if err == nil {
		f.keys, f.fetched = keys, f.tried
	}
	close(f.fetching)
	f.fetching = nil
	return true
}

func (v *Verifier) fetch(ctx context.Context, url string) ([]jose.JSONWebKey, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client := newClient(v.transport, url)
	_, about, err := discover(ctx, client, url)
	if err != nil {
		return nil, err
	}
	data, err := get(ctx, client, about.KeysURL, "")
	if err != nil {
		return nil, warden.Wrap("fetching the keys", err)
	}
	return ParseKeys(data)
}

// Probe fetches the keys of an issuer, and returns the reason if that fails.
func (v *Verifier) Probe(ctx context.Context, url string) error {
	_, err := v.fetch(ctx, url)
	return err
}

// Trouble returns why the last fetch of the issuer's keys has failed, or nil.
func (v *Verifier) Trouble(url string) error {
	_, failure := v.known(url)
	return failure
}

// Run keeps the keys of the issuers fresh until ctx ends.
func (v *Verifier) Run(ctx context.Context, issuers func() []*api.OIDCIssuer, logger *slog.Logger) {
	for warden.Sleep(ctx, lookEvery) {
		var fetches sync.WaitGroup
		wanted := slices.DeleteFunc(slices.Clone(issuers()), func(i *api.OIDCIssuer) bool { return len(i.Keys) > 0 })
		for _, i := range wanted {
			fetches.Go(func() {
				before := v.Trouble(i.Url)
				v.refresh(ctx, i.Url, func(f *keyFeed) bool {
					if f.failure != nil {
						return time.Since(f.tried) >= fetchPause
					}
					return time.Since(f.tried) >= refreshEvery
				})
				if err := v.Trouble(i.Url); err != nil && before == nil && ctx.Err() == nil {
					logger.Warn("failed to fetch the keys of an OIDC issuer", "issuer", i.Name, "error", err)
				}
			})
		}
		fetches.Wait()
		v.mu.Lock()
		for url, f := range v.sources {
			if f.fetching == nil && !slices.ContainsFunc(wanted, func(i *api.OIDCIssuer) bool { return i.Url == url }) {
				delete(v.sources, url)
			}
		}
		v.mu.Unlock()
	}
}
