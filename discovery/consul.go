package discovery

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"warden"
)

// consul uses the key-value store in Consul's HTTP API. A manager's key is held by a session, whose
// end deletes the key.
type consul struct {
	servers
	access
	folder string
}

func newConsul(text string, secure bool, getenv func(string) string, t *timing) (c *consul, err error) {
	ssl, _ := strconv.ParseBool(getenv("CONSUL_HTTP_SSL"))
	c = &consul{access: access{getenv: getenv, secure: secure || ssl,
		caFile: "CONSUL_CACERT", certFile: "CONSUL_CLIENT_CERT", keyFile: "CONSUL_CLIENT_KEY", serverName: "CONSUL_TLS_SERVER_NAME"}}
	port := "8500"
	if c.usesTLS() {
		port = "8501"
	}
	c.folder, err = c.parseStore(text, port, "CONSUL_HTTP_TOKEN or CONSUL_HTTP_AUTH", t)
	return c, err
}

// do makes one call of the API at any server. found is false if the status is 404.
func (c *consul) do(ctx context.Context, method, path string, body []byte, reply any) (found bool, err error) {
	request, err := c.request(ctx, method, path, body)
	if err != nil {
		return false, err
	}
	err = c.ask(ctx, func(ctx context.Context, server string) error {
		err := c.send(ctx, server, request, reply)
		if r, ok := errors.AsType[refused](err); ok && r.status == http.StatusNotFound {
			return nil
		}
		found = err == nil
		return c.explain(err)
	})
	return found, err
}

// request returns a call with the credentials.
func (c *consul) request(ctx context.Context, method, path string, body []byte) (call, error) {
	token, err := c.secret(ctx, "CONSUL_HTTP_TOKEN")
	if err != nil {
		return call{}, err
	}
	login := c.getenv("CONSUL_HTTP_AUTH")
	basic := base64.StdEncoding.EncodeToString([]byte(login))
	request := call{method: method, path: "/v1/" + path, header: http.Header{}, body: body, secrets: []string{token, login, basic}}
	for name, value := range map[string]string{
		"X-Consul-Token": token, "X-Consul-Namespace": c.getenv("CONSUL_NAMESPACE"), "X-Consul-Partition": c.getenv("CONSUL_PARTITION"),
	} {
		if value != "" {
			request.header.Set(name, value)
		}
	}
	if login != "" {
		request.header.Set("Authorization", "Basic "+basic)
	}
	return request, nil
}

// explain gives a refusal its hint.
func (c *consul) explain(err error) error {
	if warden.CodeOf(err) == warden.CodeDenied {
		return warden.Hint(err, "check CONSUL_HTTP_TOKEN; its policy must allow sessions and the key prefix "+c.folder[1:]+"/")
	}
	return err
}

type consulPair struct {
	Value   []byte
	Session string
}

func (c *consul) find(ctx context.Context) ([]string, error) {
	// A stale read works while Consul has no leader.
	request, err := c.request(ctx, http.MethodGet, "kv"+c.folder+"/?recurse&stale", nil)
	if err != nil {
		return nil, err
	}
	return c.search(ctx, func(ctx context.Context, server string) (entries []string, err error) {
		var pairs []consulPair
		request.answered = http.Header{}
		err = c.send(ctx, server, request, &pairs)
		// Consul's answer for an empty list is 404 without a body.
		if r, _ := errors.AsType[refused](err); err != nil && r != (refused{status: http.StatusNotFound}) {
			return nil, c.explain(err)
		}
		if len(pairs) == 0 {
			return nil, c.hidden(request)
		}
		for _, p := range pairs {
			entries = append(entries, string(p.Value))
		}
		return entries, nil
	})
}

// hidden returns an error if ACLs may be the reason for an empty answer. Consul does not refuse a
// list, but leaves out the keys that the caller may not read. It says so in a header, since version
// 1.11 and only to a caller with a token.
func (c *consul) hidden(request call) error {
	switch {
	case request.answered.Get("X-Consul-Results-Filtered-By-ACLs") == "true":
		return c.explain(warden.Errorf(warden.CodeDenied, "", "Consul's ACLs hide the managers from this token"))
	case request.answered.Get("X-Consul-Default-ACL-Policy") == "deny" && request.header.Get("X-Consul-Token") == "":
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no manager is registered, or Consul's ACLs hide the managers"),
			"set CONSUL_HTTP_TOKEN to a token that may read the key prefix "+c.folder[1:]+"/")
	}
	return nil
}

func (c *consul) entry(name string) entry {
	return &consulEntry{consul: c, path: "kv" + c.folder + "/" + name}
}

type consulEntry struct {
	*consul
	path    string
	session string // "" if there is none
}

func (e *consulEntry) keep(ctx context.Context, address string) error {
	if err := e.keepSession(ctx); err != nil {
		return err
	}
	var has []consulPair
	if _, err := e.do(ctx, http.MethodGet, e.path, nil, &has); err != nil {
		return err
	}
	if len(has) == 1 && has[0].Session == e.session && string(has[0].Value) == address {
		return nil
	}
	if len(has) == 1 && has[0].Session != e.session { // the session of a daemon that was killed
		if _, err := e.do(ctx, http.MethodDelete, e.path, nil, nil); err != nil {
			return err
		}
	}
	var acquired bool
	_, err := e.do(ctx, http.MethodPut, e.path+"?acquire="+url.QueryEscape(e.session), []byte(address), &acquired)
	if err == nil && !acquired {
		return warden.Errorf(warden.CodeConflict, "", "Consul has not given the key to this manager's session")
	}
	return err
}

// keepSession renews the session, or creates one if Consul does not have the session.
func (e *consulEntry) keepSession(ctx context.Context) error {
	if e.session != "" {
		if found, err := e.do(ctx, http.MethodPut, "session/renew/"+url.PathEscape(e.session), nil, nil); found || err != nil {
			return err
		}
	}
	// By default, nobody could acquire the key for 15 seconds after the end of a session.
	body, err := json.Marshal(object{"Name": "warden manager", "TTL": e.timing.ttl.String(), "Behavior": "delete", "LockDelay": "1ms"})
	if err != nil {
		return err
	}
	var reply struct{ ID string }
	_, err = e.do(ctx, http.MethodPut, "session/create", body, &reply)
	if e.session = reply.ID; err == nil && e.session == "" {
		return invalid("Consul has created no session")
	}
	return err
}

func (e *consulEntry) withdraw(ctx context.Context) error {
	session := e.session
	if e.session = ""; session == "" {
		return nil
	}
	_, err := e.do(ctx, http.MethodPut, "session/destroy/"+url.PathEscape(session), nil, nil)
	return err
}
