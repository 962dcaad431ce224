// Package discovery finds the addresses of managers in a list, a file, DNS, Consul, etcd or
// ZooKeeper, and keeps a manager's address registered in the last three.
//
// [Parse] reads what the user has typed, [Source.Find] asks the back end, and [First] tries the
// addresses. A manager runs [Source.Register].
//
// Discovery only says where to dial. The caller must verify whoever answers at an address, with a
// token or with pinned keys.
//
// Invariants:
//   - A back end is not trusted. Its answers are bounded in size, count and time, and every address
//     that Find returns is a well-formed HOST:PORT.
//   - Credentials come only from the environment and from files. They go only to the servers in the
//     URL, and no error contains them.
//   - No server has a default: a URL names each server that is asked.
package discovery

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/pasted"
)

const (
	// AddressesMax limits the addresses that Find returns. Of a longer answer, Find returns a
	// random choice, so that repeated calls reach every address.
	AddressesMax = 64

	textMax    = 4096    // bytes of a URL or a list
	answerMax  = 1 << 20 // bytes of a file, and of one answer of a server
	entriesMax = 1 << 16 // addresses of a file or a list, after its ranges are expanded
	serversMax = 16      // servers of a URL
)

// timing holds the durations that tests change.
type timing struct {
	server time.Duration // for one server to answer
	find   time.Duration // for all of Find, and for one refresh of a registration
	ttl    time.Duration // how long a registration outlives its last refresh
	check  time.Duration // how often Register looks at the address, and retries after a failure
	leave  time.Duration // for the withdrawal of a registration
}

var defaultTiming = timing{server: 5 * time.Second, find: 20 * time.Second, ttl: 30 * time.Second, check: 2 * time.Second, leave: 3 * time.Second}

// A finder is a back end. The entries that it returns may be any text.
type finder interface {
	find(ctx context.Context) (entries []string, err error)
}

// Source is a place that knows the addresses of managers. Safe for concurrent use.
type Source struct {
	text    string
	backend finder
	timing  timing
}

// secret matches the beginning of a join token, an invitation, a key or a share.
var secret = lazy.Regexp(`(?i)` + pasted.SecretPrefix + `\d`)

const forms = "give HOST[:PORT], a list with commas, or a URL that begins with file://, dns://, consul://, etcd:// or zk://"

// Parse reads a list of addresses or a discovery URL. getenv supplies the variables with
// credentials and TLS settings. Parse reads no file and asks no server.
//
// Errors: CodeUsage with a hint. No error quotes the text, which could contain a secret.
func Parse(text string, getenv func(string) string) (*Source, error) {
	s := &Source{text: strings.TrimFunc(text, padding), timing: defaultTiming}
	var err error
	if s.backend, err = s.parse(getenv); err != nil {
		if warden.HintOf(err) == "" {
			err = warden.Hint(err, forms)
		}
		return nil, warden.Recode(warden.CodeUsage, "reading the address of a manager", err)
	}
	return s, nil
}

// ParseAll calls Parse for each text.
func ParseAll(texts []string, getenv func(string) string) ([]*Source, error) {
	sources := make([]*Source, len(texts))
	for i, text := range texts {
		var err error
		if sources[i], err = Parse(text, getenv); err != nil {
			return nil, err
		}
	}
	return sources, nil
}

func (s *Source) parse(getenv func(string) string) (finder, error) {
	scheme, rest, isURL := strings.Cut(s.text, "://")
	switch {
	case len(s.text) > textMax:
		return nil, invalid("it has more than %d bytes", textMax)
	case secret().MatchString(s.text): // A resolver would be asked for the secret.
		return nil, invalid("a key, invitation or token stands where the address of a manager belongs")
	case !isURL:
		return parseList(s.text)
	case !warden.Printable(s.text):
		return nil, invalid("the URL has %s", cmp.Or(invisible.First(s.text), "invisible characters"))
	}
	scheme, transport, _ := strings.Cut(strings.ToLower(scheme), "+")
	secure := transport == "https" || transport == "tls"
	if transport == "" || secure {
		switch scheme {
		case "consul":
			return newConsul(rest, secure, getenv, &s.timing)
		case "etcd":
			return newEtcd(rest, secure, getenv, &s.timing)
		case "zk", "zookeeper":
			return newZooKeeper(rest, secure, getenv, &s.timing)
		}
	}
	if transport == "" {
		switch scheme {
		case "nodes":
			return parseList(rest)
		case "file":
			return newFile(rest)
		case "dns":
			return newDNS(rest, &s.timing)
		case "token":
			return nil, invalid("token:// was a service of Docker Hub, which has been shut down")
		}
	}
	return nil, invalid("the URL has an unknown scheme")
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

// String returns the text that Parse has read. That text has no credentials.
func (s *Source) String() string { return s.text }

// Fixed reports whether the source is a list, whose addresses never change.
func (s *Source) Fixed() bool {
	_, fixed := s.backend.(list)
	return fixed
}

// Find returns 1 to AddressesMax different addresses, each as HOST:PORT. It takes at most 20
// seconds.
//
// Errors: CodeNotFound if the source has no address; CodeDenied if the back end refuses the
// credentials; CodeUnavailable, CodeTimeout, CodeInvalid, CodeTooLarge.
func (s *Source) Find(ctx context.Context) ([]string, error) {
	op := "looking for managers in " + s.text
	ctx, cancel := context.WithTimeout(ctx, s.timing.find)
	defer cancel()
	entries, err := s.backend.find(ctx)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	var found []string
	seen := map[string]bool{}
	for _, entry := range entries {
		if address, err := parseAddress(strings.TrimSpace(entry), managerPort); err == nil && !seen[address] {
			found, seen[address] = append(found, address), true
		}
	}
	if len(found) == 0 {
		return nil, warden.Errorf(warden.CodeNotFound, op, "it has no address of the form HOST[:PORT]")
	}
	return sample(found), nil
}

// sample returns all, or a random choice of AddressesMax elements if there are more.
func sample[T any](all []T) []T {
	if len(all) <= AddressesMax {
		return all
	}
	chosen := make([]T, AddressesMax)
	for i, k := range rand.Perm(len(all))[:AddressesMax] {
		chosen[i] = all[k]
	}
	return chosen
}

// FindAll asks all sources at once. It returns up to AddressesMax different addresses, and the
// error of each source that has failed. The sources take turns in the result, so that a long answer
// does not crowd out the others.
func FindAll(ctx context.Context, sources []*Source) (addresses []string, failures []error) {
	found, failures := make([][]string, len(sources)), make([]error, len(sources))
	var asking sync.WaitGroup
	for i, s := range sources {
		asking.Go(func() { found[i], failures[i] = s.Find(ctx) })
	}
	asking.Wait()
	for k := range AddressesMax {
		for _, one := range found {
			if k < len(one) && len(addresses) < AddressesMax && !slices.Contains(addresses, one[k]) {
				addresses = append(addresses, one[k])
			}
		}
	}
	return addresses, slices.DeleteFunc(failures, func(err error) bool { return err == nil })
}
