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
	token, err := c.secret(ctx, "CONSUL_HTTP_TOKEN")
	if err != nil {
		return false, err
	}
	login := c.getenv("CONSUL_HTTP_AUTH")
	basic := base64.StdEncoding.EncodeToString([]byte(login))
	request := call{method: method, path: "/v1/" + path, header: http.Header{}, body: body, secrets: []string{token, login, basic}}
	for name, value := range map[string]string{"X-Consul-Token": token, "X-Consul-Namespace": c.getenv("CONSUL_NAMESPACE"), "X-Consul-Partition": c.getenv("CONSUL_PARTITION")} {
		if value != "" {
			request.header.Set(name, value)
		}
	}
	if login != "" {
		request.header.Set("Authorization", "Basic "+basic)
	}
	err = c.ask(ctx, func(ctx context.Context, server string) error {
		err := c.send(ctx, server, request, reply)
		if r, ok := errors.AsType[refused](err); ok && r.status == http.StatusNotFound {
			return nil
		}
		if found = err == nil; warden.CodeOf(err) == warden.CodeDenied {
			return warden.Hint(err, "check CONSUL_HTTP_TOKEN, and its policy for sessions and for the key prefix "+c.folder[1:]+"/")
		}
		return err
	})
	return found, err
}

type consulPair struct {
	Value   []byte
	Session string
}

func (c *consul) find(ctx context.Context) (entries []string, err error) {
	var pairs []consulPair
	// A stale read works while Consul has no leader.
	_, err = c.do(ctx, http.MethodGet, "kv"+c.folder+"/?recurse&stale", nil, &pairs)
	for _, p := range pairs {
		entries = append(entries, string(p.Value))
	}
	return entries, err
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
