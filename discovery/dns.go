package discovery

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"warden"
	"warden/advertise"
)

// srvPrefix is the service and the protocol of Warden's SRV records.
const srvPrefix = "_warden._tcp."

// dns looks names up in DNS. Without servers, it uses the system's resolver.
type dns struct {
	servers
	names []string // NAME or NAME:PORT
}

// newDNS reads [SERVERS/]NAME[:PORT],… The form with a server is that of RFC 4501.
func newDNS(text string, t *timing) (*dns, error) {
	d := new(dns)
	hosts, names, _ := strings.Cut(text, "/")
	if names == "" {
		hosts, names = "", hosts
	}
	for name := range strings.SplitSeq(names, ",") {
		name = strings.TrimSpace(name)
		address, err := parseAddress(name, managerPort)
		if d.names = append(d.names, name); err != nil || !advertise.Names(address) || strings.Contains(name, "[") || len(d.names) > serversMax {
			return nil, warden.Hint(invalid("want 1 to %d names to look up", serversMax), "write it like dns://managers.example.com, dns://managers.example.com:2377 or dns://192.0.2.53/managers.example.com")
		}
	}
	if hosts == "" {
		return d, nil
	}
	return d, d.parse(hosts, "53", t)
}

func (d *dns) find(ctx context.Context) (found []string, err error) {
	if len(d.addresses) == 0 {
		return gather(d.names, func(name string) ([]string, error) { return resolver{Resolver: net.DefaultResolver}.lookUp(ctx, name) })
	}
	err = d.ask(ctx, func(ctx context.Context, server string) error {
		r := resolver{rooted: true, Resolver: &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server)
		}}}
		found, err = gather(d.names, func(name string) ([]string, error) { return r.lookUp(ctx, name) })
		return err
	})
	return found, err
}

// gather calls f for all elements at once, and joins the results in their order. It returns an
// error only if there are no results.
func gather[T any](all []T, f func(T) ([]string, error)) ([]string, error) {
	results, failures := make([][]string, len(all)), make([]error, len(all))
	var calls sync.WaitGroup
	for i, x := range all {
		calls.Go(func() { results[i], failures[i] = f(x) })
	}
	calls.Wait()
	if found := slices.Concat(results...); len(found) > 0 {
		return found, nil
	}
	return nil, cmp.Or(failures...)
}

type resolver struct {
	*net.Resolver
	rooted bool // the system's search domains do not apply
}

// lookUp returns the addresses for NAME or NAME:PORT. A name without a port stands for its SRV
// records, or else for its A and AAAA records with the default port.
func (r resolver) lookUp(ctx context.Context, name string) ([]string, error) {
	name, port, hasPort := strings.Cut(name, ":")
	if r.rooted && !strings.HasSuffix(name, ".") {
		name += "."
	}
	if hasPort {
		return r.hosts(ctx, name, port)
	}
	if strings.HasPrefix(name, "_") {
		return r.services(ctx, name)
	}
	// Some resolvers never answer a query for SRV records, so ask for everything at once.
	var plain []string
	var err error
	var asking sync.WaitGroup
	asking.Go(func() { plain, err = r.hosts(ctx, name, managerPort) })
	found, _ := gather([]string{srvPrefix + name, name}, func(name string) ([]string, error) { return r.services(ctx, name) })
	if asking.Wait(); len(found) > 0 {
		return found, nil
	}
	return plain, err
}

// services returns the addresses of the targets of SRV records, by priority and weight.
func (r resolver) services(ctx context.Context, name string) ([]string, error) {
	_, records, err := r.LookupSRV(ctx, "", "", name)
	// The target "." says that there is no such service.
	if records = slices.DeleteFunc(records, func(s *net.SRV) bool { return s.Target == "." }); len(records) == 0 {
		return nil, explainDNS(name, err)
	}
	return gather(sample(records), func(s *net.SRV) ([]string, error) { return r.hosts(ctx, s.Target, strconv.Itoa(int(s.Port))) })
}

func (r resolver) hosts(ctx context.Context, name, port string) (found []string, err error) {
	ips, err := r.LookupNetIP(ctx, "ip", name)
	for _, ip := range ips {
		found = append(found, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return found, explainDNS(name, err)
}

// explainDNS gives an error of the resolver a code. It drops the server from the text, because the
// resolver names the system's server even if it has asked another one.
func explainDNS(name string, err error) error {
	e, ok := errors.AsType[*net.DNSError](err)
	switch op := "looking up " + name; {
	case !ok:
		return warden.Recode(warden.CodeUnavailable, op, err)
	case e.IsNotFound:
		return warden.Errorf(warden.CodeNotFound, op, "DNS has no such record")
	default:
		return warden.Errorf(warden.CodeUnavailable, op, "%s", e.Err)
	}
}
