package idtoken

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
)

// browserWait is how long a person has for the provider's pages.
const browserWait = 10 * time.Minute

// FixedRedirect suits the providers that refuse oidcrule.DefaultRedirect. Okta compares the port,
// and Entra's portal allows plain HTTP only for the name localhost.
const FixedRedirect = "http://localhost:8250/callback"

// Tokens holds the tokens that a person's login sends to a manager.
type Tokens struct {
	ID       string
	Access   string // empty unless the manager needs it for Userinfo
	Withheld error  // why Access is empty although the manager needs it, with a hint; or nil
}

// FromBrowser gets a person's token with the authorization code flow, PKCE and a redirect to this
// host (RFC 8252). It calls show with the address that the person must open and the port to which
// the browser returns, and waits until ctx ends or for browserWait. It does not verify the token,
// and keeps no refresh token.
//
// Errors: CodeDenied if the provider refuses; CodeInvalid, CodeTimeout, CodeUnavailable.
func FromBrowser(ctx context.Context, issuer *api.OIDCIssuer, target Target, show func(address string, port int)) (Tokens, error) {
	// The record comes from a manager, and decides what this host listens on and opens.
	if err := oidcrule.CheckIssuer(issuer); err != nil {
		return Tokens{}, err
	}
	op := "logging in at " + issuer.Url
	client := newClient(nil, issuer.Url)
	provider, about, err := discover(ctx, client, issuer.Url)
	if err != nil {
		return Tokens{}, warden.Hint(warden.Wrap(op, err), cmp.Or(warden.HintOf(err), "while the provider is down, an admin can invite you instead"))
	}
	if !mayLeadTo(issuer.Url, provider.Endpoint().AuthURL) {
		return Tokens{}, warden.Errorf(warden.CodeInvalid, op, "the provider has no HTTPS page for logins")
	}
	listener, redirect, err := listen(cmp.Or(issuer.RedirectUrl, oidcrule.DefaultRedirect))
	if err != nil {
		return Tokens{}, err
	}
	config := &oauth2.Config{ClientID: issuer.ClientId, ClientSecret: issuer.PublicSecret, Endpoint: provider.Endpoint(),
		RedirectURL: redirect, Scopes: scopes(issuer, about)}
	if issuer.PublicSecret == "" {
		config.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	state, verifier := rand.Text(), oauth2.GenerateVerifier()
	show(config.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), oidc.Nonce(target.nonce())), listener.Addr().(*net.TCPAddr).Port)
	answer, err := awaitBrowser(ctx, listener, state)
	if err != nil {
		return Tokens{}, warden.Wrap(op, err)
	}
	if answer.Get("code") == "" {
		return Tokens{}, refused(op, answer.Get("error"), answer.Get("error_description"))
	}
	tokens, err := config.Exchange(oidc.ClientContext(ctx, client), answer.Get("code"), oauth2.VerifierOption(verifier))
	if r, is := errors.AsType[*oauth2.RetrieveError](err); is {
		return Tokens{}, warden.Hint(refused(op, cmp.Or(r.ErrorCode, r.Response.Status), r.ErrorDescription),
			"the provider must know "+issuer.ClientId+" as a public client with PKCE")
	} else if err != nil {
		return Tokens{}, warden.Wrap(op, failed(err))
	}
	token, _ := tokens.Extra("id_token").(string)
	if token == "" {
		return Tokens{}, warden.Errorf(warden.CodeInvalid, op, "the provider has sent no ID token")
	}
	return tokensFor(issuer, token, tokens.AccessToken), nil
}

func refused(op, code, description string) error {
	return warden.Errorf(warden.CodeDenied, op, "the provider has refused: %s", strings.TrimSpace(printable(code+" "+description)))
}

// scopes returns the scopes to request. The default has "groups" only if the provider offers it,
// because some providers refuse a scope that they do not know.
func scopes(issuer *api.OIDCIssuer, about metadata) []string {
	asked := issuer.Scopes
	if len(asked) == 0 {
		asked = []string{"profile", "email"}
		if slices.Contains(about.Scopes, "groups") {
			asked = append(asked, "groups")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(append([]string{oidc.ScopeOpenID}, asked...))))
}

// listen opens the port of a loopback URL, or a free one, and returns the URL with that port.
func listen(redirect string) (net.Listener, string, error) {
	u, err := url.Parse(redirect)
	if err != nil {
		return nil, "", warden.Recode(warden.CodeInvalid, "reading the redirect URL", err)
	}
	host := strings.Replace(u.Hostname(), "localhost", "127.0.0.1", 1)
	l, err := net.Listen("tcp", net.JoinHostPort(host, cmp.Or(u.Port(), "0")))
	if err != nil {
		return nil, "", warden.Hint(warden.Recode(warden.CodeUnavailable, "opening a port for the browser", err),
			"end the program that uses the port, which may be another login")
	}
	u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	return l, u.String(), nil
}

// awaitBrowser returns the query of the first request that has the state, and closes the listener.
// Other requests change nothing, because any page in the browser can send them.
func awaitBrowser(ctx context.Context, l net.Listener, state string) (url.Values, error) {
	answers := make(chan url.Values, 1)
	server := &http.Server{ReadHeaderTimeout: requestTimeout, ErrorLog: log.New(io.Discard, "", 0)}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(state)) != 1 {
			http.Error(w, "This page does not belong to the login that wardenctl is waiting for.", http.StatusBadRequest)
			return
		}
		const page = "Return to the terminal, where wardenctl shows the result of the login. You can close this page.\n"
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Content-Length", strconv.Itoa(len(page)))
		w.Header().Set("Cache-Control", "no-store")
		io.WriteString(w, page)
		// The server is closed as soon as the answer is taken.
		http.NewResponseController(w).Flush()
		select {
		case answers <- query:
		default:
		}
	})
	go server.Serve(l) // ends with Close
	defer server.Close()
	ctx, cancel := context.WithTimeout(ctx, browserWait)
	defer cancel()
	select {
	case query := <-answers:
		return query, nil
	case <-ctx.Done():
		return nil, warden.Hint(warden.Errorf(warden.CodeTimeout, "", "the browser has not returned: %w", ctx.Err()),
			"the browser must run on this machine, or reach its port through `ssh -L`. If the provider has refused the redirect, "+
				"an admin registers "+FixedRedirect+" there, and gives it to `wardenctl oidc add` with --redirect")
	}
}
