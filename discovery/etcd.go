package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"

	"warden"
)

// etcd uses the JSON gateway to version 3 of etcd's API. A manager's key is attached to a lease.
// The gateway writes bytes in base64, and 64-bit numbers as strings.
type etcd struct {
	servers
	access
	folder string
	token  atomic.Pointer[string] // from the last authentication
}

func newEtcd(text string, secure bool, getenv func(string) string, t *timing) (e *etcd, err error) {
	e = &etcd{access: access{getenv: getenv, secure: secure, caFile: "ETCDCTL_CACERT", certFile: "ETCDCTL_CERT", keyFile: "ETCDCTL_KEY"}}
	e.folder, err = e.parseStore(text, "2379", "ETCDCTL_USER and ETCDCTL_PASSWORD", t)
	return e, err
}

type object map[string]any

// post makes one call of the API at any server.
func (e *etcd) post(ctx context.Context, path string, request object, reply any) error {
	return e.ask(ctx, func(ctx context.Context, server string) error { return e.postTo(ctx, server, path, request, reply) })
}

// postTo makes one call of the API at this server.
func (e *etcd) postTo(ctx context.Context, server, path string, request object, reply any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	with := func(token string) error {
		c := call{method: http.MethodPost, path: "/v3/" + path, header: http.Header{}, body: body, secrets: []string{token}}
		if token != "" {
			c.header.Set("Authorization", token)
		}
		return e.send(ctx, server, c, reply)
	}
	// Tokens expire, and versions of etcd differ in how they say so.
	if token := e.token.Load(); token != nil {
		if err := with(*token); !errors.As(err, new(refused)) {
			return err
		}
	}
	token, err := e.authenticate(ctx, server)
	if err == nil {
		err = with(token)
	}
	return e.explain(err)
}

// explain gives a refusal the hint that fits its cause.
func (e *etcd) explain(err error) error {
	switch r, ok := errors.AsType[refused](err); {
	case !ok:
		return err
	case r.status == http.StatusNotFound && !strings.HasPrefix(r.text, "etcdserver:"):
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "etcd's JSON gateway is missing: %w", r),
			"name etcd's client port in the URL, and run etcd with --enable-grpc-gateway (in its configuration file: enable-grpc-gateway: true)")
	case strings.Contains(r.text, "CommonName"):
		return warden.Hint(err, "set ETCDCTL_CERT to a certificate without a common name, and set ETCDCTL_USER; etcd's JSON gateway needs both")
	case warden.CodeOf(err) == warden.CodeDenied || strings.HasSuffix(r.text, "user name is empty"):
		return warden.Hint(err, "check ETCDCTL_USER and ETCDCTL_PASSWORD, and the user's permissions for the prefix "+e.folder+"/")
	}
	return warden.Hint(err, "check the health of etcd with `etcdctl endpoint status`")
}

// authenticate returns a new token, or "" if no user is set or the cluster has no authentication.
func (e *etcd) authenticate(ctx context.Context, server string) (string, error) {
	name := e.getenv("ETCDCTL_USER")
	if name == "" {
		return "", nil
	}
	password, err := e.secret(ctx, "ETCDCTL_PASSWORD")
	if err != nil {
		return "", err
	}
	if password == "" {
		name, password, _ = strings.Cut(name, ":")
	}
	body, err := json.Marshal(object{"name": name, "password": password})
	if err != nil {
		return "", err
	}
	var reply struct{ Token string }
	err = e.send(ctx, server, call{method: http.MethodPost, path: "/v3/auth/authenticate", header: http.Header{}, body: body, secrets: []string{password}}, &reply)
	if r, ok := errors.AsType[refused](err); ok && strings.HasSuffix(r.text, "authentication is not enabled") {
		err = nil
	} else if ok && r.status == http.StatusBadRequest {
		err = warden.Recode(warden.CodeDenied, "", err)
	}
	if err == nil {
		e.token.Store(&reply.Token)
	}
	return reply.Token, err
}

type etcdRange struct {
	KVs []struct {
		Value []byte
		Lease string
	}
}

func (e *etcd) find(ctx context.Context) ([]string, error) {
	// "0" follows "/". A serializable read works without a majority of etcd's members.
	request := object{"key": []byte(e.folder + "/"), "range_end": []byte(e.folder + "0"), "serializable": true}
	return e.search(ctx, func(ctx context.Context, server string) (entries []string, err error) {
		var reply etcdRange
		err = e.postTo(ctx, server, "kv/range", request, &reply)
		for _, kv := range reply.KVs {
			entries = append(entries, string(kv.Value))
		}
		return entries, err
	})
}

func (e *etcd) entry(name string) entry {
	return &etcdEntry{etcd: e, key: []byte(e.folder + "/" + name)}
}

type etcdEntry struct {
	*etcd
	key   []byte
	lease string // "" if there is none
}

func (e *etcdEntry) keep(ctx context.Context, address string) error {
	if err := e.keepLease(ctx); err != nil {
		return err
	}
	// Each write adds to etcd's history, so look first.
	var has etcdRange
	if err := e.post(ctx, "kv/range", object{"key": e.key}, &has); err != nil {
		return err
	}
	if len(has.KVs) == 1 && string(has.KVs[0].Value) == address && has.KVs[0].Lease == e.lease {
		return nil
	}
	return e.post(ctx, "kv/put", object{"key": e.key, "value": []byte(address), "lease": e.lease}, nil)
}

// keepLease renews the lease, or gets a new one if etcd does not have the lease.
func (e *etcdEntry) keepLease(ctx context.Context) error {
	if e.lease != "" {
		var reply struct{ Result struct{ TTL string } }
		err := e.post(ctx, "lease/keepalive", object{"ID": e.lease}, &reply)
		if ttl := reply.Result.TTL; err != nil || ttl != "" && ttl != "0" {
			return err
		}
	}
	var reply struct{ ID string }
	err := e.post(ctx, "lease/grant", object{"TTL": int64(e.timing.ttl.Seconds())}, &reply)
	if e.lease = reply.ID; err == nil && e.lease == "" {
		return invalid("etcd has granted no lease")
	}
	return err
}

func (e *etcdEntry) withdraw(ctx context.Context) error {
	lease := e.lease
	if e.lease = ""; lease == "" {
		return nil
	}
	return e.post(ctx, "lease/revoke", object{"ID": lease}, nil)
}
