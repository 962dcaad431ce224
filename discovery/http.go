package discovery

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"strings"

	"warden"
)

// call is one request to the HTTP API of a back end.
type call struct {
	method, path string
	header       http.Header
	body         []byte
	secrets      []string    // texts that no error may repeat
	answered     http.Header // if not nil, receives the header of the answer
}

// refused is an answer whose status is not 200.
type refused struct {
	status int
	text   string
}

func (r refused) Error() string {
	return strings.TrimSuffix("the server answers \""+http.StatusText(r.status)+"\": "+r.text, ": ")
}

// send makes the call over a connection of its own, and decodes the JSON of the answer into reply,
// unless reply is nil. It uses no proxy and follows no redirect, so credentials reach only this
// server. If the status is not 200, the error wraps a refused.
func (a access) send(ctx context.Context, server string, c call, reply any) error {
	request, err := http.NewRequest(c.method, "http://server"+c.path, bytes.NewReader(c.body))
	if err != nil {
		return err
	}
	request.Host, request.Header, request.Close = server, c.header, true
	conn, err := a.dial(ctx, server)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := request.Write(conn); err != nil {
		return err
	}
	// The limit covers the header, too.
	limited := &io.LimitedReader{R: conn, N: answerMax}
	var body []byte
	response, err := http.ReadResponse(bufio.NewReader(limited), request)
	if err == nil {
		body, err = io.ReadAll(response.Body)
		if c.answered != nil {
			maps.Copy(c.answered, response.Header)
		}
	}
	switch {
	case limited.N == 0:
		return warden.Errorf(warden.CodeTooLarge, "", "the answer has more than %d bytes", answerMax)
	case err != nil:
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "%s", c.quote(err.Error())), "if the server speaks TLS, set "+a.caFile)
	case response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden:
		return warden.Errorf(warden.CodeDenied, "", "%w", refused{response.StatusCode, c.quote(message(body))})
	case response.StatusCode != http.StatusOK:
		return warden.Errorf(warden.CodeUnavailable, "", "%w", refused{response.StatusCode, c.quote(message(body))})
	case reply != nil && json.NewDecoder(bytes.NewReader(body)).Decode(reply) != nil:
		return invalid("the answer is not the expected JSON")
	}
	return nil
}

// message returns the reason in the body of a refusal. etcd sends JSON, and Consul plain text.
func message(body []byte) string {
	var m struct{ Message string }
	if json.Unmarshal(body, &m) == nil && m.Message != "" {
		return m.Message
	}
	return string(body)
}

// quote shortens a server's text for an error, and removes the secrets of the call from the text.
func (c call) quote(text string) string {
	for _, s := range c.secrets {
		if s != "" {
			text = strings.ReplaceAll(text, s, "…")
		}
	}
	return strings.Join(strings.Fields(warden.Cut(text, 200)), " ")
}
