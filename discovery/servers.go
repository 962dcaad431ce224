package discovery

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"warden"
	"warden/internal/lazy"
)

// servers are the endpoints of one back end, all of which have the same data.
type servers struct {
	addresses []string
	timing    *timing
	first     atomic.Int32 // the index of the server to ask first
}

// parse reads HOST[:PORT],HOST[:PORT],…
func (s *servers) parse(text, defaultPort string, t *timing) error {
	s.timing = t
	for word := range strings.SplitSeq(text, ",") {
		address, err := parseAddress(strings.TrimSpace(word), defaultPort)
		if err != nil {
			return warden.Wrap("a server of the URL", err)
		}
		s.addresses = append(s.addresses, address)
	}
	if len(s.addresses) > serversMax {
		return invalid("the URL has more than %d servers", serversMax)
	}
	return nil
}

// weight says which error gives its code and hint to the errors of several servers. A server that
// has answered tells more than a server that is down.
var weight = map[warden.Code]int{warden.CodeNotFound: 1, warden.CodeDenied: 2}

// errEmpty is the error of a server that has no entries.
var errEmpty = warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no manager is registered"),
	"run the managers with the same URL in `warden run --discovery`")

// search returns the entries of the first server that has any. An empty server does not end the
// search, because it may be new, or cut off from the others.
func (s *servers) search(ctx context.Context, list func(ctx context.Context, server string) ([]string, error)) (entries []string, err error) {
	err = s.ask(ctx, func(ctx context.Context, server string) (err error) {
		if entries, err = list(ctx, server); err == nil && len(entries) == 0 {
			return errEmpty
		}
		return err
	})
	return entries, err
}

// ask calls f with one server after the other, until f succeeds. The next call of ask begins with
// the server that has answered, or with the first server that there was no time for.
func (s *servers) ask(ctx context.Context, f func(ctx context.Context, server string) error) error {
	var telling error
	var texts []string
	first := int(s.first.Load())
	for k := range s.addresses {
		i := (first + k) % len(s.addresses)
		s.first.Store(int32(i))
		if k > 0 && (ctx.Err() != nil || isOverdue(ctx)) {
			break
		}
		one, cancel := context.WithTimeout(ctx, s.timing.server)
		err := f(one, s.addresses[i])
		if err != nil && isOverdue(one) {
			err = warden.Errorf(warden.CodeTimeout, "", "no answer in time")
		}
		if cancel(); err == nil {
			return nil
		}
		if telling == nil || weight[warden.CodeOf(err)] > weight[warden.CodeOf(telling)] {
			telling = err
		}
		texts = append(texts, s.addresses[i]+": "+err.Error())
	}
	code := warden.CodeOf(telling)
	if code == warden.CodeInternal { // an error of the network
		code = warden.CodeUnavailable
	}
	// Errors of TLS and HTTP quote what the server has sent.
	text := strings.Map(func(r rune) rune {
		if !warden.Printable(string(r)) {
			return ' '
		}
		return r
	}, warden.Cut(strings.Join(texts, "; "), errorMax))
	return warden.Hint(warden.Errorf(code, "", "%s", text), cmp.Or(warden.HintOf(telling), "check the URL, and that its servers run and can be reached from this host"))
}

// isOverdue reports whether the deadline of ctx has passed. It asks the clock, because a dial can
// notice the deadline before the context's timer fires.
func isOverdue(ctx context.Context) bool {
	deadline, set := ctx.Deadline()
	return set && !time.Now().Before(deadline)
}

// errorMax limits the text of an error, in bytes.
const errorMax = 1000

var segmentPattern = lazy.Regexp(`^[\w.:=+~-]+$`)

// parseStore reads SERVERS[/PATH] of a key-value store. It returns the folder of the managers'
// entries, such as "/PATH/warden/managers". variable is where the store's credentials belong.
func (s *servers) parseStore(text, defaultPort, variable string, t *timing) (folder string, err error) {
	if strings.ContainsAny(text, "@?") {
		return "", warden.Hint(invalid("the URL must have no credentials and no options, because other users of this host can read command lines"), "put the credentials into "+variable)
	}
	hosts, path, _ := strings.Cut(text, "/")
	segments := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if slices.ContainsFunc(segments, func(s string) bool { return !segmentPattern().MatchString(s) || s == "." || s == ".." }) {
		return "", warden.Hint(invalid("the path of the URL is malformed"), "use letters, digits and the characters _ . - between the slashes")
	}
	return "/" + strings.Join(append(segments, "warden", "managers"), "/"), s.parse(hosts, defaultPort, t)
}
